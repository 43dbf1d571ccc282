//! Creating tokens, reloading the access file, and the formats of the logs.

use std::fs;

use serde_json::Value;

use super::{AccessFiles, request};
use crate::common::{Dir, Node, binary, misuse, refusal, wait_for};

#[test]
fn a_created_token_works_once_its_entry_is_appended() {
    let dir = Dir::new("token-create");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "a", &files.flags());
    let saved = dir.path().join("team.token");
    let mut create = binary();
    create.args(["token", "create", "team", "--write-keys", "team/", "--token-file"]).arg(&saved);
    let entry = String::from_utf8(create.output().unwrap().stdout).unwrap();
    let token = fs::read_to_string(&saved).unwrap();
    assert!(token.len() > 64 && !entry.contains(token.trim()), "{entry}");
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&saved.metadata().unwrap()) & 0o077, 0);
    assert!(refusal(&mut create).contains("name a new file"));

    fs::write(&files.file, fs::read_to_string(&files.file).unwrap() + &entry).unwrap();
    let put = |key| {
        let mut put = binary();
        put.args(["kv", "put", key, "1", "--http", &node.http.to_string()]);
        put.env("KV_DEMO_HTTP_TOKEN", token.trim());
        put
    };
    wait_for("the token is in force", || {
        put("team/a").output().unwrap().status.success().then_some(())
    });
    assert!(refusal(&mut put("other/a")).contains("write_keys"));
}

#[test]
fn a_token_needs_a_rule_and_a_prefix_is_no_pattern() {
    assert!(misuse(binary().args(["token", "create", "team"])).contains("--write-keys"));
    let pattern = ["token", "create", "team", "--read-keys", "team/*"];
    assert!(refusal(binary().args(pattern)).contains("not a pattern"));
}

#[test]
fn a_wrong_file_keeps_the_previous_rules_and_its_line_is_logged() {
    let dir = Dir::new("wrong-access-file");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "a", &files.flags());
    files.write(&[("writer", "write_keys = 'a/'")]);
    wait_for("the mistake is logged", || node.log().contains("line 4: `write_keys`").then_some(()));
    let metrics = || request(node.http, Some("metrics"), "GET /metrics", "").1;
    assert!(metrics().contains("\nrumormill_access_file_failing 1\n"));

    let check = ["node", "--check", "--access-file", files.file.to_str().unwrap()];
    assert!(refusal(binary().args(check)).contains("access.toml, line 4"));

    files.revoke("writer");
    wait_for("the mended file is in force", || {
        metrics().contains("\nrumormill_access_file_failing 0\n").then_some(())
    });
}

#[test]
fn a_file_that_windows_has_saved_is_read() {
    let dir = Dir::new("utf-16-access-file");
    let files = AccessFiles::new(&dir);
    let text =
        format!("\u{feff}{}", fs::read_to_string(&files.file).unwrap().replace('\n', "\r\n"));
    fs::write(&files.file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    let node = Node::start(&dir, "a", &files.flags());
    assert_eq!(request(node.http, Some("metrics"), "GET /metrics", "").0, 200);
    assert_eq!(request(node.http, Some("reader"), "GET /metrics", "").0, 403);
}

#[cfg(unix)]
#[test]
fn sighup_reloads_the_file_and_reopens_the_audit_log_and_every_log_line_is_json() {
    let dir = Dir::new("access-sighup");
    let files = AccessFiles::new(&dir);
    let mut node = Node::start(&dir, "a", &files.flags());
    fs::rename(&files.audit_log, dir.path().join("audit.log.1")).unwrap();
    node.signal("HUP");
    wait_for("the unchanged file is reloaded", || {
        node.log().contains("reloaded the access file").then_some(())
    });
    wait_for("the audit log is reopened", || files.audit_log.exists().then_some(()));

    files.revoke("metrics");
    wait_for("the token is revoked", || {
        (request(node.http, Some("metrics"), "GET /metrics", "").0 != 200).then_some(())
    });
    node.signal("TERM");
    assert!(node.wait_end().success());
    files.wait_for_audit(|line| line["outcome"] == "denied");
    for line in node.log().lines() {
        let line: Value = line.parse().unwrap();
        assert!(
            ["timestamp", "level", "message"].iter().all(|field| line[field].is_string()),
            "{line}"
        );
    }
}

#[test]
fn the_error_that_ends_a_server_is_json_too() {
    let flags = ["node", "--log-format", "json", "--access-file", "no-such-file.toml"];
    let output = binary().args(flags).output().unwrap();
    let line: Value = serde_json::from_slice(&output.stderr).unwrap();
    assert!(!output.status.success() && line["level"] == "ERROR");
    assert!(line["message"].as_str().unwrap().contains("no-such-file.toml cannot be read"));
}
