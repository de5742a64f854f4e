//! The packets for one quorum connection since its last flush. Large transactions are referenced
//! instead of copied.

use crate::util::io_slices::prefix;
use bytes::Bytes;
use oxkeeper_machine::internal::SendWindow;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_proto::quorum::Packet;
use std::io::{self, ErrorKind, IoSlice};

/// Copying a smaller transaction is cheaper than a separate part of the system call.
const REFERENCED_BYTES_MIN: usize = 1024;

/// A larger buffer is freed after its batch.
const KEPT_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Batch {
    encoded: Vec<u8>,
    /// Each belongs at its position in `encoded`.
    payloads: Vec<(usize, Bytes)>,
    payload_bytes: usize,
}

impl Batch {
    pub(crate) fn push(&mut self, packet: &Packet) {
        if let Some((position, txn)) =
            packet.write_around_payload(&mut self.encoded, REFERENCED_BYTES_MIN)
        {
            self.payloads.push((position, txn.clone()));
            self.payload_bytes += txn.len();
        }
    }

    /// For appending a packet that the caller encodes.
    pub(crate) fn encoded(&mut self) -> &mut Vec<u8> {
        &mut self.encoded
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.encoded.len() + self.payload_bytes
    }

    pub(crate) fn has_references(&self) -> bool {
        !self.payloads.is_empty()
    }

    /// Empties the batch, and returns it without spare capacity.
    pub(crate) fn take(&mut self) -> Batch {
        self.encoded.shrink_to_fit();
        self.payloads.shrink_to_fit();
        std::mem::take(self)
    }

    pub(crate) fn clear(&mut self) {
        self.payloads.clear();
        self.payload_bytes = 0;
        self.encoded.clear();
        self.encoded.shrink_to(KEPT_BYTES_MAX);
    }

    /// The batch in wire order: runs of encoded bytes, with the payloads between them.
    fn parts(&self) -> Vec<IoSlice<'_>> {
        let mut parts = Vec::with_capacity(2 * self.payloads.len() + 1);
        let mut start = 0;
        for (position, payload) in &self.payloads {
            parts.extend([
                IoSlice::new(&self.encoded[start..*position]),
                IoSlice::new(payload),
            ]);
            start = *position;
        }

        parts.push(IoSlice::new(&self.encoded[start..]));
        parts
    }

    /// Writes until done or until the socket or the window is full, and returns the number of
    /// bytes.
    pub(crate) fn send_now(
        &self,
        socket: &TcpStream,
        window: &mut SendWindow,
    ) -> io::Result<usize> {
        let mut left = &mut self.parts()[..];
        let mut sent = 0;

        while !left.is_empty() {
            let wanted = self.len() - sent;
            let result = match window.reserve(socket, wanted) {
                0 => break,
                granted if granted == wanted => socket.send_now_vectored(left),
                granted => {
                    socket.send_now_vectored(&prefix(left.iter().map(|part| &**part), granted))
                }
            };
            match result {
                Ok(n) => {
                    IoSlice::advance_slices(&mut left, n);
                    sent += n;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }

        Ok(sent)
    }

    /// Empties the batch, and returns what follows its first `sent` bytes.
    pub(crate) fn take_after(&mut self, sent: usize) -> Vec<u8> {
        let mut left = &mut self.parts()[..];
        let mut rest = Vec::with_capacity(self.len() - sent);
        IoSlice::advance_slices(&mut left, sent);
        left.iter().for_each(|part| rest.extend_from_slice(part));

        self.clear();
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::Zxid;

    #[test]
    fn any_remainder_equals_the_plain_encoding() {
        let zxid = Zxid(7);
        let large = Bytes::from_iter((0..REFERENCED_BYTES_MIN).map(|n| n as u8));
        let packets = [
            Packet::Proposal {
                zxid,
                txn: large.clone(),
            },
            Packet::Commit { zxid },
            Packet::Proposal {
                zxid,
                txn: large.slice(1..),
            },
            Packet::Inform { zxid, txn: large },
        ];
        let mut plain = Vec::new();
        packets.iter().for_each(|packet| packet.write(&mut plain));

        for sent in 0..plain.len() {
            let mut batch = Batch::default();
            packets.iter().for_each(|packet| batch.push(packet));
            assert_eq!((batch.payloads.len(), batch.len()), (2, plain.len()));
            let parts = batch.parts();
            let sent_parts = prefix(parts.iter().map(|part| &**part), sent);
            let start = Vec::from_iter(sent_parts.iter().flat_map(|part| part.to_vec()));
            assert_eq!(start, plain[..sent]);
            assert_eq!(batch.take_after(sent), plain[sent..]);
        }
    }
}
