//! Generates the reference pages and the man pages from the definitions of the command line.
//!
//! The results are committed, so that packages need no generator. The test here fails if they are out of date.

mod man;
mod markdown;
mod settings;
mod text;

use std::fs;
use std::path::Path;

use super::environment;

/// Variable that makes the test rewrite the files.
const UPDATE: &str = "RUMORMILL_REWRITE";
const MAN_DIRECTORY: &str = "deploy/man";

#[test]
fn the_reference_and_the_man_pages_are_current() {
    let mut all = environment::documented();
    all.build();
    let mut files = vec![
        ("docs/reference/commands.md".to_owned(), markdown::commands(&all)),
        ("docs/reference/configuration.md".to_owned(), settings::page(&all)),
    ];
    let pages = man::pages(&all).into_iter();
    files.extend(pages.map(|(name, text)| (format!("{MAN_DIRECTORY}/{name}"), text)));
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    if std::env::var_os(UPDATE).is_some() {
        let _ = fs::remove_dir_all(root.join(MAN_DIRECTORY));
        fs::create_dir_all(root.join(MAN_DIRECTORY)).unwrap();
        files.iter().for_each(|(path, text)| fs::write(root.join(path), text).unwrap());
    }
    let is_current = |path: &str| {
        let found = fs::read_to_string(root.join(path)).unwrap_or_default();
        files.iter().any(|(known, text)| known == path && *text == found)
    };
    let present = fs::read_dir(root.join(MAN_DIRECTORY)).into_iter().flatten();
    let present =
        present.map(|it| format!("{MAN_DIRECTORY}/{}", it.unwrap().file_name().display()));
    let paths = files.iter().map(|(path, _)| path.clone()).chain(present);
    let stale: std::collections::BTreeSet<_> = paths.filter(|path| !is_current(path)).collect();
    assert!(
        stale.is_empty(),
        "{stale:?} differ from the source. Rewrite them with:\n\
         {UPDATE}=1 cargo test --workspace --bin kv-demo reference"
    );
}
