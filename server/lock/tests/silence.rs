//! A client says soon that no server answers, long before its request fails.

#![allow(clippy::unwrap_used, reason = "this is test code")]

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::{env, thread};

use rumormill_lock::blocking::Client;
use tokio::time::{Duration, Instant};

/// Variable that makes the test a client of this server, in a process whose standard error can be read.
const SERVER: &str = "SILENT_SERVER";

#[test]
fn a_server_that_hangs_up_or_hangs_is_named_after_two_seconds() {
    if let Ok(server) = env::var(SERVER) {
        eprintln!("asking");
        return drop(Client::new([server]).get("key"));
    }
    for hangs_up in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap().to_string();
        if hangs_up {
            let listener = listener.try_clone().unwrap();
            thread::spawn(move || listener.incoming().for_each(drop));
        }
        let started = Instant::now();
        let mut client = Command::new(env::current_exe().unwrap());
        client.arg("--nocapture").env(SERVER, &server).stdout(Stdio::null());
        let mut client = client.stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(client.stderr.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "asking");
        let asked = Instant::now();
        let line = lines.next().unwrap().unwrap();
        let (since_start, since_request) = (started.elapsed(), asked.elapsed());
        client.kill().unwrap();
        client.wait().unwrap();
        assert!(line.contains("no server of the cell answers") && line.contains(&server), "{line}");
        // The attempt at a server that hangs lasts 5 s.
        assert!(since_start >= Duration::from_secs(2), "{since_start:?}");
        assert!(since_request < Duration::from_secs(5), "{since_request:?}");
    }
}
