//! Operating running nodes: join, leave, keys; encrypted clusters and their rotation.

use std::io::{BufRead as _, BufReader, Write as _, read_to_string};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use kv_config::keys::{Fingerprint, KeyFile};
use kv_status::answers::ChangeKind;
use rumormill::Keyring;

use crate::common::dns::Dns;
use crate::common::{Cell, Dir, Node, binary, free_ports, lenient_http, refusal, wait_for};

/// Runs `kv-demo COMMAND --http ADDR`.
fn run_at(node: &Node, words: &[&str]) -> Output {
    binary().args(words).args(["--http", &node.http.to_string()]).output().unwrap()
}

/// Output of a command that must succeed.
#[track_caller]
fn output_at(node: &Node, words: &[&str]) -> String {
    let output = run_at(node, words);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{words:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// Error message of a command that must fail.
#[track_caller]
fn refused(node: &Node, words: &[&str]) -> String {
    refusal(binary().args(words).args(["--http", &node.http.to_string()]))
}

/// A file with a fresh key.
fn fresh_key(dir: &Dir, name: &str) -> PathBuf {
    let output = binary().arg("keygen").output().unwrap();
    dir.file(name, &String::from_utf8(output.stdout).unwrap())
}

fn ring(file: &Path) -> Keyring {
    KeyFile::open(file).unwrap().1
}

fn fingerprint(file: &Path) -> String {
    Fingerprint::of(ring(file).primary().unwrap()).to_string()
}

/// A node with a key file of its own, a copy of `keys`.
fn encrypted(dir: &Dir, name: &str, keys: &Path, arguments: &[&str]) -> (Node, PathBuf) {
    let file = dir.file(&format!("{name}.keys"), &std::fs::read_to_string(keys).unwrap());
    let with_keys = ["--encrypt-key-file", file.to_str().unwrap()];
    (Node::start(dir, name, &[&with_keys, arguments].concat()), file)
}

// ── Join and leave ──────────────────────────────────────────────────────────────────────────────

#[test]
fn a_running_node_joins_given_seeds_and_reports_each_outcome() {
    let (dir, dns) = (Dir::new("join"), Dns::start());
    let (a, b) = (Node::start(&dir, "a", &[]), Node::start(&dir, "b", &[]));
    dns.host("b.test", &["127.0.0.1".parse().unwrap()]);
    dns.service("_rumormill._udp.test", &[(b.gossip.port(), "b.test")]);
    let c = Node::start(&dir, "c", &["--dns-server", &dns.addr.to_string()]);
    let dead = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let said =
        output_at(&c, &["join", &a.join(), &dead.to_string(), "_rumormill._udp.test", "x.test"]);
    assert!(said.contains(&format!("{}: joined", a.gossip)), "{said}");
    assert!(said.contains(&format!("_rumormill._udp.test ({}): joined", b.gossip)), "{said}");
    assert!(said.contains(&format!("{dead}: ")) && said.contains("x.test: "), "{said}");
    assert!(said.contains("2 of 3 addresses joined"), "{said}");
    for node in [&a, &b, &c] {
        node.wait_live(3);
    }
    // A seed that did not answer is not retried.
    wait_for("no seed is waited for", || (c.members().seeds_waiting == 0).then_some(()));
}

#[test]
fn a_join_without_an_answer_fails_with_one_line() {
    let dir = Dir::new("join-nobody");
    let a = Node::start(&dir, "a", &[]);
    let dead = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let text = refused(&a, &["join", &dead.to_string()]);
    assert!(text.contains("joined no cluster"), "{text}");
    let text = refused(&a, &["join", &a.join()]);
    assert!(text.contains("joined no cluster"), "{text}");
    let output = run_at(&a, &["join", &a.http.to_string()]);
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(said.contains("HTTP answers there: give its gossip port"), "{said}");
}

#[test]
fn a_node_that_joins_itself_by_another_name_is_told_so() {
    let (dir, port) = (Dir::new("join-itself"), free_ports(1));
    let bind = format!("0.0.0.0:{port}");
    let node_args = ["node", "--http", "127.0.0.1:0", "--name", "a", "--bind", &bind];
    // A machine without a network has no address that the node could guess. This one differs from the names below.
    let advertise = format!("127.0.0.3:{port}");
    let node_args = [&node_args[..], &["--advertise", &advertise]].concat();
    let a = Node::start_with(&dir, "a", &node_args);
    for name in
        [format!("127.0.0.1:{port}"), format!("127.0.0.2:{port}"), format!("localhost:{port}")]
    {
        let output = run_at(&a, &["join", &name]);
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(said.contains("this is the node itself") && !output.status.success(), "{said}");
    }
}

#[test]
fn a_seed_that_is_tried_for_ever_survives_a_join_that_gives_up() {
    let dir = Dir::new("join-seed");
    let early = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let a = Node::start(&dir, "a", &["--join", &early.to_string()]);
    refused(&a, &["join", &early.to_string()]);
    assert_eq!(a.members().seeds_waiting, 1);
    refused(&a, &["join", "--timeout", "1ms", "192.0.2.1:1"]);
    assert_eq!(a.members().seeds_waiting, 1);
}

#[test]
fn a_node_that_is_told_to_leave_is_seen_as_left_and_its_process_ends_well() {
    let dir = Dir::new("leave-told");
    let a = Node::start(&dir, "a", &[]);
    let mut b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    b.wait_live(2);
    b.get("/add?key=k&val=v");
    let left = "b has left its cluster and ended; all others have what it wrote\n";
    assert_eq!(output_at(&b, &["leave"]), left);
    assert!(b.wait_end().success(), "{}", b.log());
    a.wait_change(ChangeKind::Left, "b");
    let text = refused(&b, &["leave"]);
    assert!(text.contains("--http"), "{text}");
}

#[test]
fn a_leave_that_gives_up_keys_has_an_exit_code_of_its_own() {
    let dir = Dir::new("leave-losses");
    let mut a = Node::start(&dir, "a", &[]);
    a.get("/add?key=k&val=v");
    let output = run_at(&a, &["leave"]);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let left = "a has left its cluster and ended; it was the last node and keeps nothing on a disk, so its keys are gone\n";
    assert_eq!(String::from_utf8(output.stdout).unwrap(), left);
    assert!(a.wait_end().success(), "{}", a.log());
}

#[test]
fn a_member_that_is_gone_for_good_can_be_forgotten() {
    let dir = Dir::new("forget");
    let a = Node::start(&dir, "a", &[]);
    let mut b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    for name in ["a", "b", "c"] {
        let text = refused(&a, &["forget", name]);
        assert!(text.contains("kv-demo members"), "{name} is not gone: {text}");
    }
    b.kill();
    a.wait_change(ChangeKind::Failed, "b");
    assert_eq!(output_at(&a, &["forget", "b"]), "b is forgotten\n");
    assert_eq!(a.state_of("b"), None);
    a.wait_change(ChangeKind::Reaped, "b");
}

#[test]
fn operator_endpoints_refuse_web_pages() {
    let dir = Dir::new("pages");
    let a = Node::start(&dir, "a", &[]);
    // GET changes nothing.
    assert_eq!(a.get("/leave").0, 405);
    assert_eq!(a.get("/join?seed=127.0.0.1:1").0, 405);
    assert_eq!(a.get("/keys").0, 403);
    let agent = lenient_http();
    let url = format!("http://{}/leave", a.http);
    // A cross-site form, a cross-site script, and a page after DNS rebinding.
    let form = agent.post(&url).send_empty().unwrap();
    assert_eq!(form.status(), 403);
    let script = agent.post(&url).header("kv-demo-operator", "1");
    let script = script.header("origin", "http://example.org").send_empty().unwrap();
    assert_eq!(script.status(), 403);
    let page = agent.post(&url).header("kv-demo-operator", "1");
    let mut page = page.header("host", "example.org").send_empty().unwrap();
    assert_eq!(page.status(), 403);
    assert!(page.body_mut().read_to_string().unwrap().contains("by its address"));
    assert_eq!(a.members().live, 1);
    // A cross-site image whose URL would store a value.
    let url = format!("http://{}/add?key=k&val=v", a.http);
    for (site, status) in [("cross-site", 403), ("same-site", 403), ("none", 200)] {
        let answer = agent.get(&url).header("sec-fetch-site", site).call().unwrap();
        assert_eq!(answer.status(), status, "{site}");
    }
}

/// Sends a request of HTTP/1.0 without `Host`, and returns the status of the response.
fn raw_status(addr: SocketAddr, line: &str, header: &str, body: &str) -> u16 {
    let mut socket = TcpStream::connect(addr).unwrap();
    let len = body.len();
    let text = format!(
        "{line} HTTP/1.0\r\nkv-demo-operator: 1\r\n{header}content-length: {len}\r\n\r\n{body}"
    );
    socket.write_all(text.as_bytes()).unwrap();
    read_to_string(socket).unwrap().split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn clients_of_a_proxy_use_the_stores_but_operate_nothing() {
    let dir = Dir::new("proxied");
    let cell = Cell::start(&dir);
    let node = Node::start(&dir, "n", &["--cell", &cell.http.to_string()]);
    for addr in [cell.http, node.http] {
        wait_for("the cell serves", || {
            (raw_status(addr, "PUT /v1/kv/k", "", "v") == 200).then_some(())
        });
        assert_eq!(raw_status(addr, "GET /v1/status/leader", "", ""), 200);
        assert_eq!(raw_status(addr, "GET /v1/redis/data", "", ""), 200);
        for proxy in [
            "x-forwarded-for: 192.0.2.7\r\n",
            "forwarded: for=192.0.2.7\r\n",
            "x-real-ip: 192.0.2.7\r\n",
        ] {
            assert_eq!(raw_status(addr, "PUT /v1/kv/k", proxy, "v"), 200);
            for line in [
                "GET /keys",
                "POST /keys/remove?key=abcdef",
                "DELETE /v1/operator/raft/peer?id=a",
                "GET /v1/redis/data",
            ] {
                assert_eq!(raw_status(addr, line, proxy, ""), 403, "{line} {proxy}");
            }
            for line in ["POST /leave", "POST /decommission", "POST /join", "POST /forget"] {
                assert_eq!(raw_status(node.http, line, proxy, ""), 403, "{line} {proxy}");
            }
        }
    }
}

// ── Keys ────────────────────────────────────────────────────────────────────────────────────────

#[test]
fn members_of_one_key_find_each_other_and_no_stranger_does() {
    let dir = Dir::new("key");
    let (ours, theirs) = (fresh_key(&dir, "ours"), fresh_key(&dir, "theirs"));
    let (a, _) = encrypted(&dir, "a", &ours, &["--label", "blue", "--compression", "on"]);
    let join = ["--join", &a.join()];
    let blue = [&["--label", "blue"], &join[..]].concat();
    let (b, _) = encrypted(&dir, "b", &ours, &blue);
    b.wait_live(2);
    assert_eq!(a.get("/add?key=color&val=green").0, 200);
    b.wait_value("color", Some("green"));
    let (wrong, _) = encrypted(&dir, "wrong", &theirs, &blue);
    let plain = Node::start(&dir, "plain", &blue);
    for stranger in [&wrong, &plain] {
        stranger.wait_change(ChangeKind::SeedFailed, &a.join());
        assert_eq!(stranger.members().live, 1);
        assert_eq!(stranger.get("/get?key=color").0, 503);
    }
    assert_eq!(a.members().members.len(), 2);
    let text = refused(&wrong, &["join", &a.join()]);
    assert!(text.contains("joined no cluster"), "{text}");
}

#[test]
fn keys_are_shown_by_fingerprints_only() {
    let dir = Dir::new("key-list");
    let key = fresh_key(&dir, "key");
    let (a, _) = encrypted(&dir, "a", &key, &[]);
    let said = output_at(&a, &["keys", "list"]);
    assert_eq!(said, format!("  {}  primary: encrypts and decrypts\n", fingerprint(&key)));
    let secret = std::fs::read_to_string(&key).unwrap();
    let new = fresh_key(&dir, "new");
    output_at(&a, &["keys", "install", new.to_str().unwrap()]);
    for text in [said, a.log()] {
        assert!(!text.contains(secret.trim()), "{text}");
    }
    assert!(a.log().contains(&fingerprint(&new)), "{}", a.log());
}

#[test]
fn a_local_client_changes_keys_only_with_proof_of_a_current_key() {
    let dir = Dir::new("key-proof");
    let (old, new) = (fresh_key(&dir, "old"), fresh_key(&dir, "new"));
    let [old_text, new_text] = [&old, &new].map(|file| std::fs::read_to_string(file).unwrap());
    let (node, node_file) = encrypted(&dir, "n", &old, &[]);
    let cell_file = dir.file("cell.keys", &old_text);
    let cell = Cell::start_with(&dir, &["--encrypt-key-file", cell_file.to_str().unwrap()]);
    wait_for("the server listens", || TcpStream::connect(cell.http).ok());
    for (addr, file) in [(node.http, node_file), (cell.http, cell_file)] {
        let keys = |line: &str| {
            let mut command = binary();
            command.arg("keys").args(line.split(' ')).args(["--http", &addr.to_string()]);
            command.current_dir(dir.path());
            command
        };
        assert_eq!(raw_status(addr, "POST /keys/install", "", &new_text), 403);
        let text = refusal(&mut keys("install new --encrypt-key-file new"));
        assert!(text.contains("--encrypt-key-file FILE with a current key"), "{text}");
        assert_eq!(ring(&file), ring(&old));
        assert!(keys("install new --encrypt-key-file old").output().unwrap().status.success());
        for step in ["use", "remove"] {
            let line = format!("POST /keys/{step}?key={}", fingerprint(&new));
            assert_eq!(raw_status(addr, &line, "", ""), 403, "{line}");
        }
        // Without the flag, the command reads the member's own file.
        for line in [format!("use {}", fingerprint(&new)), format!("remove {}", fingerprint(&old))]
        {
            assert!(keys(&line).output().unwrap().status.success(), "{line}");
        }
        refusal(&mut keys("install old --encrypt-key-file old"));
        assert_eq!(ring(&file), ring(&new));
    }
}

#[test]
fn a_keyring_of_serf_is_read_and_stays_one() {
    let dir = Dir::new("key-serf");
    let (old, new) = (fresh_key(&dir, "old"), fresh_key(&dir, "new"));
    let text = |file: &Path| std::fs::read_to_string(file).unwrap().trim().to_owned();
    let list = dir.file("local.keyring", &format!("[\"{}\"]", text(&old)));
    let (a, file) = encrypted(&dir, "a", &list, &[]);
    assert!(output_at(&a, &["keys", "list"]).contains(&fingerprint(&old)));
    output_at(&a, &["keys", "install", new.to_str().unwrap()]);
    let written = format!("[\n  \"{}\",\n  \"{}\"\n]", text(&old), text(&new));
    assert_eq!(text(&file), written);
    // The key itself in place of a file's name.
    let refused = refused(&a, &["keys", "install", &text(&new)]);
    assert!(!refused.contains(&text(&new)[..8]), "{refused}");
}

#[test]
fn invalid_key_operations_are_refused_with_the_fix() {
    let dir = Dir::new("key-refusals");
    let (key, new) = (fresh_key(&dir, "key"), fresh_key(&dir, "new"));
    let (a, file) = encrypted(&dir, "a", &key, &[]);
    let (key, unknown) = (fingerprint(&key), fingerprint(&new));
    for (words, hint) in [
        (&["keys", "remove", &key][..], "make another one primary"),
        (&["keys", "use", &unknown], "keys install"),
        (&["keys", "remove", &unknown], "keys install"),
        (&["keys", "use", "abc"], "fingerprint"),
        (&["keys", "install", "/nowhere/key"], "no such file"),
        (
            &["keys", "install", dir.file("bad", "\nsecret\n").to_str().unwrap()],
            "bad:2: not base64",
        ),
        (&["keys", "install", "-"], "standard input: no key"),
    ] {
        let text = refused(&a, words);
        assert!(text.contains(hint), "{words:?}: {text}");
    }
    // The file was changed by hand: it is not overwritten.
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{text}{}", std::fs::read_to_string(&new).unwrap())).unwrap();
    let third = fresh_key(&dir, "third");
    let text = refused(&a, &["keys", "install", third.to_str().unwrap()]);
    assert!(text.contains("restart the node"), "{text}");
    assert_eq!(ring(&file).keys().count(), 2);
    assert_eq!(output_at(&a, &["keys", "list"]).lines().count(), 1);

    let plain = Node::start(&dir, "plain", &[]);
    for words in [&["keys", "list"][..], &["keys", "install", new.to_str().unwrap()]] {
        let text = refused(&plain, words);
        assert!(text.contains("--encrypt-key-file"), "{text}");
    }
}

/// Install, use, remove, each everywhere before the next, while values are written all the time.
#[test]
fn a_cluster_changes_its_key_while_it_is_written_to() {
    let dir = Dir::new("rotation");
    let (old, new) = (fresh_key(&dir, "old"), fresh_key(&dir, "new"));
    let (a, a_file) = encrypted(&dir, "a", &old, &[]);
    let join = ["--join", &*a.join()];
    let (b, b_file) = encrypted(&dir, "b", &old, &join);
    let (c, c_file) = encrypted(&dir, "c", &old, &join);
    let nodes = [&a, &b, &c];
    for node in nodes {
        node.wait_live(3);
    }
    let (written, is_done) = (AtomicU32::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let number = written.load(Ordering::Relaxed);
                let node = nodes[number as usize % nodes.len()];
                assert_eq!(node.get(&format!("/add?key=k{number}&val=v{number}")).0, 200);
                written.store(number + 1, Ordering::Relaxed);
            }
        });
        let everywhere = |words: &[&str]| {
            for node in nodes {
                output_at(node, words);
                // Values are written between any two steps.
                let before = written.load(Ordering::Relaxed);
                wait_for("a write", || {
                    (written.load(Ordering::Relaxed) > before + 3).then_some(())
                });
            }
        };
        everywhere(&["keys", "install", new.to_str().unwrap()]);
        everywhere(&["keys", "use", &fingerprint(&new)]);
        everywhere(&["keys", "remove", &fingerprint(&old)]);
        is_done.store(true, Ordering::Relaxed);
    });
    for file in [&a_file, &b_file, &c_file] {
        assert_eq!(ring(file), ring(&new), "the files followed");
    }
    for node in nodes {
        for number in 0..written.load(Ordering::Relaxed) {
            node.wait_value(&format!("k{number}"), Some(&format!("v{number}")));
        }
        let changes = node.get("/events").1;
        assert!(changes.contains("\"what\":\"joined\""), "{changes}");
        for word in ["suspected", "failed", "resync"] {
            assert!(!changes.contains(&format!("\"what\":\"{word}\"")), "{changes}");
        }
    }
    let (late, _) = encrypted(&dir, "late", &old, &join);
    late.wait_change(ChangeKind::SeedFailed, &a.join());
    assert_eq!(late.members().live, 1, "the old key opens nothing");
}

#[test]
fn a_restarted_node_has_the_keys_that_it_had() {
    let dir = Dir::new("restart");
    let (old, new) = (fresh_key(&dir, "old"), fresh_key(&dir, "new"));
    let (a, _) = encrypted(&dir, "a", &old, &[]);
    let (mut b, file) = encrypted(&dir, "b", &old, &["--join", &a.join()]);
    b.wait_live(2);
    for node in [&a, &b] {
        output_at(node, &["keys", "install", new.to_str().unwrap()]);
    }
    output_at(&b, &["keys", "use", &fingerprint(&new)]);
    // Killed without warning: the new keys must already be on the disk.
    b.kill();
    let (again, _) = encrypted(&dir, "b2", &file, &["--join", &a.join()]);
    again.wait_live(2);
    let expected = output_at(&again, &["keys", "list"]);
    assert!(expected.starts_with(&format!("  {}  primary", fingerprint(&new))), "{expected}");
    assert_eq!(expected.lines().count(), 2);
}

/// Restarts the two members of a cluster one by one, once with each set of flags. The members understand each other
/// throughout, and in the end a node with the first flags is refused.
#[track_caller]
fn rolling_restart(dir: &Dir, steps: &[Vec<&str>]) {
    let first = &steps[0];
    let mut anchor = Node::start(dir, "a0", first);
    let joined = |name: &str, flags: &[&str], seed: &Node| {
        Node::start(dir, name, &[flags, &["--join", &seed.join()]].concat())
    };
    let mut other = joined("b0", first, &anchor);
    for (number, flags) in steps.iter().enumerate().skip(1) {
        anchor.wait_live(2);
        other.signal("TERM");
        other.wait_end();
        other = joined(&format!("b{number}"), flags, &anchor);
        other.wait_live(2);
        anchor.wait_live(2);
        anchor.signal("TERM");
        anchor.wait_end();
        anchor = joined(&format!("a{number}"), flags, &other);
        anchor.wait_live(2);
        other.wait_live(2);
    }
    let stranger = joined("stranger", first, &anchor);
    stranger.wait_change(ChangeKind::SeedFailed, &anchor.join());
    assert_eq!(stranger.members().live, 1);
}

/// The steps of `docs/how-to/encryption.md#encrypt-a-running-cluster`.
#[test]
fn a_plain_cluster_becomes_an_encrypted_one_without_a_pause() {
    let dir = Dir::new("migration");
    let key = fresh_key(&dir, "key");
    let key = key.to_str().unwrap();
    let step = |incoming, outgoing| {
        let verify = ["--verify-incoming", incoming, "--verify-outgoing", outgoing];
        [&["--encrypt-key-file", key], &verify[..]].concat()
    };
    rolling_restart(&dir, &[Vec::new(), step("off", "off"), step("off", "on"), step("on", "on")]);
}

/// The steps of `docs/how-to/encryption.md#name-a-running-cluster`, with keys: encryption depends on the label.
#[test]
fn a_running_cluster_gets_a_label_without_a_pause() {
    let dir = Dir::new("label");
    let key = fresh_key(&dir, "key");
    let keys = ["--encrypt-key-file", key.to_str().unwrap()];
    let step = |incoming, outgoing| {
        let label = ["--label", "blue", "--label-incoming", incoming, "--label-outgoing", outgoing];
        [&keys, &label[..]].concat()
    };
    rolling_restart(
        &dir,
        &[keys.to_vec(), step("off", "off"), step("off", "on"), step("on", "on")],
    );
}

#[test]
fn a_command_says_that_it_waits_for_a_node_that_hangs() {
    let hangs = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = hangs.local_addr().unwrap().to_string();
    let mut command = binary();
    command.args(["members", "--http", &addr]).stderr(Stdio::piped());
    let mut command = command.spawn().unwrap();
    let mut first = String::new();
    BufReader::new(command.stderr.take().unwrap()).read_line(&mut first).unwrap();
    command.kill().unwrap();
    command.wait().unwrap();
    assert!(first.contains(&addr) && first.contains("waiting for"), "{first}");
}
