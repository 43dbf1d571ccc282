//! Wraps the simulator's text output to the width of the terminal.

use std::io::{self, IsTerminal as _, Write as _};

use terminal_size::{Width, terminal_size_of};

/// Maximum line width in columns. Longer lines are hard to read.
const WIDTH_MAX: usize = 100;
/// Minimum line width in columns, even if the terminal is narrower.
const WIDTH_MIN: usize = 40;

/// Returns the width at which to wrap, or `None` if standard output is not a terminal.
pub(super) fn width() -> Option<usize> {
    let out = io::stdout();
    let told = terminal_size_of(&out).map(|(Width(columns), _)| usize::from(columns));
    let columns = told.filter(|columns| *columns > 0).unwrap_or(80);
    out.is_terminal().then(|| columns.clamp(WIDTH_MIN, WIDTH_MAX))
}

/// Prints text, wrapped on a terminal with continuation lines indented by `indent` columns.
///
/// Write errors are ignored, because the reader may close the pipe early. The exit code still reports the result.
pub(super) fn print(text: &str, indent: usize) {
    let text = match width() {
        Some(width) => text.lines().map(|line| hanging(line, indent, width)).collect(),
        None => text.to_owned(),
    };
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Wraps a line after spaces and commas, and indents the continuation lines. The result ends with a newline.
pub(super) fn hanging(line: &str, indent: usize, width: usize) -> String {
    let mut text = String::new();
    let (mut rest, mut room) = (line, width);
    while let Some((end, _)) = rest.char_indices().nth(room) {
        // Include the first character past the width. If it is a space, the line can break there.
        let offsets = rest.char_indices().take_while(|&(offset, _)| offset <= end);
        let is_place = |&(offset, letter): &(usize, char)| match letter {
            ' ' => offset > 0,
            ',' => offset > 0 && offset < end && !rest[offset + 1..].starts_with(' '),
            _ => false,
        };
        let Some((offset, letter)) = offsets.filter(is_place).last() else { break };
        let (now, later) = rest.split_at(offset + letter.len_utf8());
        text.push_str(now.trim_end());
        text.push('\n');
        text.extend(std::iter::repeat_n(' ', indent));
        (rest, room) = (later.trim_start(), width.saturating_sub(indent).max(1));
    }
    text + rest + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_long_goes_on_below_its_beginning() {
        let line = "faults  = loss,delay, and more";
        assert_eq!(hanging(line, 10, 30), format!("{line}\n"));
        assert_eq!(
            hanging(line, 10, 20),
            "faults  = loss,\n          delay, and\n          more\n"
        );
        assert_eq!(hanging("abcdefghij", 2, 5), "abcdefghij\n", "there is no place to break");
        assert_eq!(hanging("", 2, 5), "\n");
    }
}
