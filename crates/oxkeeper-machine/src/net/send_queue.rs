//! The state of a TCP socket's send queue in the kernel. Other systems than Linux report it as empty.

use std::io;
use std::net::TcpStream;

#[cfg(target_os = "linux")]
pub fn has_unsent(socket: &TcpStream) -> io::Result<bool> {
    use rustix::ioctl::{Getter, Opcode, ioctl};
    // SAFETY: this request writes one `int`.
    Ok(unsafe { ioctl(socket, Getter::<{ libc::SIOCOUTQNSD as Opcode }, libc::c_int>::new()) }? > 0)
}

/// Whether sent data has timed out and is still unacknowledged.
#[cfg(target_os = "linux")]
pub fn is_retransmitting(socket: &TcpStream) -> io::Result<bool> {
    use std::os::fd::AsRawFd;
    // The start of `struct tcp_info`: `tcpi_state`, `tcpi_ca_state` and `tcpi_retransmits`.
    let (mut info, mut length) = ([0_u8; 3], 3);
    // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`.
    let result = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, info.as_mut_ptr().cast(), &mut length)
    };
    if result == 0 { Ok(info[2] > 0) } else { Err(io::Error::last_os_error()) }
}

#[cfg(not(target_os = "linux"))]
pub fn has_unsent(_: &TcpStream) -> io::Result<bool> {
    Ok(false)
}

#[cfg(not(target_os = "linux"))]
pub fn is_retransmitting(_: &TcpStream) -> io::Result<bool> {
    Ok(false)
}
