//! Why a connection stops taking requests.

use crate::observability::metrics::wait::Wait;

/// Why a connection accepts no more requests. Its buffered output is still sent.
#[derive(Debug)]
pub(crate) enum End {
    /// Not worth logging.
    Quiet,
    Because(String),
}

impl End {
    pub(super) fn view_lost() -> End {
        End::Because(
            "a large read cannot be completed: the leader replaced this server's data, or memory is \
             short"
                .into(),
        )
    }
}

/// Why a request has not been taken. One that waits stays in the input, to be decoded again.
#[derive(Debug)]
pub(super) enum Stop {
    Wait(Wait),
    End(End),
}

impl From<Wait> for Stop {
    fn from(reason: Wait) -> Stop {
        Stop::Wait(reason)
    }
}

impl From<End> for Stop {
    fn from(end: End) -> Stop {
        Stop::End(end)
    }
}
