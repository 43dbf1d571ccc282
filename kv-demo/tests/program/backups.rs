//! Backups of a running node, and backups of a cell through pipes.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};

use kv_admin::client::NodeClient;
use kv_node::disk::{Disk, DiskError, Fsync};

use crate::common::{Cell, Dir, Node, binary, refusal, wait_for};

fn command(words: &str, http: SocketAddr) -> Command {
    let mut command = binary();
    command.args(words.split(' ')).args(["--http", &http.to_string()]);
    command
}

/// Starts a node that syncs its writes only every half minute, so that a backup has to flush them.
fn start_node(dir: &Dir, name: &str) -> Node {
    let data_dir = dir.path().join(name);
    Node::start(dir, name, &["--fsync", "no", "--data-dir", data_dir.to_str().unwrap()])
}

fn put_store(data_dir: &Path, backup: &[u8]) {
    fs::create_dir_all(data_dir).unwrap();
    fs::write(data_dir.join("store.redb"), backup).unwrap();
}

#[cfg(unix)]
#[test]
fn a_backup_is_written_into_a_named_pipe_and_does_not_replace_it() {
    let dir = Dir::new("backup-pipe");
    let (node, pipe) = (start_node(&dir, "a"), dir.path().join("pipe"));
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let read_path = pipe.clone();
    let reader = std::thread::spawn(move || fs::read(read_path).unwrap());
    let output = command("backup", node.http).arg(&pipe).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(!pipe.is_file(), "the pipe was replaced");
    assert!(reader.join().unwrap().starts_with(b"redb"));
}

#[cfg(unix)]
#[test]
fn a_backup_to_a_symbolic_link_creates_or_replaces_the_target() {
    let dir = Dir::new("backup-link");
    let (node, link, target) =
        (start_node(&dir, "a"), dir.path().join("latest"), dir.path().join("monday"));
    std::os::unix::fs::symlink("monday", &link).unwrap();
    for _ in 0..2 {
        assert!(command("backup", node.http).arg(&link).output().unwrap().status.success());
        assert!(link.is_symlink() && fs::read(&target).unwrap().starts_with(b"redb"));
        fs::write(&target, "an older backup").unwrap();
    }
}

#[test]
fn a_restored_backup_without_keys_is_not_reported_as_a_lost_store() {
    let dir = Dir::new("backup-empty");
    let mut node = start_node(&dir, "a");
    let backup = command("backup -", node.http).output().unwrap().stdout;
    assert_eq!(node.get("/add?key=later&val=write").0, 200);
    node.signal("TERM");
    node.wait_end();
    put_store(&dir.path().join("a"), &backup);
    let node = start_node(&dir, "a");
    node.wait_value("later", None);
    let log = node.log();
    assert!(log.contains("an older copy") && !log.contains("is gone"), "{log}");
}

#[test]
fn a_backup_of_a_running_node_has_every_acknowledged_write_and_is_useless_if_truncated() {
    let dir = Dir::new("node-backup");
    let node = start_node(&dir, "a");
    node.wait_value("key0", None);
    let (client, value) = (NodeClient::new(node.http), "v".repeat(10_000));
    for number in 0..100 {
        client.add(&format!("key{number}"), &value).unwrap();
    }
    let output = command("backup -", node.http).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    client.add("later", "x").unwrap();
    assert_eq!(
        fs::read_dir(dir.path().join("a"))
            .unwrap()
            .flatten()
            .filter(|it| it.path().to_string_lossy().contains(".redb"))
            .count(),
        1
    );

    let backup = output.stdout;
    put_store(&dir.path().join("b"), &backup);
    let restored = start_node(&dir, "b");
    for key in ["key0", "key99"] {
        restored.wait_value(key, Some(&value));
    }
    restored.wait_value("later", None);

    for len in [100, backup.len() / 2, backup.len() - 4_096, backup.len() - 1] {
        let data_dir = dir.path().join(format!("cut-{len}"));
        put_store(&data_dir, &backup[..len]);
        let opened = Disk::open(&data_dir, Fsync::No, |_, _| ()).map(drop);
        assert!(matches!(opened, Err(DiskError::Damaged { .. })), "{len}: {opened:?}");
    }
}

#[test]
fn a_node_without_a_disk_names_the_flag() {
    let dir = Dir::new("backup-in-memory");
    let node = Node::start(&dir, "a", &[]);
    assert!(refusal(&mut command("backup -", node.http)).contains("--data-dir"));
}

#[test]
fn a_node_that_may_be_cut_off_gives_only_a_stale_backup() {
    let dir = Dir::new("backup-stale");
    let node = start_node(&dir, "a");
    let mut other = Node::start(&dir, "b", &["--join", &node.join()]);
    node.wait_live(2);
    wait_for("the node is ready", || (node.get("/readyz?connected").0 == 200).then_some(()));
    other.kill();
    wait_for("the node is alone", || (node.get("/readyz?connected").0 == 503).then_some(()));

    let file = dir.file("nightly.redb", "a better backup");
    let error = refusal(command("backup", node.http).arg(&file));
    assert!(error.contains("--stale") && error.contains("losing b"), "{error}");
    assert_eq!(fs::read(&file).unwrap(), b"a better backup");
    assert_eq!(node.get("/backup?stale=false").0, 503);

    assert!(command("backup --stale", node.http).arg(&file).output().unwrap().status.success());
    assert_ne!(fs::read(&file).unwrap(), b"a better backup");

    assert!(command("forget b", node.http).output().unwrap().status.success());
    assert_eq!(node.get_bytes("/backup").0, 200);
}

#[test]
fn a_download_that_is_cut_off_fails_and_keeps_the_previous_backup() {
    let dir = Dir::new("backup-cut-off");
    let file = dir.file("backup.redb", "previous");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let http = listener.local_addr().unwrap();
    // This stand-in for a node sends 13 of 1000 bytes.
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let head =
                "HTTP/1.1 200 OK\r\ncontent-type: application/octet-stream\r\ncontent-length: 1000";
            let _ = write!(stream, "{head}\r\n\r\nthe node runs");
        }
    });
    let error = refusal(command("backup", http).arg(&file));
    assert!(error.contains("the backup was not written"), "{error}");
    assert_eq!(fs::read_to_string(&file).unwrap(), "previous");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    assert!(refusal(&mut command("backup -", http)).contains("incomplete"));
}

#[test]
fn a_cell_is_backed_up_and_restored_through_pipes() {
    let dir = Dir::new("cell-pipes");
    let cell = Cell::start(&dir);
    let run = |words| command(words, cell.http).current_dir(dir.path()).output().unwrap();
    wait_for("the cell takes writes", || run("kv put color green").status.success().then_some(()));
    let backup = run("cell backup -");
    assert_eq!(String::from_utf8_lossy(&backup.stderr), "1 key is in standard output\n");
    assert!(backup.status.success() && !dir.path().join("-").exists());
    assert!(run("kv delete color").status.success());

    let restore = |text: &[u8]| {
        let input = File::open(dir.file("input", str::from_utf8(text).unwrap())).unwrap();
        command("cell restore - --format json", cell.http).stdin(input).output().unwrap()
    };
    assert!(!restore(&backup.stdout[..backup.stdout.len() - 3]).status.success());
    let summary: serde_json::Value =
        serde_json::from_slice(&restore(&backup.stdout).stdout).unwrap();
    assert_eq!(
        (summary["keys"].as_u64(), run("kv get color").stdout),
        (Some(1), b"green".to_vec())
    );

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let error = refusal(command("cell backup -", cell.http).stdout(Stdio::from(writer)));
    assert!(error.contains("incomplete"), "{error}");
    let error = refusal(&mut command("backup -", cell.http));
    assert!(error.contains(&format!("`kv-demo cell backup FILE --http {}`", cell.http)), "{error}");
}
