//! Released types that programs could use inside `catch_unwind`. Newer private fields would take
//! that away.

use crate::persistence::disk_thread::DiskQueue;
use crate::shared::history::DataFiles;
use crate::shared::server_state::ServerState;
use std::panic::{RefUnwindSafe, UnwindSafe};

impl UnwindSafe for DiskQueue {}

impl RefUnwindSafe for DiskQueue {}

impl UnwindSafe for DataFiles {}

impl RefUnwindSafe for DataFiles {}

impl UnwindSafe for ServerState {}

impl RefUnwindSafe for ServerState {}
