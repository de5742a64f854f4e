//! The notifications that a session step produces. They are collected under the lock and sent after
//! it is released, so that woken tasks do not contend for it.

use crate::ClientError;
use crate::core::call::Reply;
use crate::core::session::WatchEvent;
use std::task::Waker;
use tokio::sync::oneshot;

pub(crate) type ResponseSender = oneshot::Sender<Result<Reply, ClientError>>;

#[derive(Default)]
pub(crate) struct Due {
    pub readers: Vec<Waker>,
    pub fired: Vec<(oneshot::Sender<WatchEvent>, WatchEvent)>,
    pub responses: Vec<(ResponseSender, Result<Reply, ClientError>)>,
}

impl Due {
    /// Sends events before responses, so that a write is never visible before the watch that it
    /// triggered.
    pub(crate) fn deliver(self) {
        self.readers.into_iter().for_each(Waker::wake);

        // A dropped receiver is not an error.
        for (fire, event) in self.fired {
            let _ = fire.send(event);
        }
        for (sender, response) in self.responses {
            let _ = sender.send(response);
        }
    }
}
