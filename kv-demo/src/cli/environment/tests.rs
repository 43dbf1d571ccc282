//! Flags, variables and keys of files say the same.

use tempfile::TempDir;

use super::super::Command as Subcommand;
use super::*;

fn read_words(words: &[&str], variables: &[(&str, &str)]) -> Result<Subcommand, String> {
    let variable = |name: &str| {
        let found = variables.iter().find(|(known, _)| name == *known);
        found.map(|(_, value)| value.into())
    };
    let cli = read(words.iter().map(Into::into).collect(), variable);
    Ok(cli.map_err(|error| error.to_string())?.command)
}

/// Sets up a node that keeps its store in memory, unless it gets a directory.
fn setup(line: &str, variables: &[(&str, &str)]) -> Result<kv_node::node::NodeSetup, String> {
    let words: Vec<_> = line.split_whitespace().collect();
    let variables =
        [&[("KV_DEMO_IN_MEMORY", "true"), ("KV_DEMO_INSECURE", "gossip,http,loopback")], variables]
            .concat();
    let Subcommand::Node(args) = read_words(&words, &variables)? else { panic!("a node") };
    args.setup().map_err(|error| error.to_string())
}

/// Folder with a key file, removed at the end of its test.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        let folder = Self(TempDir::new().unwrap());
        folder.file("keys", "AAAAAAAAAAAAAAAAAAAAAA==\n");
        folder.file("other-keys", "BBBBBBBBBBBBBBBBBBBBBA==\n");
        folder
    }

    fn file(&self, name: &str, text: &str) -> String {
        std::fs::write(self.0.path().join(name), text).unwrap();
        self.0.path().join(name).display().to_string()
    }
}

/// Everything that a server would start with, as text.
fn outcome(words: &[&str], variables: &[(&str, &str)]) -> Result<String, String> {
    match read_words(words, variables)? {
        Subcommand::Node(args) => {
            let unopened = (args.access(), args.tls());
            #[cfg(feature = "lab")]
            let unopened = (unopened, args.trace.clone());
            Ok(format!("{:?} {unopened:?}", args.setup().map_err(|error| error.to_string())?))
        }
        Subcommand::Cell(args) => {
            let setup = args.setup().map_err(|error| error.to_string())?;
            Ok(format!("{setup:?} {:?} {:?}", args.access(), args.tls()))
        }
        _ => panic!("a server"),
    }
}

/// Values to try for a flag.
fn samples(flag: &Arg, folder: &Folder) -> Vec<String> {
    let choices = flag.get_possible_values();
    if !flag.get_action().takes_values() {
        vec!["true".to_owned()]
    } else if is_path(flag) {
        vec![folder.0.path().join("other-keys").display().to_string()]
    } else if choices.is_empty() {
        let usual =
            ["7", "127.0.0.7:77", "7s", "7mb", "a=b", "allkeys-lru", "word", "on", "c0ffee"];
        usual.map(str::to_owned).to_vec()
    } else {
        choices.iter().map(|choice| choice.get_name().to_owned()).collect()
    }
}

fn word(flag: &Arg, value: &str) -> String {
    let long = flag.get_long().unwrap();
    if flag.get_action().takes_values() { format!("--{long}={value}") } else { format!("--{long}") }
}

/// Adds the flags that clap asks for, until the command line is complete.
fn complete(server: &Command, words: &mut Vec<String>, folder: &Folder) {
    while let Err(error) = server.clone().try_get_matches_from(&words[1..]) {
        let is_missing = error.kind() == ErrorKind::MissingRequiredArgument;
        let missing = error.get(ContextKind::InvalidArg).filter(|_| is_missing);
        let Some(missing) = missing.map(ToString::to_string) else { return };
        let long = missing.trim_start_matches('-').split([' ', ',']).next().unwrap();
        let (flag, _) = settings(server).find(|(_, known)| *known == long).unwrap();
        let fits = |value: &&String| to_flag(server, flag, value.as_ref()).is_ok();
        words.push(word(flag, samples(flag, folder).iter().find(fits).unwrap()));
    }
}

/// Finds a value with which the flag changes the server, and checks that all sources change it alike.
fn check_flag(server: &Command, flag: &Arg, context: &str, folder: &Folder) -> bool {
    let long = flag.get_long().unwrap();
    let file = |defaults: &str, own: &str| {
        let bind = if own.starts_with("bind") { "" } else { "bind = '127.0.0.1:1'" };
        folder.file("a.toml", &format!("[defaults]\n{defaults}\n[nodes.a]\n{bind}\n{own}\n"))
    };
    samples(flag, folder).iter().any(|value| {
        let own = word(flag, value);
        let start = ["kv-demo", server.get_name(), &own, "--name=a", "--config", &file("", "")];
        let context = context.replace("DIR", &folder.0.path().display().to_string());
        let context = context.split(' ').filter(|it| it.split('=').next() != own.split('=').next());
        let mut words: Vec<_> = start.into_iter().chain(context).map(str::to_owned).collect();
        complete(server, &mut words, folder);
        let mut words: Vec<_> = words.iter().map(String::as_str).collect();
        let by_flag = outcome(&words, &[]);
        words.remove(2);
        if by_flag.is_err() || by_flag == outcome(&words, &[]) {
            return false;
        }
        assert_eq!(outcome(&words, &[(&variable_name(long), value)]), by_flag, "{own}");
        let line = format!("{} = '{value}'", long.replace('-', "_"));
        file("", &line);
        assert_eq!(outcome(&words, &[]), by_flag, "[nodes.a] {line}");
        // Each node has a `bind` of its own.
        if long != "bind" {
            file(&line, "");
            assert_eq!(outcome(&words, &[]), by_flag, "[defaults] {line}");
        }
        true
    })
}

#[test]
fn each_flag_of_a_server_is_also_a_variable_and_a_key() {
    let (all, folder) = (parser(None), Folder::new());
    // Flags without which others have no effect.
    let common = "--data-dir=DIR --label=blue --encrypt-key-file=DIR/keys --resp=127.0.0.1:2 --insecure=loopback";
    let node = |mode| format!("{common} --mode={mode} --election=votes --expect=3");
    let with_token = format!("{common} --http-token-file=DIR/keys");
    let without_dir = "--label=blue --insecure=gossip".to_owned();
    for (name, contexts) in [
        ("node", vec![node("matching"), node("classic"), with_token.clone(), without_dir]),
        ("cell", vec![common.to_owned(), with_token]),
    ] {
        let server = all.find_subcommand(name).unwrap();
        let flags: Vec<_> = settings(server).filter(|(_, it)| !SELECTORS.contains(it)).collect();
        assert!(flags.len() > 20);
        for (flag, long) in flags {
            let works = contexts.iter().any(|context| check_flag(server, flag, context, &folder));
            assert!(works, "no sample of {name} --{long} has an effect: add one, or a context");
        }
    }
}

#[test]
fn a_flag_wins_over_a_variable_and_that_over_the_node_and_the_defaults() {
    let folder = Folder::new();
    let text = "[defaults]\ndata-dir = 'all'\ncache = true\nresp = '127.0.0.1'\njoin = 'x, y'\ndns_ttl = 5\n\
                dns = '::1'\ntags = { a = 1 }\n[nodes.a]\nbind = '::1'\n\
                [nodes.b]\nbind = '::1'\ndata_dir = 'own'\njoin = 'z'\ntags = { b = 2 }\n";
    let path = folder.file("a.toml", text);
    let node = |flags: &[&str], variables: &[(&str, &str)]| {
        let variables = [variables, &[("KV_DEMO_CONFIG", &path)]].concat();
        let command = read_words(&[&["kv-demo", "node"], flags].concat(), &variables).unwrap();
        let Subcommand::Node(args) = command else { panic!("a node") };
        (args.unchecked_setup(), args.setup().unwrap())
    };
    let (storage, a) = node(&["--name=a"], &[]);
    assert_eq!(storage.data_dir, Some(folder.0.path().join("all")));
    assert_eq!((storage.cache.is_some(), storage.dns.unwrap().ttl), (true, 5));
    assert_eq!((a.seeds.len(), a.settings.tags[0].to_string()), (2, "a=1".to_owned()));
    let (storage, b) = node(&[], &[("KV_DEMO_NAME", "b"), ("KV_DEMO_CACHE", "Off")]);
    assert_eq!((storage.data_dir, storage.cache), (Some(folder.0.path().join("own")), None));
    assert_eq!((b.seeds.len(), b.settings.tags[0].to_string()), (1, "b=2".to_owned()));
    let variable = [("KV_DEMO_DATA_DIR", "/variable")];
    assert_eq!(node(&["--name=b"], &variable).0.data_dir, Some("/variable".into()));
    assert_eq!(node(&["--name=b", "--data-dir=/flag"], &variable).0.data_dir, Some("/flag".into()));
}

#[test]
fn the_file_in_the_docs_serves_nodes_and_servers() {
    let docs = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/how-to/configuration.md");
    let docs = std::fs::read_to_string(docs).unwrap();
    let blocks = docs.split("\n```toml\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let folder = Folder::new();
    folder.file("token", "0123456789abcdef0123456789abcdef\n");
    let path = folder.file("cluster.toml", &blocks.collect::<String>());
    for (command, name) in [("node", "node1"), ("node", "node2"), ("cell", "server1")] {
        outcome(&["kv-demo", command, "--config", &path, "--name", name], &[]).unwrap();
    }
}

#[test]
fn shared_keys_that_are_meant_for_the_servers_do_not_stop_a_node() {
    let folder = Folder::new();
    let keys = "insecure = ['gossip']\nexpect = 3\nmaxmemory = '2mb'\ndata_dir = 'a'\npacket_size_max = 1200\n";
    let path = folder.file("a.toml", &format!("[defaults]\n{keys}wan_bind = '::1'\ndns = '::1'"));
    let node = setup(&format!("kv-demo node --config {path}"), &[]).unwrap();
    assert_eq!((node.http.unwrap().port(), node.hints.len()), (30_500, 0));
    let voter = setup(&format!("kv-demo node --config {path} --election votes"), &[]).unwrap();
    assert_eq!(voter.election.unwrap().expected, 3);
    let Ok(Subcommand::Cell(cell)) = read_words(&["kv-demo", "cell", "--config", &path], &[])
    else {
        panic!("a server")
    };
    let cell = cell.setup().unwrap().unwrap();
    assert_eq!((cell.expect, cell.memory.max), (3, 2 << 20));
    assert_eq!(cell.settings.overrides.packet_size_max, Some(1_200));
    // In a table for nodes only, the same key is a mistake.
    let path = folder.file("a.toml", "[defaults.nodes]\nexpect = 3");
    let refused = setup(&format!("kv-demo node --config {path}"), &[]).unwrap_err();
    assert!(refused.contains("--election"), "{refused}");
}

#[test]
fn a_wrong_key_is_named_with_its_line_and_the_fix() {
    let folder = Folder::new();
    for (line, fix) in [
        ("fsync = 'often'", "`fsync` has `often`: use one of always, everysec, no"),
        ("cache = 'perhaps'", "`cache` has `…`: use one of on, off"),
        ("maxmemory = 7", "`maxmemory` has `7`: give a size"),
        ("resp = ['::1', '::2']", "`resp` takes one value"),
        ("resp = 2026-01-01", "`resp` takes a text"),
        ("datadir = 'a'", "did you mean `data_dir`?"),
    ] {
        let path = folder.file("a.toml", &format!("[nodes.a]\nbind = '::1'\n{line}\n"));
        let refused = setup(&format!("kv-demo node --name a --config {path}"), &[]).unwrap_err();
        assert!(refused.contains("a.toml:3: ") && refused.contains(fix), "{refused}");
    }
}

#[test]
fn all_commands_that_ask_a_server_take_its_address_from_a_variable() {
    for line in [
        "members",
        "leader",
        "watch",
        "rtt a",
        "top",
        "doctor",
        "join a",
        "forget a",
        "leave",
        "keys list",
        "services",
        "service add a",
        "service remove a",
        "run a -- b",
        "kv get a",
        "lock a -- b",
        "cell status",
        "cell backup a",
    ] {
        let ask = |flag: Option<&str>, addr: &str| {
            let mut words: Vec<_> = ["kv-demo"].into_iter().chain(line.split(' ')).collect();
            let end = words.iter().position(|word| *word == "--").unwrap_or(words.len());
            words.splice(end..end, flag);
            read_words(&words, &[(ADDR, addr)]).map(|command| format!("{command:?}"))
        };
        let by_flag = ask(Some("--http=b:7"), "").unwrap();
        assert_eq!(ask(None, "http://b:7/").as_ref(), Ok(&by_flag), "{line}");
        assert_eq!(ask(Some("--http=b:7"), "c:8"), Ok(by_flag), "{line}");
        let refused = ask(None, "192.168.1").unwrap_err();
        assert!(refused.contains("'KV_DEMO_ADDR in the environment'"), "{refused}");
    }
    let http = setup("kv-demo node", &[(ADDR, "127.0.0.1:7")]).unwrap().http;
    assert_eq!(http.unwrap().port(), 30_500);
}

#[test]
fn empty_variables_are_ignored_and_values_are_trimmed() {
    let all = parser(None);
    let names = settings(all.find_subcommand("node").unwrap()).map(|(_, it)| variable_name(it));
    let names: Vec<_> = names.collect();
    let names: Vec<_> = names.iter().map(|name| (name.as_str(), " ")).collect();
    let empty = setup("kv-demo node", &names).unwrap();
    assert_eq!(empty.bind.to_string(), "0.0.0.0:7946");
    let variables = [("KV_DEMO_BIND", " 127.0.0.1:1\n"), ("KV_DEMO_JOIN", "a, b:1,")];
    let found = setup("kv-demo node", &variables).unwrap();
    let quoted = [("KV_DEMO_NAME", "\"a b\" "), ("KV_DEMO_LABEL", "''")];
    let quoted = setup("kv-demo node", &quoted).unwrap();
    assert_eq!((quoted.name.as_deref(), quoted.settings.wire.label.len()), (Some("a b"), 0));
    assert_eq!((found.bind.to_string().as_str(), found.seeds.len()), ("127.0.0.1:1", 2));
}

#[test]
fn a_flag_overrides_its_variable_which_is_not_read() {
    let variables = [("KV_DEMO_BIND", "nonsense")];
    let found = setup("kv-demo node --bind 127.0.0.1:1", &variables).unwrap();
    assert_eq!(found.bind.to_string(), "127.0.0.1:1");
    assert!(setup("kv-demo node --", &[("KV_DEMO_NAME", "a")]).unwrap().name.is_some());
}

#[test]
fn flags_and_variables_can_need_each_other() {
    let dns = ("KV_DEMO_DNS", "127.0.0.1:1");
    for (line, variables) in [
        ("kv-demo node", &[dns, ("KV_DEMO_DNS_TTL", "10s")][..]),
        ("kv-demo node --dns-domain example.org", &[dns]),
        ("kv-demo node --dns 127.0.0.1:1", &[("KV_DEMO_DNS_FORWARD", "192.0.2.53")]),
        ("kv-demo node --cache", &[("KV_DEMO_RESP", "127.0.0.1:1")]),
    ] {
        setup(line, variables).unwrap();
    }
    let alone = setup("kv-demo node", &[("KV_DEMO_DNS_TTL", "10")]).map(|_| ()).unwrap_err();
    assert!(alone.contains("--dns <IP:PORT>"), "{alone}");
    let alone = setup("kv-demo node --cache", &[]).map(|_| ()).unwrap_err();
    assert!(alone.contains("--resp <IP:PORT>"), "{alone}");
}

#[test]
fn a_wrong_variable_is_named() {
    for (name, value) in [
        ("KV_DEMO_BIND", "192.168.1:1"),
        ("KV_DEMO_MODE", "epidemic"),
        ("KV_DEMO_JOIN", "a,:1"),
        ("KV_DEMO_COMPRESSION", "perhaps"),
        ("KV_DEMO_FSYNC", "often"),
        ("KV_DEMO_CACHE", "perhaps"),
    ] {
        let refused = setup("kv-demo node", &[(name, value)]).map(|_| ()).unwrap_err();
        assert!(refused.contains(&format!("'{name} in the environment'")), "{refused}");
    }
}

#[test]
fn choices_may_have_capitals() {
    let variables = [
        ("KV_DEMO_FSYNC", "Always"),
        ("KV_DEMO_DATA_DIR", "/a"),
        ("KV_DEMO_MODE", "Matching"),
        ("KV_DEMO_COMPRESSION", "ON"),
    ];
    let found = setup("kv-demo node --trace-format JSON --phase Random", &variables).unwrap();
    assert!(found.settings.wire.compression);
    let line = ["kv-demo", "experiment", "epidemic", "--format", "CSV"].map(Into::into).to_vec();
    assert!(read(line, |_| None).is_ok());
}

#[test]
fn fsync_needs_a_data_directory() {
    for (line, variables) in
        [("kv-demo node --fsync always", &[][..]), ("kv-demo node", &[("KV_DEMO_FSYNC", "no")])]
    {
        let refused = setup(line, variables).map(|_| ()).unwrap_err();
        assert!(refused.contains("name its folder with --data-dir"), "{refused}");
    }
}

#[test]
fn the_help_gives_the_rule_for_variables_once() {
    let line = ["kv-demo", "node", "--help"].map(Into::into).to_vec();
    let Err(ReadError::Usage(help)) = read(line, |_| None) else { panic!("help") };
    assert_eq!(help.kind(), ErrorKind::DisplayHelp);
    let help = help.to_string();
    assert!(help.contains("KV_DEMO_DATA_DIR") && !help.contains("[env: "), "{help}");
}

#[test]
fn the_servers_of_a_cell_are_listed_in_flags_a_variable_or_a_file() {
    let folder = Folder::new();
    let path = folder.file("a.toml", "[defaults]\ncell = ['a:1', 'https://b:2, c:3']");
    for command in [
        read_words(&["kv-demo", "node", "--cell", "a:1,https://b:2", "--cell", "c:3"], &[]),
        read_words(&["kv-demo", "node"], &[("KV_DEMO_CELL", "a:1, https://b:2, c:3,")]),
        read_words(&["kv-demo", "node", "--config", &path], &[]),
    ] {
        let Subcommand::Node(args) = command.unwrap() else { panic!("a node") };
        let setup = args.unchecked_setup();
        assert_eq!(setup.offer.cell, "a:1".parse().ok());
        assert_eq!(setup.more_cell_servers, ["b:2", "c:3"].map(|addr| addr.parse().unwrap()));
        assert!(setup.cell_requires_tls);
    }
    assert!(read_words(&["kv-demo", "node", "--cell", ""], &[]).is_err());
}

/// A path in the home directory, as a user writes it and as the program must read it. Nothing creates the file.
fn path_at_home() -> (&'static str, PathBuf) {
    ("~/no-file-of-kv-demo", std::env::home_dir().unwrap().join("no-file-of-kv-demo"))
}

/// Checks the path arguments of a command and of its subcommands, and returns their number.
fn check_path_arguments(command: &Command) -> usize {
    let (given, expected) = path_at_home();
    let is_named_as_path = |flag: &Arg| {
        let mut names = flag.get_value_names().into_iter().flatten();
        names.any(|name| name.split('|').any(|word| ["FILE", "DIR", "PATH"].contains(&word)))
    };
    let flags = command.get_arguments().filter(|flag| is_path(flag) || is_named_as_path(flag));
    let mut count = 0;
    for flag in flags {
        let alone = Arg::new("path").value_parser(flag.get_value_parser().clone());
        let found = match Command::new("").arg(alone).try_get_matches_from(["", given]) {
            Ok(parsed) => format!("{:?}", parsed.try_get_one::<PathBuf>("path")),
            // This parser reads the file at once, and names the path at which the file is missing.
            Err(error) => error.to_string(),
        };
        let name = format!("{} {}", command.get_name(), flag.get_id());
        assert!(found.contains(expected.to_str().unwrap()), "{name}: {found}");
        count += 1;
    }
    count + command.get_subcommands().map(check_path_arguments).sum::<usize>()
}

#[test]
#[cfg(unix)]
fn every_path_argument_of_every_command_expands_the_tilde() {
    assert!(check_path_arguments(&parser(None)) > 50);
}

#[test]
#[cfg(unix)]
fn every_path_of_a_server_expands_the_tilde_in_its_variable_and_in_its_key() {
    let ((given, expected), all) = (path_at_home(), parser(None));
    for server in SERVERS.map(|name| all.find_subcommand(name).unwrap()) {
        let nothing = server.clone().ignore_errors(true).get_matches_from([""]);
        for (flag, long) in settings(server).filter(|(flag, _)| is_path(flag)) {
            let place = Place { file: Some("/etc/cluster.toml".into()), line: None };
            let key = FileFlag { flag: long.to_owned(), values: vec![given.to_owned()], place };
            let variable = |name: &str| (name == variable_name(long)).then(|| given.into());
            for words in [
                missing_flags(server, &nothing, variable, &[]),
                missing_flags(server, &nothing, |_| None, &[key]),
            ] {
                let words = [OsString::new()].into_iter().chain(words.unwrap());
                let parsed = server.clone().ignore_errors(true).get_matches_from(words);
                assert_eq!(parsed.get_one(flag.get_id().as_str()), Some(&expected), "{long}");
            }
        }
    }
}
