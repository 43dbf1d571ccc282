//! Paragraphs and lists for a terminal.

use kv_config::table::wrapped;

/// Wraps a paragraph without separating a number from its uncertainty or its unit. The paragraph must not contain
/// control characters.
pub(crate) fn wrap(paragraph: &str, width: usize) -> String {
    // Stands for a blank at which no line may end.
    const TIE: &str = "\u{1}";
    let tie = |text: String, gap: &str| text.replace(gap, &gap.replace(' ', TIE));
    let tied = [" ± ", " %", " ms", " s.", " kB"].into_iter().fold(paragraph.to_owned(), tie);
    wrapped(&tied, width).replace(TIE, " ")
}

/// Formats a heading with one list item for each sentence.
pub(crate) fn list(heading: &str, sentences: &[String], width: usize) -> String {
    let mut text = wrap(heading, width);
    for sentence in sentences {
        let lines = wrap(sentence, width.saturating_sub(2));
        text += &format!("- {}\n", lines.trim_end().replace('\n', "\n  "));
    }
    text
}
