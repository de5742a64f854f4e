//! [`Walk`]: visits every node of a subtree, parents first and siblings by name, with pipelined
//! requests.
//!
//! Memory is bounded, except for one list of child names per level, because the protocol cannot
//! page them.

use super::entry::{self, Entry};
use crate::progress::Progress;
use oxkeeper_client::{Acl, Client, ClientError, ErrorCode, OpCode, Request, Stat, Zxid, retry};
use oxkeeper_types::path as paths;
use std::collections::VecDeque;
use std::sync::Arc;

/// Nodes per batch, and per batch with data, which may be a mebibyte each.
const PAGE: usize = 256;
const DATA_PAGE: usize = 64;

/// The limit on nodes that are read ahead, and on the queue entries that are scanned for more.
const READY_MAX: usize = 1024;

/// The limit on child names per batch, if it covers several parents.
const NAMES_MAX: usize = 20_000;

/// The limit on the data of nodes that are read ahead.
const BYTES_MAX: usize = 16 << 20;

/// What is read of each node besides its stat.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Reads {
    pub data: bool,
    pub acl: bool,
    /// A node that may not be read is an error. Otherwise it is listed in [`Walk::denied`].
    pub all: bool,
    /// Skips the system nodes below `/zookeeper` if the walk begins at the root.
    pub users_only: bool,
    /// Nodes further down than this below the first are left out.
    pub depth_max: Option<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub path: String,
    /// 0 for the first.
    pub depth: usize,
    /// It has no later sibling.
    pub is_last: bool,
    /// Only the name is known, because the client lacks READ permission. The stat is all zeros.
    pub is_denied: bool,
    pub stat: Stat,
    /// Empty unless asked for.
    pub data: Vec<u8>,
    /// Empty unless asked for.
    pub acl: Vec<Acl>,
}

impl Node {
    /// `None` for an ephemeral node, which belongs to a session and cannot be copied.
    pub(crate) fn into_entry(self, root: &str) -> Option<Entry> {
        let kind = entry::kind(&self.stat)?;
        let path = entry::below(root, &self.path).to_owned();
        Some(Entry {
            path,
            data: self.data,
            acl: self.acl,
            kind,
            has_children: self.stat.num_children > 0,
        })
    }
}

enum Item {
    Ready(Node),
    /// Children that are not read yet, the next one at the end.
    Names {
        parent: Arc<str>,
        depth: usize,
        names: Vec<String>,
    },
    /// A node whose children are not known yet, and how many there were.
    Closed {
        path: Arc<str>,
        depth: usize,
        children: usize,
    },
}

struct Planned {
    /// In the part of the queue that is filled up.
    at: usize,
    path: String,
    depth: usize,
    is_last: bool,
}

struct Requests {
    stat: Option<Request<Option<Stat>>>,
    data: Option<Request<(Vec<u8>, Stat)>>,
    acl: Option<Request<(Vec<Acl>, Stat)>>,
}

pub(crate) struct Walk {
    client: Client,
    reads: Reads,
    queue: VecDeque<Item>,
    /// The batch size, adapted to the largest node so far.
    page: usize,
    progress: Progress,
    /// The nodes that the client may not read. The walk does not descend into them.
    pub denied: Vec<String>,
}

impl Walk {
    /// Starts at `root`, which must exist.
    pub(crate) fn new(client: &Client, root: &str, reads: Reads) -> Walk {
        let parent = paths::parent(root).unwrap_or("/").into();
        let first = Item::Names {
            parent,
            depth: 0,
            names: vec![paths::name(root).to_owned()],
        };
        let page = if reads.data { DATA_PAGE } else { PAGE };
        Walk {
            client: client.clone(),
            reads,
            queue: VecDeque::from([first]),
            page,
            progress: Progress::hidden(),
            denied: Vec::new(),
        }
    }

    /// Counts nodes in `progress`. The total grows as children are discovered, which costs no extra
    /// request.
    pub(crate) fn reporting(self, progress: &Progress) -> Walk {
        progress.expect(1);
        Walk {
            progress: progress.clone(),
            ..self
        }
    }

    /// The next node, or `None` at the end. Nodes that are created or deleted meanwhile may be
    /// missed. Not cancel safe: dropping the future may skip nodes.
    pub(crate) async fn next(&mut self) -> Result<Option<Node>, ClientError> {
        loop {
            match self.queue.front() {
                None => return Ok(None),
                Some(Item::Ready(_)) => {
                    let Some(Item::Ready(node)) = self.queue.pop_front() else {
                        unreachable!("it was just seen")
                    };
                    self.progress.advance(1);
                    return Ok(Some(node));
                }
                Some(Item::Names { names, .. }) if names.is_empty() => drop(self.queue.pop_front()),
                Some(_) => {
                    self.list().await?;
                    self.read().await?;
                }
            }
        }
    }

    /// Requests the children of the next nodes that have any.
    async fn list(&mut self) -> Result<(), ClientError> {
        let mut requests = Vec::new();
        let mut names_wanted = 0;
        for (at, item) in self.queue.iter().enumerate().take(READY_MAX) {
            if let Item::Closed {
                path,
                depth,
                children,
            } = item
            {
                names_wanted += children;
                if !requests.is_empty() && (names_wanted > NAMES_MAX || requests.len() == PAGE) {
                    break;
                }
                requests.push((at, path.clone(), *depth, self.client.children(path)));
            }
        }

        for (at, parent, depth, request) in requests {
            let mut names = match await_or_retry(request, || self.client.children(&parent)).await {
                Ok((names, _)) => names,
                Err(error) => {
                    self.refused(&parent, error)?;
                    Vec::new()
                }
            };

            names.sort_unstable_by(|a, b| b.cmp(a));
            if self.reads.users_only && self.client.chroot().is_empty() && &*parent == "/" {
                names.retain(|name| name != paths::name(paths::SYSTEM));
            }
            self.progress.expect(names.len());
            self.queue[at] = Item::Names {
                parent,
                depth: depth + 1,
                names,
            };
        }
        Ok(())
    }

    /// Reads the next nodes whose names are known, and puts them in their place in front of those
    /// that follow.
    async fn read(&mut self) -> Result<(), ClientError> {
        let window = self.queue.len().min(READY_MAX);
        let mut front: Vec<Item> = self.queue.drain(..window).collect();
        let wanted = self.wanted(&mut front);
        let requests: Vec<Requests> = wanted
            .iter()
            .map(|wanted| self.request(&wanted.path))
            .collect();

        let mut filled = Vec::new();
        let mut front = front.into_iter().enumerate().peekable();
        let mut largest = 1;
        for (wanted, requests) in wanted.into_iter().zip(requests) {
            while let Some((_, item)) = front.next_if(|(at, _)| *at < wanted.at) {
                filled.push(item);
            }
            let Some(node) = self.node(wanted, requests).await? else {
                continue;
            };

            largest = largest.max(node.data.len());
            let depth = node.depth;
            let children = node.stat.num_children as usize;
            let closed =
                (children > 0 && self.reads.depth_max.is_none_or(|max| depth < max)).then(|| {
                    Item::Closed {
                        path: node.path.as_str().into(),
                        depth,
                        children,
                    }
                });
            filled.push(Item::Ready(node));
            filled.extend(closed);
        }
        filled.extend(front.map(|(_, item)| item));

        if self.reads.data {
            self.page = (BYTES_MAX / largest).clamp(1, DATA_PAGE);
        }
        filled
            .into_iter()
            .rev()
            .for_each(|item| self.queue.push_front(item));
        Ok(())
    }

    /// Takes names out of the queue, as many as there is room for and at least one.
    fn wanted(&self, front: &mut [Item]) -> Vec<Planned> {
        let mut ready = 0;
        let mut bytes = 0;
        for item in &*front {
            if let Item::Ready(node) = item {
                ready += 1;
                bytes += node.data.len();
            }
        }
        let room = if bytes > BYTES_MAX / 2 {
            1
        } else {
            self.page.min(READY_MAX - ready).max(1)
        };

        let mut wanted = Vec::new();
        for (at, item) in front.iter_mut().enumerate() {
            let Item::Names {
                parent,
                depth,
                names,
            } = item
            else {
                continue;
            };
            while wanted.len() < room
                && let Some(name) = names.pop()
            {
                wanted.push(Planned {
                    at,
                    path: paths::join(parent, &name),
                    depth: *depth,
                    is_last: names.is_empty(),
                });
            }
        }
        wanted
    }

    fn request(&self, path: &str) -> Requests {
        Requests {
            stat: (!self.reads.data).then(|| self.client.exists(path)),
            data: self.reads.data.then(|| self.client.get(path)),
            acl: self.reads.acl.then(|| self.client.get_acl(path)),
        }
    }

    /// `None` if the node has been deleted meanwhile.
    async fn node(
        &mut self,
        wanted: Planned,
        requests: Requests,
    ) -> Result<Option<Node>, ClientError> {
        let Planned {
            path,
            depth,
            is_last,
            ..
        } = wanted;
        let data = Vec::new();
        let acl = Vec::new();
        let mut node = Node {
            path,
            depth,
            is_last,
            is_denied: false,
            stat: Stat::default(),
            data,
            acl,
        };

        match fill(&self.client, &mut node, requests).await {
            Ok(()) => {}
            Err(error) if error.is(ErrorCode::NoNode) => {
                return if depth == 0 {
                    Err(missing(node.path))
                } else {
                    Ok(None)
                };
            }
            // Since ZooKeeper 3.9.2, even `exists` needs READ permission.
            Err(error) => {
                self.refused(&node.path, error)?;
                node.is_denied = true;
            }
        }
        Ok(Some(node))
    }

    /// Tolerates a node that was deleted, or that the client may not read.
    fn refused(&mut self, path: &str, error: ClientError) -> Result<(), ClientError> {
        if error.is(ErrorCode::NoNode) {
            return Ok(());
        }
        if self.reads.all || !error.is(ErrorCode::NoAuth) {
            return Err(error);
        }
        self.denied.push(path.to_owned());
        Ok(())
    }
}

/// Stores the responses in `node`.
async fn fill(client: &Client, node: &mut Node, requests: Requests) -> Result<(), ClientError> {
    let path = &node.path;
    if let Some(request) = requests.data {
        (node.data, node.stat) = await_or_retry(request, || client.get(path)).await?;
    }
    if let Some(request) = requests.stat {
        node.stat = await_or_retry(request, || client.exists(path))
            .await?
            .ok_or_else(|| missing(path.clone()))?;
    }
    if let Some(request) = requests.acl {
        node.acl = await_or_retry(request, || client.get_acl(path)).await?.0;
    }
    Ok(())
}

/// The server's error for a missing node.
pub(crate) fn missing(path: String) -> ClientError {
    ClientError::Server {
        code: ErrorCode::NoNode.number(),
        op: OpCode::Exists,
        path,
        zxid: Zxid(0),
    }
}

/// Awaits a read, and retries it after a connection loss.
pub(crate) async fn await_or_retry<T>(
    request: Request<T>,
    again: impl FnMut() -> Request<T>,
) -> Result<T, ClientError> {
    match request.await {
        Err(ClientError::ConnectionLost { .. }) => retry(again).await,
        response => response,
    }
}
