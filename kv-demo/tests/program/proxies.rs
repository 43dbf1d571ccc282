//! Client commands with a proxy in the environment.

use std::net::TcpListener;
use std::process::Command;

use crate::common::{Dir, Node, binary, free_ports, refusal};

/// Returns a command whose environment names this proxy, and no exception.
fn with_proxy(url: &str) -> Command {
    let mut command = binary();
    // This variable takes precedence over the other variables that may name a proxy.
    command.env("ALL_PROXY", url).env_remove("NO_PROXY").env_remove("no_proxy");
    command
}

#[test]
fn commands_reach_this_machine_without_the_proxy() {
    let dir = Dir::new("proxy-local");
    let node = Node::start(&dir, "a", &[]);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", proxy.local_addr().unwrap());

    for host in ["127.0.0.1", "localhost", "0.0.0.0"] {
        let http = format!("{host}:{}", node.http.port());
        let output =
            with_proxy(&url).args(["kv", "put", "k", host, "--http", &http]).output().unwrap();
        assert!(output.status.success(), "{host}: {}", String::from_utf8_lossy(&output.stderr));
        node.wait_value("k", Some(host));
    }
    proxy.set_nonblocking(true).unwrap();
    assert!(proxy.accept().is_err(), "a command has connected to the proxy");
}

#[test]
fn an_error_names_the_proxy_without_its_password() {
    let proxy = format!("127.0.0.1:{}", free_ports(1));
    // No resolver accepts this name, so the command cannot leave the machine.
    let http = format!("{}.invalid:30500", "n".repeat(64));
    let members = || {
        let mut command = with_proxy(&format!("http://ada:s3cret@{proxy}"));
        command.args(["members", "--http", &http]);
        command
    };

    let error = refusal(&mut members());
    assert!(error.contains(&format!("proxy {proxy}")) && !error.contains("s3cret"), "{error}");
    let error = refusal(members().env("no_proxy", ".invalid"));
    assert!(!error.contains("proxy"), "{error}");
}
