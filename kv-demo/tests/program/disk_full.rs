//! A disk that is full, and one that is damaged.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use crate::common::{Dir, Node, binary, free_ports, refusal, wait_for};

/// Shell script for a separate mount namespace: mounts a disk of 12 MB in the test's folder, with a file of `$1` bytes.
/// The file is deleted when a file `go` appears beside the disk, within a minute.
const DISK: &str = "mount -t tmpfs -o size=12m disk \"$2/disk\" && head -c \"$1\" /dev/zero >\"$2/disk/other\" && \
    { (for _ in $(seq 600); do [ -e \"$2/go\" ] && break; sleep 0.1; done; rm \"$2/disk/other\") & } && \
    exec \"$0\" node --bind 127.0.0.1:0 --http 127.0.0.1:0 --name a --data-dir \"$2/disk/store\" --resp \"127.0.0.1:$3\"";

/// Command for a node on such a disk.
fn on_disk(dir: &Dir, taken: &str, resp: u16) -> Command {
    std::fs::create_dir_all(dir.path().join("disk")).unwrap();
    let mut command = Command::new("unshare");
    command.args(["-rm", "--pid", "--fork", "--kill-child", "sh", "-c", DISK]);
    command.arg(binary().get_program()).arg(taken).arg(dir.path()).arg(resp.to_string());
    command
}

fn assert_may_mount() {
    let mount = ["-rm", "mount", "-t", "tmpfs", "disk", "/mnt"];
    let may = Command::new("unshare").args(mount).status().is_ok_and(|status| status.success());
    assert!(may, "this needs unshare and mount, and the right to use them");
}

#[test]
#[ignore = "needs unshare and mount"]
fn a_full_disk_refuses_writes_is_named_and_serves_again_when_it_has_room() {
    assert_may_mount();
    let dir = Dir::new("full-disk");
    let resp = free_ports(1);
    let node = Node::spawn(&dir, "a", &mut on_disk(&dir, "9M", resp));
    let (status, why) = wait_for("the node is not ready", || {
        Some(node.get("/readyz")).filter(|(status, why)| *status != 200 && why.contains("disk"))
    });
    assert!(status == 503 && why.contains("is full") && why.contains("make room"), "{why}");
    let (status, why) = node.get("/add?key=k&val=v");
    assert!(status == 507 && why.contains("make room"), "{status} {why}");
    let mut client = TcpStream::connect(("127.0.0.1", resp)).unwrap();
    client.write_all(b"SET k v\r\nQUIT\r\n").unwrap();
    let mut answers = String::new();
    client.read_to_string(&mut answers).unwrap();
    assert!(answers.starts_with("-MISCONF ") && answers.contains("make room"), "{answers}");
    let doctor = binary().args(["doctor", "--http", &node.http.to_string()]).output().unwrap();
    let found = String::from_utf8(doctor.stdout).unwrap();
    assert!(found.contains("disk with the store is full"), "{found}");
    dir.file("go", "");
    wait_for("writes are taken again", || (node.get("/add?key=k&val=v").0 == 200).then_some(()));
    assert_eq!(node.get("/readyz").0, 200);
}

#[test]
#[ignore = "needs unshare and mount"]
fn a_start_on_a_full_disk_asks_for_room_and_calls_nothing_damaged() {
    assert_may_mount();
    let dir = Dir::new("start-full-disk");
    let said = refusal(on_disk(&dir, "12M", free_ports(1)).env("RUST_LOG", "off"));
    assert!(said.contains("make room") && !said.contains("damaged"), "{said}");
}
