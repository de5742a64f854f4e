//! Holds a restored voter back until every voter has received the same snapshot.
//!
//! Otherwise the old leader would overwrite each restored member in turn. A waiting voter opens
//! only its quorum port and dials the voters with higher IDs. The accepting side sends its offer
//! first, so a connection that the dialler has already given up does not count.

use crate::peer::PeerOptions;
use crate::peer::address::{PeerAddress, listen_address};
use crate::peer::auth::PeerAuth;
use crate::peer::directory::CurrentDirectory;
use crate::peer::handshake::Handshake;
use oxkeeper_machine::net::{TcpListener, TcpStream};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_peer::dial::connect;
use oxkeeper_storage::recovery::restore::{EPOCH_MAX, Pending};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::history::HistoryId;
use oxkeeper_types::{Epoch, ServerId};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};

/// Version 0.1.0 builds another tree from the same snapshot, so it must not take part.
const MAGIC: i64 = i64::from_be_bytes(*b"OXKREST2");

/// Lets a unified port tell plaintext from TLS. Too short to be a packet for a member that is still
/// running.
const PREFACE: [u8; 8] = [0; 8];
const BACKLOG: i32 = 32;
const TIMEOUT: Duration = Duration::from_secs(2);

/// [`MAGIC`], the sender's ID and epoch, its history (two words), and the snapshot's fingerprint.
type Offer = [i64; 8];
const NO_HISTORY: [i64; 2] = [0, -1];

/// The first voter that holds up the restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Waiting {
    #[error("server {} has received a different snapshot", (.0).0)]
    DifferentSnapshot(ServerId),
    #[error(
        "server {} has not received the snapshot, is unreachable or runs an older version",
        (.0).0
    )]
    NoOffer(ServerId),
}

pub(crate) struct RestoreBarrier<'a> {
    options: &'a PeerOptions,
    auth: &'a PeerAuth,
    listeners: Vec<TcpListener>,
    own: Offer,
    /// The latest offer of each voter.
    offers: BTreeMap<ServerId, Option<Offer>>,
}

impl<'a> RestoreBarrier<'a> {
    pub(crate) fn bind(
        options: &'a PeerOptions,
        auth: &'a PeerAuth,
        members: &Ensemble,
        pending: &Pending,
    ) -> io::Result<RestoreBarrier<'a>> {
        let listen = |endpoint: &PeerAddress| {
            let bound =
                TcpListener::listen(listen_address(endpoint, options.listen_on_all)?, BACKLOG);
            bound.map_err(|e| {
                io::Error::new(
                    e.kind(),
                    format!("cannot listen on the quorum port {endpoint}: {e}"),
                )
            })
        };
        let mut results: Vec<_> = options
            .directory
            .own_places(false)
            .iter()
            .map(listen)
            .collect();
        // One of several addresses is enough.
        if results.iter().any(Result::is_ok) {
            results.retain(Result::is_ok);
        }

        let [zxid, length, checksum] = pending.fingerprint;
        let encode = |id: HistoryId| {
            [
                id.cluster as i64,
                i64::from(id.generation) << 32 | i64::from(id.branch),
            ]
        };
        let [cluster, lineage] = pending.parent.map_or(NO_HISTORY, encode);
        let own = [
            MAGIC,
            options.me.0,
            pending.epoch.0,
            cluster,
            lineage,
            zxid,
            length,
            checksum,
        ];
        let offers = members
            .voters()
            .map(|voter| (voter.id, (voter.id == options.me).then_some(own)))
            .collect();

        Ok(RestoreBarrier {
            options,
            auth,
            listeners: results.into_iter().collect::<Result<_, _>>()?,
            own,
            offers,
        })
    }

    /// One round of exchanges. Returns the highest epoch of all voters, or the reason to keep
    /// waiting.
    pub(crate) fn poll(&mut self) -> Result<Epoch, Waiting> {
        let incoming = self
            .listeners
            .iter()
            .flat_map(|listener| (0..BACKLOG).map_while(|_| listener.accept().ok()));
        let mut results: Vec<_> = incoming.map(|(socket, _)| self.greet(socket)).collect();

        // Known voters are dialled again, in case they have restarted and forgotten this one.
        let higher = self.offers.keys().filter(|id| **id > self.options.me);
        results.extend(
            higher
                .flat_map(|id| self.options.directory.quorum_places(*id))
                .map(|endpoint| self.dial(&endpoint)),
        );

        for result in results {
            match result {
                Ok(offer @ [_, sender, ..]) => {
                    if let Some(known) = self.offers.get_mut(&ServerId(sender)) {
                        *known = Some(offer);
                    }
                }
                Err(error) => tracing::debug!("no restore offer from a peer: {error}"),
            }
        }

        self.highest_epoch()
    }

    /// Succeeds once every voter has offered the same snapshot as this one.
    fn highest_epoch(&self) -> Result<Epoch, Waiting> {
        let [_, _, _, _, _, own_fingerprint @ ..] = self.own;

        let mut highest = Epoch(0);
        for (&voter, offer) in &self.offers {
            let [_, _, epoch, _, _, fingerprint @ ..] = offer.ok_or(Waiting::NoOffer(voter))?;
            if fingerprint != own_fingerprint {
                return Err(Waiting::DifferentSnapshot(voter));
            }
            highest = highest.max(Epoch(epoch));
        }

        Ok(highest)
    }

    /// The latest history of any voter. Voters differ if one has lost its files.
    pub(crate) fn parent(&self) -> Option<HistoryId> {
        let histories = self
            .offers
            .values()
            .flatten()
            .map(|&[_, _, _, cluster, lineage, ..]| [cluster, lineage]);
        let [cluster, lineage] = histories
            .filter(|id| *id != NO_HISTORY)
            .max_by_key(|id| (id[1], id[0]))?;
        Some(HistoryId {
            cluster: cluster as u64,
            generation: (lineage >> 32) as u32,
            branch: lineage as u32,
        })
    }

    /// The accepting side of an exchange. Returns the dialler's offer.
    fn greet(&self, socket: TcpStream) -> io::Result<Offer> {
        socket.set_nonblocking(false)?;
        let socket = self.options.protect_accepted(
            socket,
            &CurrentDirectory::new(self.options.directory.clone()),
        );
        let mut handshake = Handshake::new(&socket, Instant::now() + TIMEOUT);
        self.auth
            .accept(&mut handshake, &self.options.directory.addresses(), None)?;

        handshake.read_exact(&mut [0; PREFACE.len()])?;
        handshake.write_all(&self.encode())?;
        handshake.flush()?;

        // A full timeout, because the dialler considers its offer delivered once it has ours.
        handshake.deadline = Instant::now() + TIMEOUT;
        receive(&mut handshake)
    }

    /// The dialling side of an exchange. Returns the other voter's offer.
    fn dial(&self, endpoint: &PeerAddress) -> io::Result<Offer> {
        let (socket, _) = connect(
            self.options.tls.as_ref(),
            endpoint,
            Instant::now() + TIMEOUT,
        )?;
        self.auth.initiate(
            &socket,
            &[],
            &endpoint.host,
            &self.options.directory.addresses(),
            Instant::now() + TIMEOUT,
        )?;

        (&socket).write_all(&PREFACE)?;
        let offer = receive(&mut Handshake::new(&socket, Instant::now() + TIMEOUT))?;
        (&socket).write_all(&self.encode()).map(|()| offer)
    }

    fn encode(&self) -> Vec<u8> {
        self.own.map(i64::to_be_bytes).concat()
    }
}

fn receive(socket: &mut Handshake) -> io::Result<Offer> {
    let mut bytes = [[0; 8]; 8];
    socket.read_exact(bytes.as_flattened_mut())?;
    match bytes.map(i64::from_be_bytes) {
        offer @ [MAGIC, _, epoch, ..] if (0..EPOCH_MAX.0).contains(&epoch) => Ok(offer),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
