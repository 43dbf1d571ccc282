//! End-to-end tests of the program: processes, ports, signals and the output of commands.

#![allow(clippy::unwrap_used, reason = "this is test code")]

mod access;
mod backups;
mod bad_input;
#[cfg(unix)]
mod broken_connections;
mod cells;
mod chat;
mod client_commands;
mod closed;
mod commands;
mod common;
mod comparisons;
mod configuration;
mod disk_full;
mod doctor;
mod edges;
mod exchange;
mod experiment_options;
mod experiments;
mod faults;
mod graphs;
#[cfg(target_os = "linux")]
mod hosts;
mod http_ports;
mod http_standards;
mod https;
mod imports;
#[cfg(target_os = "linux")]
mod jobs;
mod key_listing;
mod leaders;
mod lifecycle;
#[cfg(unix)]
mod locks;
mod metrics_reference;
mod nodes;
mod operate;
mod pages;
mod pipes;
mod proxies;
mod redis_cells;
mod redis_clients;
mod redis_streams;
mod reports;
mod same_nodes;
mod secrets;
mod seeds;
mod services;
mod status;
mod switches;
mod tags;
mod wording;
mod worlds;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
