//! Tags of members, and handlers that run on changes.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use kv_status::answers::ChangeKind;

use crate::common::{Dir, Node, binary, misuse, refusal, signal_process, wait_for};

/// Output of `kv-demo members` for a node.
fn shown(node: &Node, flags: &[&str]) -> String {
    let out = binary().args(["members", "--http", &node.http.to_string()]).args(flags).output();
    String::from_utf8(out.unwrap().stdout).unwrap()
}

#[test]
fn members_are_filtered_by_their_tags() {
    let dir = Dir::new("tags");
    let a = Node::start(&dir, "a", &["--tag", "role=web, port=80", "--tag", "odd=\u{1b}[31m"]);
    let node_args = ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--join", &a.join()];
    let environment = [("KV_DEMO_TAG", "role=db"), ("KV_DEMO_NAME", "b")];
    let b = Node::start_in(&dir, "b", &environment, &[&["node"], &node_args[..]].concat());
    let text = "[nodes.c]\nbind = \"127.0.0.1:0\"\nhttp = \"127.0.0.1:0\"\n\
                tags = { role = \"web\", port = 81 }\n";
    let file = dir.file("c.toml", text);
    let from_file =
        ["node", "--config", file.to_str().unwrap(), "--name", "c", "--join", &a.join()];
    let c = Node::start_with(&dir, "c", &from_file);
    for node in [&a, &b, &c] {
        node.wait_live(3);
        let members = node.members().members;
        let told =
            |tag: &str| members.iter().map(|it| it.tags.get(tag).cloned()).collect::<Vec<_>>();
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(told("role"), [some("web"), some("db"), some("web")]);
        assert_eq!(told("port"), [some("80"), None, some("81")]);
    }
    let table = shown(&b, &["--tag", "role=web"]);
    assert!(table.contains(r"odd=\u{1b}[31m,port=80,role=web"), "{table}");
    assert!(table.contains("\nc ") && !table.contains("\nb "), "{table}");
    let one = shown(&b, &["--tag", "role=web,port=81", "--format", "json"]);
    assert!(one.contains("\"name\": \"c\"") && !one.contains("\"name\": \"a\""), "{one}");
}

#[test]
fn tags_that_cannot_be_gossiped_are_refused() {
    let text = misuse(binary().args(["node", "--tag", "web"]));
    assert!(text.contains("`web` is not a tag: write it as name=value"), "{text}");
    let long = format!("a={}", "b".repeat(600));
    for check in [&["--check"][..], &[]] {
        let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--tag"];
        let refused = |tag: &str| refusal(binary().args(node_args).arg(tag).args(check));
        let text = refused("rm=1");
        assert!(text.starts_with("--tag: ") && text.contains("choose another name"), "{text}");
        assert!(refused(&long).contains("512"));
    }
}

#[test]
fn only_tags_that_displace_the_advert_cause_a_warning() {
    let dir = Dir::new("long-tags");
    let warns = |(name, len, mode)| {
        let tag = format!("a={}", "b".repeat(len));
        let mut node = Node::start(&dir, name, &["--tag", &tag, "--mode", mode]);
        // Another thread writes the log, so the log is only complete when the node has ended.
        wait_for("the node is ready", || (node.get("/readyz").0 == 200).then_some(()));
        node.signal("TERM");
        node.wait_end();
        node.log().contains("shorten --tag")
    };
    let nodes = [("a", 400, "matching"), ("b", 400, "classic"), ("c", 490, "matching")];
    assert_eq!(nodes.map(warns), [false, false, true]);
}

/// `kv-demo watch --exec`, with the output of the watch and of its handlers.
struct Watcher {
    process: Child,
    out: PathBuf,
    errors: PathBuf,
}

impl Watcher {
    fn start(dir: &Dir, node: &Node, command: &str, flags: &[&str]) -> Self {
        let (out, errors) = (dir.path().join("watch.out"), dir.path().join("watch.err"));
        let process = binary()
            .args(["watch", "--http", &node.http.to_string(), "--exec", command])
            .args(flags)
            .stdin(Stdio::null())
            .stdout(File::create(&out).unwrap())
            .stderr(File::create(&errors).unwrap())
            .spawn();
        Self { process: process.unwrap(), out, errors }
    }

    #[track_caller]
    fn wait_out(&self, words: &str) {
        wait_in(&self.out, words);
    }

    #[track_caller]
    fn wait_error(&self, words: &str) {
        wait_in(&self.errors, words);
    }

    #[track_caller]
    fn wait_end(&mut self) -> Option<i32> {
        wait_for("the watch ends", || self.process.try_wait().unwrap()).code()
    }
}

#[track_caller]
fn wait_in(file: &PathBuf, words: &str) {
    let look = || std::fs::read_to_string(file).unwrap();
    let found =
        std::panic::catch_unwind(|| wait_for(words, || look().contains(words).then_some(())));
    assert!(found.is_ok(), "{words:?} is not in {:?}", look());
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A handler in the style of Serf's.
const HANDLER: &str = r#"while IFS="$(printf '\t')" read -r name addr role tags; do
    echo "$SERF_EVENT at $SERF_SELF_NAME ($SERF_SELF_ROLE, $SERF_TAG_RACK_NO): $name $addr $role $tags;"
done"#;

#[test]
fn a_handler_for_serf_runs_for_joins_and_leaves() {
    let dir = Dir::new("watch");
    let mut a = Node::start(&dir, "a", &["--tag", "role=lb,rack-no=7"]);
    let b = Node::start(&dir, "b", &["--tag", "role=web", "--join", &a.join()]);
    a.wait_live(2);
    let mut watcher = Watcher::start(&dir, &a, HANDLER, &["--tag", "role=web"]);
    watcher.wait_out("member-join at a (lb, 7): b 127.0.0.1 web role=web;");
    let mut c = Node::start(&dir, "c", &["--tag", "role=web,port=80", "--join", &a.join()]);
    watcher.wait_out("member-join at a (lb, 7): c 127.0.0.1 web port=80,role=web;");
    let _d = Node::start(&dir, "d", &["--tag", "role=db", "--join", &a.join()]);
    a.wait_live(4);
    c.kill();
    watcher.wait_out("member-failed at a (lb, 7): c 127.0.0.1 web port=80,role=web;");
    b.signal("TERM");
    watcher.wait_out("member-leave at a (lb, 7): b 127.0.0.1 web role=web;");
    assert!(
        binary().args(["forget", "c", "--http", &a.http.to_string()]).status().unwrap().success()
    );
    watcher.wait_out("member-reap at a (lb, 7): c 127.0.0.1 web port=80,role=web;");
    let out = std::fs::read_to_string(&watcher.out).unwrap();
    assert!(!out.contains("d 127.0.0.1"), "{out}");
    a.kill();
    assert_eq!(watcher.wait_end(), Some(69));
    watcher.wait_error("no node answers");
}

#[test]
fn a_handler_that_fails_or_hangs_is_reported_and_the_next_event_still_runs() {
    let dir = Dir::new("watch-hangs");
    let a = Node::start(&dir, "a", &[]);
    let command = "read -r name rest; echo \"told of $name;\"
        case $name in a) exit 3;; b) sleep 600 & wait; echo survived;; esac";
    let watcher = Watcher::start(&dir, &a, command, &["--timeout", "1s"]);
    watcher.wait_error("the command missed member-join of a: it failed (exit status: 3)");
    let _b = Node::start(&dir, "b", &["--join", &a.join()]);
    watcher.wait_error("the command missed member-join of b: it was killed after 1 s");
    let _c = Node::start(&dir, "c", &["--join", &a.join()]);
    watcher.wait_out("told of c;");
    let out = std::fs::read_to_string(&watcher.out).unwrap();
    assert!(!out.contains("survived"), "{out}");
}

#[test]
fn changes_missed_during_a_slow_handler_are_caught_up() {
    let dir = Dir::new("watch-late");
    let a = Node::start(&dir, "a", &[]);
    let gate = dir.path().join("gate");
    let command = format!(
        "while read -r name rest; do echo \"$SERF_EVENT $name;\"; done; until [ -e {} ]; do sleep 0.1; done",
        gate.display()
    );
    let watcher = Watcher::start(&dir, &a, &command, &[]);
    watcher.wait_out("member-join a;");
    // More changes than the node keeps: each unreachable seed is one.
    let dead = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let nobody: Vec<String> = (2..66).map(|host| format!("127.0.0.{host}:{dead}")).collect();
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    wait_for("the node has forgotten when b joined", || {
        let _ = binary().args(["join", "--http", &a.http.to_string()]).args(&nobody).output();
        let changes: Vec<kv_status::answers::Change> =
            serde_json::from_str(&a.get("/events").1).unwrap();
        (!changes.iter().any(|it| it.what == ChangeKind::Joined && it.member == "b")).then_some(())
    });
    std::fs::write(&gate, "").unwrap();
    watcher.wait_error("changes were dropped: reading the list of members again");
    watcher.wait_out("member-join b;");
    drop(b);
}

#[test]
#[cfg(unix)]
fn an_interrupted_watch_lets_its_handler_end() {
    let dir = Dir::new("watch-interrupted");
    let a = Node::start(&dir, "a", &[]);
    let gate = dir.path().join("gate");
    let command =
        format!("echo begun; until [ -e {} ]; do sleep 0.05; done; echo done", gate.display());
    let mut watcher = Watcher::start(&dir, &a, &command, &[]);
    watcher.wait_out("begun");
    signal_process(watcher.process.id(), "INT");
    std::fs::write(&gate, "").unwrap();
    // Only a death by the signal stops a script that has called the watch.
    let status = wait_for("the watch ends", || watcher.process.try_wait().unwrap());
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(2));
    watcher.wait_out("done");
}

#[test]
fn a_tag_may_contain_an_escaped_comma() {
    let dir = Dir::new("comma");
    let node = Node::start(&dir, "ada", &["--tag", r"zones=a\,b,role=web"]);
    assert!(shown(&node, &["--tag", r"zones=a\,b"]).contains("ada"));
    let add = |tags: &str| {
        let words = ["service", "add", "shop", "--tag", tags, "--http", &node.http.to_string()];
        let output = binary().args(words).output().unwrap();
        let found: serde_json::Value =
            serde_json::from_str(&node.get("/services?name=shop").1).unwrap();
        (found[0]["tags"].to_string(), String::from_utf8(output.stderr).unwrap().contains("comma"))
    };
    assert_eq!(add(r"chain=login\,zip,v=2"), (r#"["chain=login,zip","v=2"]"#.to_owned(), false));
    assert_eq!(add("chain=login,zip"), (r#"["chain=login","zip"]"#.to_owned(), true));
}
