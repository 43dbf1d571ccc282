//! The lines with which a starting node tells its user how others can join.

use std::net::SocketAddr;

use kv_config::greeting::{self, quoted};
use kv_config::server_options::ServerOptions;
use kv_config::settings::{Settings, default_mode};
use kv_config::{Overrides, Preset};
use rumormill_host::log_output::LogOutput;

use super::setup::NodeSetup;

pub(super) fn greet(setup: &NodeSetup, options: &ServerOptions, addr: SocketAddr) {
    let lines = greeting::lines(addr, &setup.settings.wire, &invitation(setup, addr));
    greeting::print(&lines, options.log_format, LogOutput::start);
}

/// Returns the command of another node, with the flags on which all nodes must agree, and without `--join`.
fn invitation(setup: &NodeSetup, addr: SocketAddr) -> String {
    // Only a node on this machine can reach a loopback address, and that node needs ports of its own.
    let is_local = addr.ip().to_canonical().is_loopback();
    let free_port = is_local.then(|| SocketAddr::new(addr.ip(), 0).to_string());
    let Settings { preset, mode, wire, .. } = &setup.settings;
    let key_file = setup.key_file.as_ref().and_then(|file| file.path().file_name());
    let flags = [
        ("profile", (*preset != Preset::Lan).then(|| preset.to_string())),
        ("mode", (*mode != default_mode(*preset, Overrides::default())).then(|| mode.to_string())),
        ("label", (!wire.label.is_empty()).then(|| String::from_utf8_lossy(&wire.label).into())),
        ("encrypt-key-file", key_file.map(|name| name.to_string_lossy().into())),
        ("bind", free_port.clone()),
        ("http", free_port),
    ];
    let words =
        |(flag, value): (&str, Option<String>)| Some(format!(" --{flag} {}", quoted(&value?)));
    format!("kv-demo node{}", flags.into_iter().filter_map(words).collect::<String>())
}
