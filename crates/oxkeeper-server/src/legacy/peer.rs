//! The released forms of functions in [`crate::peer`].

use crate::peer::catch_up::lost_txns;
use crate::peer::catch_up::snapshot_receiver::SnapshotReceiver;
use crate::peer::shared::PeerShared;
use crate::shared::history::{ReceivedSnapshot, StorageContext};
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_types::Zxid;
use std::net::SocketAddr;

#[doc(hidden)]
#[deprecated(note = "use Server, which serves its peers itself")]
pub fn answer(
    shared: &Arc<PeerShared>,
    socket: TcpStream,
    address: SocketAddr,
    after: Zxid,
    before: Zxid,
) {
    lost_txns::serve_request(shared, socket, address, after, before);
}

impl SnapshotReceiver {
    #[doc(hidden)]
    #[deprecated(note = "use Server, which serves its peers itself")]
    pub fn begin(
        server: &StorageContext,
        from: SocketAddr,
        zxid: Zxid,
    ) -> Result<SnapshotReceiver, String> {
        SnapshotReceiver::begin_within(server, from, zxid, u64::MAX)
            .map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "use Server, which serves its peers itself")]
    pub fn feed(&mut self, bytes: &[u8]) -> Result<usize, String> {
        self.consume(bytes).map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "use Server, which serves its peers itself")]
    pub fn finish(self) -> Result<ReceivedSnapshot, String> {
        self.complete().map_err(|error| error.to_string())
    }
}
