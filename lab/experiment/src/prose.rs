//! Paragraphs and lists for a terminal.

use kv_terminal::table::wrapped_after;

/// Returns whether two words are a number with its uncertainty or its unit, which must stay on one line.
fn are_tied(first: &str, second: &str) -> bool {
    first == "±" || ["±", "%", "ms", "s.", "kB"].iter().any(|unit| second.starts_with(unit))
}

/// Wraps a paragraph without separating a number from its uncertainty or its unit.
pub(crate) fn wrap(paragraph: &str, width: usize) -> String {
    wrapped_after("", paragraph, width, are_tied)
}

/// Formats a heading with one list item for each sentence.
pub(crate) fn list(heading: &str, sentences: &[String], width: usize) -> String {
    let items = sentences.iter().map(|sentence| wrapped_after("- ", sentence, width, are_tied));
    wrap(heading, width) + &items.collect::<String>()
}
