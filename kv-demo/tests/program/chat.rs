//! Processes that chat, over a link that loses a third of what they say and takes its time with the rest.

use std::fs::File;
use std::io::Write as _;
use std::process::{Child, ChildStdin, ExitStatus, Stdio};

use crate::common::{Dir, binary, free_ports, misuse, signal_process, wait_for};

/// A link as bad as in the example that the chat stands beside: datagrams take 0.3 s on average, and 30 % are lost.
const ROUGH: [&str; 4] = ["--delay", "300ms", "--drop", "30%"];

/// A server of a cell; it is killed at the end of its test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A member; it is killed at the end of its test.
struct Member<'a> {
    name: &'a str,
    dir: &'a Dir,
    process: Child,
    input: Option<ChildStdin>,
}

impl<'a> Member<'a> {
    fn start(dir: &'a Dir, name: &'a str, arguments: &[&str]) -> Self {
        let file = |kind: &str| File::create(dir.path().join(format!("{name}.{kind}"))).unwrap();
        let mut command = binary();
        command.args(["chat", "--group", "test", "--name", name]).args(arguments);
        let command = command.stdin(Stdio::piped()).stdout(file("out")).stderr(file("err"));
        let mut process = command.spawn().unwrap();
        let input = process.stdin.take();
        Self { name, dir, process, input }
    }

    fn read(&self, kind: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("{}.{kind}", self.name))).unwrap()
    }

    /// Where the others join, as it tells them.
    fn addr(&self) -> String {
        wait_for("the member says where it is", || {
            let said = self.read("err");
            let (_, addr) = said.split_once("--join ")?;
            addr.split_once('\n').map(|(addr, _)| addr.to_owned())
        })
    }

    fn say(&mut self, line: &str) {
        writeln!(self.input.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Its input is over.
    fn hush(&mut self) {
        self.input = None;
    }

    fn lines(&self) -> Vec<String> {
        self.read("out").lines().map(str::to_owned).collect()
    }

    #[track_caller]
    fn wait_lines(&self, count: usize) -> Vec<String> {
        wait_for("so many lines have come", || {
            Some(self.lines()).filter(|lines| lines.len() >= count)
        })
    }

    #[track_caller]
    fn wait_line(&self, line: &str) {
        wait_for(line, || self.lines().iter().any(|one| one == line).then_some(()));
    }

    #[track_caller]
    fn wait_told(&self, words: &str) {
        wait_for(words, || self.read("err").contains(words).then_some(()));
    }

    #[track_caller]
    fn wait_end(&mut self) -> ExitStatus {
        wait_for("the member ends", || self.process.try_wait().unwrap())
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Three members that join through the first one.
fn three<'a>(dir: &'a Dir, arguments: &[&str]) -> [Member<'a>; 3] {
    let ann = Member::start(dir, "ann", arguments);
    let addr = ann.addr();
    let join = ["--join", &addr];
    let [bob, eve] =
        ["bob", "eve"].map(|name| Member::start(dir, name, &[&join, arguments].concat()));
    [ann, bob, eve]
}

fn place(lines: &[String], line: &str) -> usize {
    lines.iter().position(|one| one == line).unwrap()
}

/// All talk at once, and each answers what it hears from the one before: what every member printed in the end.
fn talk(order: &str) -> [Vec<String>; 3] {
    let dir = Dir::new("chat");
    let mut members = three(&dir, &[&["--order", order, "--expect", "3"], &ROUGH[..]].concat());
    for member in &mut members {
        let name = member.name;
        (1..=5).for_each(|number| member.say(&format!("{name} {number}")));
    }
    members[1].wait_line("ann: ann 5");
    members[1].say("answer");
    members[2].wait_line("bob: answer");
    members[2].say("answer to that");
    members.iter().for_each(|member| drop(member.wait_lines(17)));
    members.iter_mut().for_each(Member::hush);
    members
        .iter_mut()
        .for_each(|member| assert!(member.wait_end().success(), "{}", member.read("err")));
    members.each_ref().map(Member::lines)
}

/// What must hold in both orders.
fn assert_causal(lines: &[String]) {
    for name in ["ann", "bob", "eve"] {
        let own = lines.iter().filter(|line| line.starts_with(&format!("{name}: {name} ")));
        let said: Vec<String> = (1..=5).map(|number| format!("{name}: {name} {number}")).collect();
        assert_eq!(own.cloned().collect::<Vec<_>>(), said, "in the order in which they were typed");
    }
    assert_eq!(lines.len(), 17, "each line once: {lines:?}");
    let [asked, answer, last] =
        ["ann: ann 5", "bob: answer", "eve: answer to that"].map(|line| place(lines, line));
    assert!(asked < answer && answer < last, "{lines:?}");
}

#[test]
fn on_a_bad_way_every_line_comes_to_everybody_and_no_answer_before_its_question() {
    talk("causal").iter().for_each(|lines| assert_causal(lines));
}

#[test]
fn on_a_bad_way_a_total_order_is_the_same_for_everybody() {
    let [ann, bob, eve] = talk("total");
    assert_causal(&ann);
    assert_eq!(ann, bob);
    assert_eq!(ann, eve);
}

#[test]
fn pipes_end_when_everybody_has_every_line() {
    let dir = Dir::new("chat-pipes");
    let mut members = three(&dir, &["--order", "total", "--stay"]);
    for member in &mut members {
        let name = member.name;
        (0..200).for_each(|number| member.say(&format!("{name} {number}")));
        member.hush();
    }
    for member in &mut members {
        assert!(member.wait_end().success(), "{}", member.read("err"));
    }
    let [ann, bob, eve] = members.each_ref().map(Member::lines);
    assert_eq!(ann.len(), 600);
    assert!(ann == bob && ann == eve);
}

#[test]
fn a_pipe_fails_if_a_member_is_lost_before_its_input_has_ended() {
    let dir = Dir::new("chat-lost");
    let [mut ann, mut bob, mut eve] =
        three(&dir, &["--order", "total", "--stay", "--timeout", "5"]);
    // The short timeout also applies to a line that waits for members.
    for member in [&ann, &bob, &eve] {
        wait_for("all have met", || {
            (member.read("err").matches("has joined").count() >= 2).then_some(())
        });
    }
    eve.say("the first of many");
    ann.wait_lines(1);
    bob.wait_lines(1);
    drop(eve);
    for member in [&mut ann, &mut bob] {
        member.wait_told("eve is gone");
        member.hush();
    }
    for member in [&mut ann, &mut bob] {
        assert!(!member.wait_end().success());
        member.wait_told("have not received all lines");
    }
}

#[test]
fn a_total_order_goes_on_after_most_members_have_left() {
    let dir = Dir::new("chat-shrinks");
    let [mut ann, bob, eve] = three(&dir, &["--order", "total"]);
    ann.say("before");
    for mut member in [bob, eve] {
        member.wait_line("ann: before");
        member.hush();
        assert!(member.wait_end().success());
    }
    ann.say("alone");
    ann.wait_line("ann: alone");
}

#[test]
fn a_total_order_names_the_seed_that_keeps_it_from_beginning() {
    let dir = Dir::new("chat-silent-seed");
    let seed = format!("127.0.0.1:{}", free_ports(1));
    let mut ann =
        Member::start(&dir, "ann", &["--order", "total", "--expect", "1", "--join", &seed]);
    ann.say("early");
    ann.wait_told(&format!("the seed {seed} has never answered"));
    assert!(ann.lines().is_empty());
    let _bob = Member::start(
        &dir,
        "bob",
        &["--order", "total", "--expect", "1", "--bind", &seed, "--join", &ann.addr()],
    );
    ann.wait_line("ann: early");
}

#[test]
fn who_comes_late_gets_the_last_lines_once() {
    let dir = Dir::new("chat-late");
    let mut ann = Member::start(&dir, "ann", &[]);
    let addr = ann.addr();
    let mut bob = Member::start(&dir, "bob", &["--join", &addr]);
    (1..=3).for_each(|number| ann.say(&number.to_string()));
    bob.wait_lines(3);
    bob.hush();
    assert!(bob.wait_end().success());
    ann.wait_told("bob is gone");
    let eve = Member::start(&dir, "eve", &["--join", &addr]);
    eve.wait_lines(3);
    ann.say("4");
    eve.wait_line("ann: 4");
    assert_eq!(eve.lines(), ["ann: 1", "ann: 2", "ann: 3", "ann: 4"]);
    assert_eq!(ann.wait_lines(4), eve.lines());
}

#[test]
fn text_stays_text_and_names_too() {
    let dir = Dir::new("chat-text");
    let mut ann = Member::start(&dir, "ann", &["--expect", "1"]);
    ann.say("\u{1b}[2Jgrün\t");
    assert_eq!(ann.wait_lines(1), [r"ann: \u{1b}[2Jgrün\t"]);
    signal_process(ann.process.id(), "TERM");
    assert!(ann.wait_end().success());
}

#[test]
fn members_with_another_order_are_told_so() {
    let dir = Dir::new("chat-order");
    let ann = Member::start(&dir, "ann", &["--order", "fifo"]);
    let bob = Member::start(&dir, "bob", &["--order", "causal", "--join", &ann.addr()]);
    ann.wait_told("bob is in this group with --order causal and not fifo");
    bob.wait_told("ann is in this group with --order fifo and not causal");
}

#[test]
#[cfg(unix)]
fn lines_wait_while_most_members_are_away() {
    let dir = Dir::new("chat-majority");
    let mut members = three(&dir, &["--order", "total"]);
    members[0].say("before");
    members.iter().for_each(|member| member.wait_line("ann: before"));
    members[1..].iter().for_each(|member| signal_process(member.process.id(), "STOP"));
    members[0].wait_told("no majority of the members is reachable");
    members[0].say("meanwhile");
    members[1..].iter().for_each(|member| signal_process(member.process.id(), "CONT"));
    members.iter().for_each(|member| member.wait_line("ann: meanwhile"));
    members[0].wait_told("a majority of the members is reachable again");
}

/// The order of all outlives the server that led, and those who chat.
#[test]
#[cfg(unix)]
fn a_cell_keeps_the_order_though_its_leader_dies() {
    let dir = Dir::new("chat-cell");
    let ports = free_ports(6);
    let addr = |server: u16| format!("127.0.0.1:{}", ports + 3 + server);
    let addrs = [0, 1, 2].map(addr).join(",");
    let mut servers = [0_u16, 1, 2].map(|server| {
        let mut command = binary();
        command.args([
            "cell",
            "--expect",
            "3",
            "--name",
            &format!("s{server}"),
            "--http",
            &addr(server),
        ]);
        command.args(["--bind", &format!("127.0.0.1:{}", ports + server)]);
        command.args(["--join", &format!("127.0.0.1:{ports}")]);
        command.arg("--data-dir").arg(dir.path().join(format!("s{server}")));
        Server(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    });
    let cell = ["--cell", &addrs];
    let mut members = ["ann", "bob"].map(|name| Member::start(&dir, name, &cell));
    for (number, member) in members.iter_mut().enumerate() {
        (0..20).for_each(|line| member.say(&format!("{number} {line}")));
    }
    members.iter().for_each(|member| member.wait_line("bob: 1 19"));
    let leader = wait_for("somebody leads", || {
        let status = binary().args(["cell", "status", "--http", &addrs]).output().unwrap();
        let status = String::from_utf8(status.stdout).unwrap();
        let line = status.lines().find(|line| line.contains("leads"))?.to_owned();
        (0..3).find(|server| line.contains(&format!("s{server}")))
    });
    servers[leader].0.kill().unwrap();
    members[0].say("the leader is dead");
    members.iter().for_each(|member| member.wait_line("ann: the leader is dead"));
    members.iter_mut().for_each(Member::hush);
    members.iter_mut().for_each(|member| assert!(member.wait_end().success()));
    let [ann, bob] = members.each_ref().map(Member::lines);
    assert_eq!((ann.len(), &ann), (41, &bob));
    let mut late = Member::start(&dir, "cid", &cell);
    late.wait_line("ann: the leader is dead");
    assert_eq!(late.lines(), ann);
    late.hush();
    assert!(late.wait_end().success());
}

#[test]
fn a_pipe_that_nobody_hears_is_an_error() {
    let dir = Dir::new("chat-alone");
    let mut ann = Member::start(&dir, "ann", &["--timeout", "300ms"]);
    ann.say("is anybody there?");
    assert!(!ann.wait_end().success());
    ann.wait_told("kv-demo: 1 of 2 members joined");
    assert!(ann.lines().is_empty());
}

#[test]
fn wrong_flags_are_refused_with_the_fix() {
    let chat = |flags: &str| misuse(binary().arg("chat").args(flags.split(' ')));
    assert!(chat("--group a --order sorted").contains("total-stamps"));
    assert!(chat("--group a --drop 100%").contains("less than 100%"));
    assert!(chat("--group a --drop 30").contains("5%"));
    assert!(chat(&format!("--group {}", "a".repeat(65))).contains("64 bytes"));
}
