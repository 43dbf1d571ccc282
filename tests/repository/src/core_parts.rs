//! The core consists of parts with private fields, which only the node puts together. An auditor can then read
//! membership without knowing broadcast, and broadcast without looking for changes of the member table.

use crate::files::{files, read};

/// Each part's type, with the file that declares it.
const PARTS: [(&str, &str); 6] = [
    ("Node", "node/mod.rs"),
    ("Membership", "membership/mod.rs"),
    ("Broadcast", "broadcast/mod.rs"),
    ("Serf", "serf/mod.rs"),
    ("Direct", "direct/mod.rs"),
    ("Streams", "streams/open.rs"),
];

#[test]
fn the_methods_of_a_part_are_in_its_folder() {
    for (part, home) in PARTS {
        let (folder, _) = home.split_once('/').unwrap();
        let is_impl = |line: &str| {
            line.trim_start().starts_with("impl") && line.ends_with(&format!(" {part} {{"))
        };
        let mut found = sources("");
        found.retain(|(_, code)| code.lines().any(is_impl));
        assert!(!found.is_empty(), "{part} has methods");
        for (file, _) in found {
            assert!(file.starts_with(&format!("{folder}/")), "{file} has an `impl {part}`");
        }
    }
}

#[test]
fn the_fields_of_a_part_are_private_to_its_folder() {
    for (part, home) in PARTS {
        let code = read(&format!("core/src/{home}"));
        let (_, rest) = code.split_once(&format!(" struct {part} {{\n")).unwrap();
        let (fields, _) = rest.split_once("\n}").unwrap();
        // In a file beside `mod.rs`, `pub(super)` reaches no further than the folder.
        let is_private = |field: &str| {
            !field.starts_with("pub")
                || !home.ends_with("mod.rs") && field.starts_with("pub(super)")
        };
        for field in fields.lines().map(str::trim) {
            assert!(is_private(field), "a field of {part} is not private: {field}");
        }
    }
}

#[test]
fn no_part_names_a_part_above_it() {
    for (folder, above) in [
        ("streams/", &["Membership", "Broadcast", "broadcast::", "Serf", "Node"][..]),
        ("membership/", &["Broadcast", "broadcast::", "Serf", "Node"]),
        ("broadcast/", &["Serf", "Node"]),
        ("serf/", &["Broadcast", "Node"]),
        ("direct/", &["Broadcast", "broadcast::", "Serf", "Node"]),
    ] {
        assert_never_named(folder, above);
    }
}

#[test]
fn only_membership_can_change_the_member_table() {
    for folder in ["streams/", "broadcast/", "serf/", "direct/"] {
        assert_never_named(folder, &["mut Membership", "mut Table"]);
    }
}

#[test]
fn a_name_is_found_only_as_a_whole_word() {
    assert!(
        names("use crate::Node;", "Node") && names("use crate::broadcast::{a};", "broadcast::")
    );
    assert!(!names("LocalNode, NodeName", "Node") && !names("rebroadcast::a", "broadcast::"));
}

fn assert_never_named(folder: &str, forbidden: &[&str]) {
    let sources = sources(folder);
    assert!(!sources.is_empty(), "{folder} has sources");
    for (file, code) in sources {
        for name in forbidden {
            assert!(!names(&code, name), "{file} names `{name}`");
        }
    }
}

/// Returns whether the code has this name, other than as a part of a longer name.
fn names(code: &str, name: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    code.match_indices(name).any(|(at, _)| {
        let goes_on = name.ends_with(is_word) && code[at + name.len()..].starts_with(is_word);
        !code[..at].ends_with(is_word) && !goes_on
    })
}

/// Returns the files in a folder of `core/src/`, each with its code without comments and unit tests.
fn sources(folder: &str) -> Vec<(String, String)> {
    let source = |path: String| {
        let file = path.strip_prefix("core/src/").filter(|file| file.starts_with(folder))?;
        let text = read(&path);
        let code = text.split("#[cfg(test)]\nmod tests {").next()?;
        let lines: Vec<_> = code.lines().filter_map(|line| line.split("//").next()).collect();
        Some((file.to_owned(), lines.join("\n")))
    };
    files().into_iter().filter(|path| !path.ends_with("/tests.rs")).filter_map(source).collect()
}
