//! The list of all commands. Dispatch, usage, help and completion are derived from it.

use crate::command::Table;
use crate::commands;

/// In the order in which `help` lists them.
pub(crate) static COMMANDS: Table = Table(&[
    &commands::ls::COMMAND,
    &commands::get::COMMAND,
    &commands::stat::COMMAND,
    &commands::create::COMMAND,
    &commands::set::COMMAND,
    &commands::delete::COMMAND,
    &commands::delete_all::COMMAND,
    &commands::get_acl::COMMAND,
    &commands::set_acl::COMMAND,
    &commands::add_auth::COMMAND,
    &commands::who_am_i::COMMAND,
    &commands::add_watch::COMMAND,
    &commands::remove_watches::COMMAND,
    &commands::print_watches::COMMAND,
    &commands::get_ephemerals::COMMAND,
    &commands::get_all_children_number::COMMAND,
    &commands::list_quota::COMMAND,
    &commands::set_quota::COMMAND,
    &commands::delete_quota::COMMAND,
    &commands::sync::COMMAND,
    &commands::config::COMMAND,
    &commands::reconfig::COMMAND,
    &commands::version::COMMAND,
    &commands::cd::COMMAND,
    &commands::cd::PWD,
    &commands::tree::COMMAND,
    &commands::find::COMMAND,
    &commands::grep::COMMAND,
    &commands::du::COMMAND,
    &commands::diff::COMMAND,
    &commands::cp::COMMAND,
    &commands::cp::MV,
    &commands::export::EXPORT,
    &commands::export::IMPORT,
    &commands::edit::COMMAND,
    &commands::txn::COMMAND,
    &commands::watch::COMMAND,
    &commands::hold::LOCK,
    &commands::hold::ELECT,
    &commands::status::STATUS,
    &commands::top::COMMAND,
    &commands::sessions::SESSIONS,
    &commands::sessions::SESSION,
    &commands::sessions::OWNER,
    &commands::sessions::KILL,
    &commands::limit::COMMAND,
    &commands::changes::COMMAND,
    &commands::recover::COMMAND,
    &commands::events::COMMAND,
    &commands::move_leader::COMMAND,
    &commands::bench::COMMAND,
    &commands::output::COMMAND,
    &commands::connect::COMMAND,
    &commands::close::COMMAND,
    &commands::history::COMMAND,
    &commands::redo::COMMAND,
    &commands::help::COMMAND,
    &commands::quit::COMMAND,
    &commands::quit::EXIT,
]);

#[cfg(test)]
mod tests {
    #[test]
    fn every_command_has_a_summary() {
        super::COMMANDS
            .iter()
            .for_each(|command| assert_ne!(command.about, "", "{}", command.name));
    }
}
