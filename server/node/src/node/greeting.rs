//! The lines with which a starting node tells its user how others can join.

use std::io::{self, Write as _};
use std::net::SocketAddr;

use kv_common::escape::shell_word;
use kv_common::log_output::LogOutput;
use kv_config::Preset;
use kv_config::exposure::Insecure;
use kv_config::greeting;
use kv_config::server_options::LogFormat;
use kv_config::settings::{Settings, core_mode, default_mode};
use kv_terminal::program::rename;
use kv_terminal::terminal::escape;

use super::setup::NodeSetup;

/// Prints the lines to standard error, unless the log's level hides information. `addr` is the advertised address.
pub(super) fn greet(setup: &NodeSetup, name: &str, [addr, bound]: [SocketAddr; 2]) {
    let mut lines = greeting::lines(addr, &setup.settings.wire, &invitation(setup, addr));
    // The other lines give only the advertised address, which usually is the name and the bound address too.
    if name != addr.to_string() || bound != addr {
        lines.insert(0, format!("this member is called {name}, and is bound to {bound}"));
    }
    // A line of plain text would break the parser of a log in JSON.
    if setup.server.log_format == Some(LogFormat::Json) {
        for line in &lines {
            tracing::info!("{line}");
        }
    } else if tracing::enabled!(tracing::Level::INFO) {
        let text: String =
            lines.iter().map(|line| escape(&rename(line)).into_owned() + "\n").collect();
        // A standard error that is closed, or that nobody reads, must not stop the node.
        let _ = LogOutput::start(io::stderr()).and_then(|mut out| out.write_all(text.as_bytes()));
    }
}

/// Returns the command of another node, with the flags on which all nodes must agree, and without `--join`.
fn invitation(setup: &NodeSetup, addr: SocketAddr) -> String {
    // Only a node on this machine can reach a loopback address, and that node needs ports of its own.
    let is_local = addr.ip().to_canonical().is_loopback();
    let free_port = is_local.then(|| SocketAddr::new(addr.ip(), 0).to_string());
    let Settings { preset, mode, wire, .. } = &setup.settings;
    let key_file = setup.key_file.as_ref().and_then(|file| file.path()?.file_name());
    let flags = [
        ("profile", (*preset != Preset::Lan).then(|| preset.to_string())),
        ("mode", (*mode != default_mode(*preset)).then(|| mode.to_string())),
        ("label", (!wire.label.is_empty()).then(|| String::from_utf8_lossy(&wire.label).into())),
        ("encrypt-key-file", key_file.map(|name| name.to_string_lossy().into())),
        ("insecure", (wire.keyring.is_empty() && !is_local).then(|| Insecure::Gossip.to_string())),
        ("bind", free_port.clone()),
        ("http", free_port),
    ];
    let words =
        |(flag, value): (&str, Option<String>)| Some(format!(" --{flag} {}", shell_word(&value?)));
    let place = match &setup.data_dir {
        _ if !core_mode(*mode).has_channels() => String::new(),
        // A second node on this machine cannot share the directory, and with its random ports it is only a trial.
        _ if is_local => " --dev".to_owned(),
        Some(path) => format!(" --data-dir {}", shell_word(&path.to_string_lossy())),
        None => " --in-memory".to_owned(),
    };
    format!("kv-demo node{place}{}", flags.into_iter().filter_map(words).collect::<String>())
}
