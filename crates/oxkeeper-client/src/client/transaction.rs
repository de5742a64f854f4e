//! Several operations in one request: atomic writes, or independent reads.

use super::request::Request;
use super::{Client, NodeOptions, local};
use crate::ClientError;
use crate::core::call;
use oxkeeper_proto::client::{
    CheckVersionRequest, CreateRequest, CreateTtlRequest, DeleteRequest, MultiOp, MultiResult,
    PathWatchRequest, SetDataRequest, read_multi_results,
};
use oxkeeper_types::{OpCode, Stat};
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

/// One write, with the chroot applied to its path.
#[derive(Clone, Debug)]
enum Write {
    Create {
        path: String,
        data: Vec<u8>,
        options: NodeOptions,
    },
    Set {
        path: String,
        data: Vec<u8>,
        version: i32,
    },
    Delete {
        path: String,
        version: i32,
    },
    Check {
        path: String,
        version: i32,
    },
}

impl Write {
    fn to_op(&self) -> MultiOp<'_> {
        match self {
            Write::Create {
                path,
                data,
                options: NodeOptions { mode, acl, ttl },
            } => {
                let path = path.as_str().into();
                let data = Some(&data[..]);
                let acl = Some(acl.clone());
                match ttl {
                    Some(ttl) => MultiOp::CreateTtl(CreateTtlRequest {
                        path,
                        data,
                        acl,
                        flags: mode.flag(),
                        ttl_ms: ttl.as_millis() as i64,
                    }),
                    None => MultiOp::Create {
                        op: call::create_op(*mode),
                        request: CreateRequest {
                            path,
                            data,
                            acl,
                            flags: mode.flag(),
                        },
                    },
                }
            }
            Write::Set {
                path,
                data,
                version,
            } => MultiOp::SetData(SetDataRequest {
                path: path.into(),
                data: Some(data),
                version: *version,
            }),
            Write::Delete { path, version } => MultiOp::Delete(DeleteRequest {
                path: path.into(),
                version: *version,
            }),
            Write::Check { path, version } => MultiOp::Check(CheckVersionRequest {
                path: path.into(),
                version: *version,
            }),
        }
    }
}

/// Writes that are applied atomically. Created by [`Client::transaction`].
///
/// ```no_run
/// # use oxkeeper_client::{Client, CreateMode};
/// # async fn example(client: Client) -> Result<(), oxkeeper_client::ClientError> {
/// client
///     .transaction()
///     .check("/leader", 3)
///     .set("/config", "new", -1)
///     .create("/log/entry-", "changed", CreateMode::PersistentSequential)
///     .commit()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is done before `commit`"]
#[derive(Debug)]
pub struct Transaction {
    client: Client,
    writes: Vec<Write>,
    /// The error for the first invalid path.
    path_error: Option<ClientError>,
}

impl Transaction {
    pub(super) fn new(client: &Client) -> Transaction {
        Transaction {
            client: client.clone(),
            writes: Vec::new(),
            path_error: None,
        }
    }

    fn with(
        mut self,
        path: &str,
        sequential: bool,
        write: impl FnOnce(String) -> Write,
    ) -> Transaction {
        match self.client.checked_for(path, sequential) {
            Ok(path) => self.writes.push(write(path.into_owned())),
            Err(error) => self.path_error = self.path_error.or(Some(error)),
        }
        self
    }

    /// Adds a create. See [`Client::create`].
    pub fn create(
        self,
        path: &str,
        data: impl AsRef<[u8]>,
        options: impl Into<NodeOptions>,
    ) -> Transaction {
        let data = data.as_ref().to_vec();
        let options = options.into();
        self.with(path, options.mode.is_sequential(), |path| Write::Create {
            path,
            data,
            options,
        })
    }

    /// Adds a data update. See [`Client::set`].
    pub fn set(self, path: &str, data: impl AsRef<[u8]>, version: i32) -> Transaction {
        let data = data.as_ref().to_vec();
        self.with(path, false, |path| Write::Set {
            path,
            data,
            version,
        })
    }

    /// Adds a delete. See [`Client::delete`].
    pub fn delete(self, path: &str, version: i32) -> Transaction {
        self.with(path, false, |path| Write::Delete { path, version })
    }

    /// Requires the node to exist with this version; -1 matches any.
    pub fn check(self, path: &str, version: i32) -> Transaction {
        self.with(path, false, |path| Write::Check { path, version })
    }

    /// Sends the transaction and returns one result per operation. [`ClientError::Refused`]
    /// identifies the operation that failed.
    pub fn commit(self) -> Committing {
        let Transaction {
            client,
            writes,
            path_error,
        } = self;
        let operations: Vec<MultiOp> = writes.iter().map(Write::to_op).collect();
        let named = operations
            .iter()
            .map(|op| (op.op(), op.path().to_string()))
            .collect();

        let request = match path_error {
            Some(error) => Request::refused(error),
            None => client.submit(call::multi(&operations), None, |chroot, results| {
                results
                    .into_iter()
                    .map(|result| localised(chroot, result))
                    .collect()
            }),
        };
        Committing { request, named }
    }
}

/// A transaction in flight. Like a [`Request`], it is sent whether or not it is awaited.
#[must_use = "the transaction is sent anyway; await it to learn whether it succeeded"]
pub struct Committing {
    request: Request<Vec<MultiResult>>,
    /// For error messages.
    named: Vec<(OpCode, String)>,
}

impl Future for Committing {
    type Output = Result<Vec<MultiResult>, ClientError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<Self::Output> {
        let results = std::task::ready!(Pin::new(&mut self.request).poll(cx))?;
        let Some((at, code)) = call::multi_failure(&results) else {
            return Poll::Ready(Ok(results));
        };

        let (op, path) = self
            .named
            .get(at)
            .cloned()
            .unwrap_or((OpCode::Multi, String::new()));
        Poll::Ready(Err(ClientError::Refused {
            at,
            code: code.number(),
            op,
            path,
        }))
    }
}

fn localised(chroot: &str, result: MultiResult) -> MultiResult {
    match result {
        MultiResult::Create { path } => MultiResult::Create {
            path: local(chroot, path),
        },
        MultiResult::Create2 { path, stat } => MultiResult::Create2 {
            path: local(chroot, path),
            stat,
        },
        other => other,
    }
}

/// A batch of reads that succeed or fail independently. Created by [`Client::multi_read`].
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let results = client.multi_read().get("/a").get("/b").children("/").fetch().await?;
/// assert_eq!(results.len(), 3);
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is read before `fetch`"]
#[derive(Debug)]
pub struct MultiRead {
    client: Client,
    /// Paths, and whether the children are wanted.
    reads: Vec<(String, bool)>,
    path_error: Option<ClientError>,
}

/// The result of one read in a [`MultiRead`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadAnswer {
    /// The data and stat requested by [`MultiRead::get`].
    Data(Vec<u8>, Stat),
    /// The child names requested by [`MultiRead::children`].
    Children(Vec<String>),
    /// The server's error code, such as [`NoNode`](oxkeeper_types::ErrorCode::NoNode)'s.
    Error(i32),
}

impl MultiRead {
    pub(super) fn new(client: &Client) -> MultiRead {
        MultiRead {
            client: client.clone(),
            reads: Vec::new(),
            path_error: None,
        }
    }

    fn with(mut self, path: &str, children: bool) -> MultiRead {
        match self.client.checked(path) {
            Ok(path) => self.reads.push((path.into_owned(), children)),
            Err(error) => self.path_error = self.path_error.or(Some(error)),
        }
        self
    }

    /// Adds a read of a node's data and stat.
    pub fn get(self, path: &str) -> MultiRead {
        self.with(path, false)
    }

    /// Adds a read of a node's child names.
    pub fn children(self, path: &str) -> MultiRead {
        self.with(path, true)
    }

    /// Sends the batch. Oxkeeper rejects it with `MarshallingError` if the response would exceed
    /// its size limit, or with `BadArguments` on a connection that uses [Keeper's
    /// extensions](Client::children_filtered).
    pub fn fetch(self) -> Request<Vec<ReadAnswer>> {
        let MultiRead {
            client,
            reads,
            path_error,
        } = self;
        if let Some(error) = path_error {
            return Request::refused(error);
        }

        let request = |path: &str| PathWatchRequest {
            path: path.to_string().into(),
            watch: false,
        };
        let operations: Vec<MultiOp> = reads
            .iter()
            .map(|(path, children)| match children {
                true => MultiOp::GetChildren(request(path)),
                false => MultiOp::GetData(request(path)),
            })
            .collect();

        let call =
            call::multi_read(&operations).decoded(|r| Ok(to_read_results(read_multi_results(r)?)));
        client.submit(call, None, |_, results| results)
    }
}

fn to_read_results(results: Vec<MultiResult>) -> Vec<ReadAnswer> {
    let convert = |result| match result {
        MultiResult::GetData { data, stat } => ReadAnswer::Data(data.unwrap_or_default(), stat),
        MultiResult::GetChildren { names } => ReadAnswer::Children(names),
        MultiResult::Error(code) => ReadAnswer::Error(code),
        // A write result is invalid in a multiRead.
        _ => ReadAnswer::Error(oxkeeper_types::ErrorCode::MarshallingError.number()),
    };
    results.into_iter().map(convert).collect()
}
