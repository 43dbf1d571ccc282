//! Restarts of a cell's servers.

mod forwarding;
mod lock_values;
mod one_cell;
mod retries;

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Stdio};

use crate::common::redis::Client;
use crate::common::{Dir, binary, free_ports, wait_for};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A server process, killed on drop.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Three servers in one folder, and their ports: first gossip, then HTTP, then Redis.
struct Cell {
    dir: Dir,
    ports: u16,
}

impl Cell {
    fn gossip(&self, index: u16) -> String {
        format!("127.0.0.1:{}", self.ports + index)
    }

    fn redis(&self, index: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.ports + 6 + index))
    }

    fn start(&self, index: u16, join: Option<&str>) -> Server {
        let name = NAMES[usize::from(index)];
        let http = format!("127.0.0.1:{}", self.ports + 3 + index);
        let mut command = binary();
        command.args(["cell", "--name", name, "--expect", "3", "--bind", &self.gossip(index)]);
        command.args(["--resp", &self.redis(index).to_string()]);
        command.args(["--http", &http, "--data-dir"]).arg(self.dir.path().join(name));
        command.args(join.into_iter().flat_map(|join| ["--join", join]));
        let log = File::create(self.dir.path().join(format!("{name}.log"))).unwrap();
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        Server(command.spawn().unwrap())
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    fn status(&self, index: u16) -> String {
        let http = format!("127.0.0.1:{}", self.ports + 3 + index);
        let output = binary().args(["cell", "status", "--http", &http]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn after_a_power_cut_servers_find_each_other_and_log_missing_servers() {
    let cell = Cell { dir: Dir::new("power-cut"), ports: free_ports(9) };
    let first = cell.gossip(0);
    let servers = [None, Some(&*first), Some(&*first)];
    let servers: Vec<_> =
        (0..3).zip(servers).map(|(index, join)| cell.start(index, join)).collect();
    wait_for("they are a cell", || cell.status(0).contains("1 more can fail").then_some(()));
    wait_for("all know where the others are", || {
        let known = |name: &str| {
            let text = cell.read(&format!("{name}/servers"));
            text.lines().filter(|line| line.parse::<SocketAddr>().is_ok()).count()
        };
        let know_all = |name: &&str| known(name) == 2;
        NAMES.iter().all(know_all).then_some(())
    });
    drop(servers);
    let _first = cell.start(0, None);
    let log = wait_for("it says that it is alone", || {
        Some(cell.read("a.log")).filter(|log| log.contains("no leader"))
    });
    assert!(log.contains(&cell.gossip(1)) && log.contains(&cell.gossip(2)), "{log}");
    let _others = [cell.start(1, None), cell.start(2, None)];
    wait_for("they are a cell again", || cell.status(0).contains("1 more can fail").then_some(()));
}

#[test]
fn a_new_cell_of_the_last_server_has_the_data_of_redis_clients() {
    let cell = Cell { dir: Dir::new("lost-majority"), ports: free_ports(9) };
    let first = cell.gossip(0);
    let servers: Vec<_> =
        (0..3).map(|index| cell.start(index, (index > 0).then_some(&*first))).collect();
    let (mut writer, mut reader) = (Client::served(cell.redis(0)), Client::served(cell.redis(2)));
    assert_eq!(writer.say("set lock me px 600000"), "+OK");
    assert_eq!(writer.say("rpush jobs a b c"), ":3");
    assert_eq!(reader.say("lrange jobs 0 -1"), "a b c", "the last one has it");
    drop(servers);

    let recover = |more: &[&str]| {
        let mut command = binary();
        command.args(["cell", "recover", "--data-dir"]).arg(cell.dir.path().join("c")).args(more);
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let told = recover(&[]);
    assert!(told.contains("0 keys and 2 Redis keys, and its last entry"), "{told}");
    let told = recover(&["--lost", "a,b"]);
    assert!(told.contains("has the 0 keys and 2 Redis keys and 0 sessions"), "{told}");
    let _last = cell.start(2, None);
    let mut client = Client::served(cell.redis(2));
    assert_eq!(
        (client.say("lrange jobs 0 -1"), client.say("get lock")),
        ("a b c".into(), "me".into())
    );
    let left: u64 = client.say("pttl lock")[1..].parse().unwrap();
    assert!((1..=600_000).contains(&left), "{left}");
}
