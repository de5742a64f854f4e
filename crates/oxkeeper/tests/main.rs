//! Tests that run the binary. They form one test target, so that their helpers are compiled and
//! linked once.

mod advisories;
mod audit;
mod backups;
mod bad_input;
mod bad_peers;
mod check;
mod cleanup_jobs;
mod disk_life;
mod election_probe;
mod ensemble;
mod ensemble_settings;
mod entrypoint;
mod file_check;
#[cfg(target_os = "linux")]
mod file_systems;
mod file_tools;
mod full_disks;
mod help;
mod incident_access;
mod incident_outages;
mod incidents;
mod jvm_properties;
mod keeper;
mod linearizable;
mod local_sessions;
mod login;
#[cfg(target_os = "linux")]
mod memory;
mod mistakes;
mod observer_masters;
mod peer_dns;
mod pictures;
mod processes;
mod quickstart;
mod quorum_port;
mod quorum_sasl;
mod resolve;
mod restores;
mod routines;
mod scripted;
mod scripted_leaders;
mod scripts;
mod server_process;
mod setting_effects;
mod shell;
mod shell_subtrees;
mod shell_terminal;
mod shell_window;
mod signals;
mod stored_data;
mod tls;
