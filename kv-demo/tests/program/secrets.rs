//! Secrets at the command line: private files, keys from pipes, and errors that repeat no secret.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::{Dir, Node, binary, misuse, refusal};

const SECRET: &str = "S3CRET";
const PEM: &str = "-----BEGIN PRIVATE KEY-----\nS3CRET\n-----END PRIVATE KEY-----";

/// Creates a file that everybody may read, as a shell does for `> FILE`.
fn public_file(path: &Path) -> File {
    let file = File::create(path).unwrap();
    file.set_permissions(Permissions::from_mode(0o644)).unwrap();
    file
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn a_file_that_receives_a_secret_becomes_private() {
    let dir = Dir::new("private");
    let [keys, token, entry] = ["keys", "token", "entry"].map(|name| dir.path().join(name));
    assert!(binary().arg("keygen").stdout(public_file(&keys)).status().unwrap().success());
    let mut create = binary();
    create.args(["token", "create", "shop", "--metrics"]);
    let mut access_file = public_file(&entry);
    std::io::Write::write_all(&mut access_file, b"# The tokens of the shop.\n").unwrap();
    create.stdout(access_file).stderr(public_file(&token));
    assert!(create.status().unwrap().success());
    // The entry has only the token's hash, and a server may be reading the access file as another user.
    assert_eq!([mode(&keys), mode(&token), mode(&entry)], [0o600, 0o600, 0o644]);
}

#[test]
fn no_usage_error_repeats_a_value_or_a_secret() {
    let cases: [(&[&str], &str); 11] = [
        (&["kv", "put", "tls", PEM], "write '--' before it"),
        (&["kv", "put", "password", "my", SECRET], "argument 5 is not shown"),
        (&["kv", "put", "password", "--S3CRET"], "argument 4 is not shown"),
        (&["keys", SECRET], "argument 2 is not shown"),
        (&["cell", "--expect", "1", SECRET], "is not shown"),
        (&["node", "--require-token", SECRET], "argument 3 is not shown"),
        (&["node", "--require-token=S3CRET"], "--require-token"),
        (&["node", "--join", "ada:S3CRET@db:1"], "`ada:…@db:1` is not a seed"),
        (&["node", &format!("--tag={PEM}")], "is not a tag"),
        (&["service", "add", "web", "--check", "ftp://h/?api_key=S3CRET"], "ftp://h/?…"),
        (
            &["import", "redis://127.0.0.1:0?password=S3CRET", "--to", "127.0.0.1:0"],
            "--password-file",
        ),
    ];
    for (words, advice) in cases {
        let text = misuse(binary().args(words));
        assert!(!text.contains(SECRET) && text.contains(advice), "{words:?}: {text}");
    }
    let text = misuse(binary().args(["node", "--check"]).env("KV_DEMO_REQUIRE_TOKEN", SECRET));
    assert!(!text.contains(SECRET) && text.contains("KV_DEMO_REQUIRE_TOKEN"), "{text}");
    let dir = Dir::new("switch");
    let file = dir.file("node.toml", "[defaults]\nrequire_token = 'S3CRET'\n");
    let text = refusal(binary().args(["node", "--check", "--config"]).arg(file));
    assert!(!text.contains(SECRET) && text.contains("require_token"), "{text}");
}

#[test]
fn a_usage_error_still_shows_a_mistyped_flag_or_setting() {
    assert!(misuse(binary().args(["node", "--bnid"])).contains("'--bnid'"));
    assert!(misuse(binary().arg("nod")).contains("'nod'"));
    let text = misuse(binary().args(["node", "--join", "a\nb", "--fsync", "b"]));
    assert!(text.contains("'b' for '--fsync"), "{text}");
}

/// Returns the reading end of a pipe that carries a file.
fn pipe_of(path: &Path) -> Stdio {
    let (reader, mut writer) = std::io::pipe().unwrap();
    std::io::copy(&mut File::open(path).unwrap(), &mut writer).unwrap();
    reader.into()
}

#[test]
fn keys_come_from_a_pipe_and_their_changes_go_to_the_data_directory() {
    let dir = Dir::new("piped-keys");
    let [old, new] = ["old", "new"].map(|name| {
        let key = binary().arg("keygen").output().unwrap().stdout;
        dir.file(name, &String::from_utf8(key).unwrap())
    });
    let start = || {
        let mut shell = Command::new("bash");
        let line = r#"exec "$0" node --bind 127.0.0.1:0 --http 127.0.0.1:0 --name ada --data-dir data \
            --encrypt-key-file <(cat "$1")"#;
        shell.args(["-c", line, env!("CARGO_BIN_EXE_kv-demo")]).arg(&old).current_dir(dir.path());
        Node::spawn(&dir, "ada", &mut shell)
    };
    let mut node = start();
    let mut install = binary();
    install.args(["keys", "install", "/dev/stdin", "--http", &node.http.to_string()]);
    let output = install.arg("--encrypt-key-file").arg(&old).stdin(pipe_of(&new)).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let saved = fs::read_to_string(dir.path().join("data/gossip.keys")).unwrap();
    for key in [&old, &new] {
        assert!(saved.contains(&fs::read_to_string(key).unwrap()));
    }
    node.kill();
    assert!(start().log().contains("has outdated keys"), "the saved keys outlive a restart");
}
