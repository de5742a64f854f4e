//! The state of a TCP socket's send queue in the kernel. Other systems than Linux report it as
//! empty.

use std::io;
use std::net::TcpStream;
use std::time::Duration;

/// The offset of the segment size in [`TcpInfo`].
#[cfg(target_os = "linux")]
const SND_MSS_AT: usize = 16;

/// How a connection's output reaches the peer.
pub(crate) struct Delivery {
    /// Written, and not yet received by the peer.
    pub pending_bytes: usize,
    /// Since the connection began.
    pub acked_bytes: u64,
    pub segment_bytes: usize,
    pub rtt_min: Duration,
    /// Smoothed, and including the time in the network's queues.
    pub rtt: Duration,
    pub bytes_per_second: u64,
}

pub(crate) fn has_unsent(socket: &TcpStream) -> io::Result<bool> {
    Ok(unsent_bytes(socket)? > 0)
}

/// Returns whether the system has such a limit.
#[cfg(target_os = "linux")]
pub(crate) fn limit_unsent(socket: &TcpStream, bytes: u32) -> io::Result<bool> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)?;
    Ok(true)
}

/// If not, the kernel raises an event once it is, as it does after a write that has blocked.
#[cfg(target_os = "linux")]
pub(crate) fn is_writable(socket: &TcpStream) -> io::Result<bool> {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    let mut sockets = [PollFd::new(socket, PollFlags::OUT)];
    Ok(poll(&mut sockets, Some(&Timespec::default()))? > 0)
}

#[cfg(target_os = "linux")]
pub(crate) fn unsent_bytes(socket: &TcpStream) -> io::Result<usize> {
    use rustix::ioctl::{Getter, Opcode, ioctl};
    // SAFETY: this request writes one `int`.
    let unsent_bytes = unsafe {
        ioctl(
            socket,
            Getter::<{ libc::SIOCOUTQNSD as Opcode }, libc::c_int>::new(),
        )
    }?;
    Ok(unsent_bytes as usize)
}

/// Includes the unsent bytes.
#[cfg(target_os = "linux")]
pub(crate) fn unacked_bytes(socket: &TcpStream) -> io::Result<usize> {
    use rustix::ioctl::{Getter, Opcode, ioctl};
    // SAFETY: this request writes one `int`.
    let bytes = unsafe {
        ioctl(
            socket,
            Getter::<{ libc::TIOCOUTQ as Opcode }, libc::c_int>::new(),
        )
    }?;
    Ok(bytes as usize)
}

/// Whether sent data has timed out and is still unacknowledged.
#[cfg(target_os = "linux")]
pub(crate) fn is_retransmitting(socket: &TcpStream) -> io::Result<bool> {
    const RETRANSMITS_AT: usize = 2;
    Ok(tcp_info(socket)?.0[RETRANSMITS_AT] > 0)
}

#[cfg(target_os = "linux")]
pub(crate) fn is_draining(socket: &TcpStream, period: Duration) -> io::Result<bool> {
    const LAST_DATA_SENT_AT: usize = 44;
    const LAST_ACK_RECEIVED_AT: usize = 56;
    const SND_WND_AT: usize = 228;

    let info = tcp_info(socket)?;
    let progress = Progress {
        since_data_sent: Duration::from_millis(info.int(LAST_DATA_SENT_AT).into()),
        since_ack_received: Duration::from_millis(info.int(LAST_ACK_RECEIVED_AT).into()),
        is_window_open: info.int(SND_WND_AT) >= info.int(SND_MSS_AT),
    };
    Ok(progress.is_draining(period) || !has_unsent(socket)?)
}

#[cfg(target_os = "linux")]
struct Progress {
    /// Probes of a closed window do not count.
    since_data_sent: Duration,
    since_ack_received: Duration,
    /// A peer that has stopped reading closes it. Linux reports it since 5.4.
    is_window_open: bool,
}

#[cfg(target_os = "linux")]
impl Progress {
    /// Retransmissions back off for several seconds. A host that is silent for longer may be gone.
    const SILENT_PERIODS_MAX: u32 = 5;

    fn is_draining(&self, period: Duration) -> bool {
        let waits_for_network =
            self.is_window_open && self.since_ack_received < period * Self::SILENT_PERIODS_MAX;
        self.since_data_sent < period || waits_for_network
    }
}

/// `None` until the kernel has measured it, which old kernels and some sandboxes never do.
#[cfg(target_os = "linux")]
pub(crate) fn delivery(socket: &TcpStream) -> Option<Delivery> {
    const SACKED_AT: usize = 28;
    const RTT_AT: usize = 68;
    const BYTES_ACKED_AT: usize = 120;
    const MIN_RTT_AT: usize = 148;
    const DELIVERY_RATE_AT: usize = 160;

    let info = tcp_info(socket).ok()?;
    let segment_bytes = info.int(SND_MSS_AT) as usize;
    let rtt_min_micros = Some(info.int(MIN_RTT_AT)).filter(|micros| *micros != u32::MAX)?;
    let unacked = unacked_bytes(socket).ok()?;

    Some(Delivery {
        pending_bytes: unacked.saturating_sub(info.int(SACKED_AT) as usize * segment_bytes),
        acked_bytes: info.long(BYTES_ACKED_AT),
        segment_bytes,
        rtt_min: Duration::from_micros(rtt_min_micros.into()),
        rtt: Duration::from_micros(info.int(RTT_AT).into()),
        bytes_per_second: Some(info.long(DELIVERY_RATE_AT)).filter(|rate| *rate > 0)?,
    })
}

/// `struct tcp_info` through `tcpi_snd_wnd`. Fields that the kernel lacks are zero.
#[cfg(target_os = "linux")]
struct TcpInfo([u8; 232]);

#[cfg(target_os = "linux")]
impl TcpInfo {
    fn int(&self, at: usize) -> u32 {
        u32::from_ne_bytes(*self.0[at..].first_chunk().expect("it is a field"))
    }

    fn long(&self, at: usize) -> u64 {
        u64::from_ne_bytes(*self.0[at..].first_chunk().expect("it is a field"))
    }
}

#[cfg(target_os = "linux")]
fn tcp_info(socket: &TcpStream) -> io::Result<TcpInfo> {
    use std::os::fd::AsRawFd;

    let mut info = [0_u8; 232];
    let mut length = info.len() as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`.
    let result = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast(),
            &mut length,
        )
    };

    if result == 0 {
        Ok(TcpInfo(info))
    } else {
        Err(io::Error::last_os_error())
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn delivery(_: &TcpStream) -> Option<Delivery> {
    None
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_unsent(_: &TcpStream, _: u32) -> io::Result<bool> {
    Ok(false)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_writable(_: &TcpStream) -> io::Result<bool> {
    Ok(true)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn unacked_bytes(_: &TcpStream) -> io::Result<usize> {
    Ok(0)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn unsent_bytes(_: &TcpStream) -> io::Result<usize> {
    Ok(0)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_retransmitting(_: &TcpStream) -> io::Result<bool> {
    Ok(false)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_draining(_: &TcpStream, _: Duration) -> io::Result<bool> {
    Ok(false)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn output_is_stuck_if_the_peer_has_stopped_reading_or_is_gone() {
        for (peer, sent_secs, ack_secs, is_window_open, is_draining) in [
            ("reads slowly", 1, 1, false, true),
            ("has stopped reading", 2, 0, false, false),
            ("loses packets", 3, 6, true, true),
            ("is gone", 3, 10, true, false),
        ] {
            let progress = Progress {
                since_data_sent: Duration::from_secs(sent_secs),
                since_ack_received: Duration::from_secs(ack_secs),
                is_window_open,
            };
            let period = Duration::from_secs(2);
            assert_eq!(progress.is_draining(period), is_draining, "it {peer}");
        }
    }
}
