//! One configuration file for all machines, the two prefixes of variables, and the two depths of help.

use std::process::Command;

use crate::common::{Dir, binary, refusal};

/// Runs a command that must succeed. Returns its standard output and its standard error.
#[track_caller]
fn outputs(command: &mut Command) -> [String; 2] {
    let output = command.output().unwrap();
    let texts = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(output.status.success(), "{command:?}: {texts:?}");
    texts
}

#[test]
fn the_short_help_fits_a_screen() {
    for line in ["-h", "node -h", "cell -h", "lock -h", "chat -h", "experiment -h"] {
        let [text, _] = outputs(binary().args(line.split(' ')));
        assert!(text.lines().count() <= 45, "{line}:\n{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{line}:\n{text}");
    }
}

#[test]
fn the_long_help_has_the_experiments_flags_last() {
    let [text, _] = outputs(binary().args(["node", "--help"]));
    let (before, last) = text.split_once("\nExperiments with gossip:\n").unwrap();
    assert!(before.contains("\nGossip encryption:\n      --encrypt-key-file"), "{before}");
    assert!(
        last.contains("--fanout") && last.lines().all(|it| it.is_empty() || it.starts_with(' '))
    );
}

#[test]
fn the_file_in_the_help_serves_a_node_and_a_server() {
    let dir = Dir::new("help-file");
    let [help, _] = outputs(binary().args(["node", "--help"]));
    let file = &help[help.find("  [defaults]").unwrap()..];
    // Without the extension, the content decides the format.
    let file = dir.file("cluster.conf", file.split_once("\n\n").unwrap().0);
    for secret in ["keys", "token"] {
        dir.file(secret, &outputs(binary().arg("keygen"))[0]);
    }
    for (command, port) in [("node", ":7946\""), ("cell", ":7947\"")] {
        let [text, _] =
            outputs(binary().args([command, "--name=a", "--check", "--config"]).arg(&file));
        let bind = text.lines().find(|line| line.starts_with("bind = ")).unwrap();
        assert!(bind.ends_with(port) && text.contains(&format!("{command}-data\"")), "{text}");
        assert!(text.contains("encrypt_key_file = "), "{text}");
    }
}

#[test]
fn a_file_in_yaml_is_refused_with_a_word_about_toml() {
    let dir = Dir::new("yaml");
    let file = dir.file("a.yaml", "defaults:\n  join: [a, b]\n");
    for command in ["node", "cell"] {
        let refused = refusal(binary().args([command, "--check", "--config"]).arg(&file));
        assert!(refused.contains("write it in TOML"), "{refused}");
    }
}

#[test]
#[cfg(unix)]
fn both_prefixes_of_variables_work_under_both_names() {
    let dir = Dir::new("prefixes");
    let link = dir.path().join("rumormill");
    std::os::unix::fs::symlink(binary().get_program(), &link).unwrap();
    for (program, own) in [(link.as_os_str(), "RUMORMILL_"), (binary().get_program(), "KV_DEMO_")] {
        let mut node = Command::new(program);
        node.args(["node", "--in-memory", "--insecure", "gossip", "--check"])
            .env("RUMORMILL_HTTP_TOKEN", "0123456789abcdef0123");
        node.envs([("KV_DEMO_LABEL", "loses"), ("RUMORMILL_LABEL", "wins")]);
        node.envs([("KV_DEMO_ZONE", "kept"), ("RUMORMILL_ZONE", ""), ("RUMORMILL_JION", "a")]);
        let [text, warnings] = outputs(&mut node);
        for expected in ["label = \"wins\"", "zone = \"kept\"", "token in RUMORMILL_HTTP_TOKEN"] {
            assert!(text.contains(expected), "{text}");
        }
        assert!(warnings.contains("RUMORMILL_LABEL overrides"), "{warnings}");
        assert!(warnings.contains("RUMORMILL_JION is unknown"), "{warnings}");
        let [help, _] = outputs(Command::new(program).args(["cell", "--help"]));
        assert!(
            help.contains(&format!("{own}DATA_DIR"))
                && help.contains(&format!("variable {own}RESP_PASSWORD"))
        );
        let wrong =
            Command::new(program).arg("members").env("RUMORMILL_ADDR", "192.168.1").output();
        let wrong = String::from_utf8(wrong.unwrap().stderr).unwrap();
        assert!(wrong.contains("RUMORMILL_ADDR in the environment"), "{wrong}");
    }
}
