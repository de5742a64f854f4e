//! The released form of an I/O thread's buffers.

use crate::client::connection::{Connection, Turn};
use crate::client::port::ClientPort;
use crate::client::scratch::Buffers;
use crate::shared::core_queue::CoreEvent;
use oxkeeper_machine::net::Registry;
use oxkeeper_types::SessionId;
use std::mem::take;

#[doc(hidden)]
#[deprecated(note = "start a whole server")]
pub struct Scratch {
    pub read: Vec<u8>,
    pub write: Vec<u8>,
    pub submitted: Vec<CoreEvent>,
    pub submitted_bytes: usize,
    pub touched: Vec<SessionId>,
}

impl Scratch {
    fn lend<T>(&mut self, run: impl FnOnce(&mut Buffers) -> T) -> T {
        let mut buffers = Buffers {
            read: take(&mut self.read),
            write: take(&mut self.write),
            submitted: self.submitted.drain(..).map(Into::into).collect(),
            touched: take(&mut self.touched),
            ..Buffers::default()
        };

        let result = run(&mut buffers);

        let Buffers {
            read,
            write,
            submitted,
            touched,
            ..
        } = buffers;
        let submitted = submitted
            .into_iter()
            .map(|message| message.nest().narrow())
            .collect();
        *self = Scratch {
            read,
            write,
            submitted,
            submitted_bytes: self.submitted_bytes,
            touched,
        };

        result
    }
}

impl Connection {
    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn take_turn(&mut self, port: &ClientPort, scratch: &mut Scratch) -> Turn {
        scratch.lend(|buffers| self.run_turn(port, buffers))
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn end(&mut self, port: &ClientPort, registry: &Registry, scratch: &mut Scratch) {
        scratch.lend(|buffers| self.tear_down(port, registry, buffers));
        while !port.close_watches(self.id()) {}
    }
}
