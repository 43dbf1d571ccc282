//! Commands that are typed as a line of words, with quotes as in redis-cli.

use bytes::Bytes;

/// Splits a line into words. `None`: a quote is not closed, or not followed by a blank.
#[must_use]
pub fn split(line: &[u8]) -> Option<Vec<Bytes>> {
    let (mut words, mut rest) = (Vec::new(), line.trim_ascii_start());
    while !rest.is_empty() {
        let mut word = Vec::new();
        while let [byte, after @ ..] = rest
            && !byte.is_ascii_whitespace()
        {
            rest = match byte {
                b'"' | b'\'' => read_quoted(*byte, after, &mut word)?,
                _ => {
                    word.push(*byte);
                    after
                }
            };
        }
        words.push(word.into());
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Reads a quoted part up to the closing quote. Returns the rest of the line.
fn read_quoted<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [byte, after @ ..] if *byte == quote => {
                return after.first().is_none_or(u8::is_ascii_whitespace).then_some(after);
            }
            [b'\\', b'\'', after @ ..] if quote == b'\'' => (b'\'', after),
            [b'\\', b'x', high, low, after @ ..] if quote == b'"' && is_hex(*high, *low) => {
                (16 * digit(*high) + digit(*low), after)
            }
            [b'\\', escaped, after @ ..] if quote == b'"' => (unescape(*escaped), after),
            [byte, after @ ..] => (*byte, after),
            [] => return None,
        };
        word.push(byte);
        rest = after;
    }
}

const fn is_hex(high: u8, low: u8) -> bool {
    high.is_ascii_hexdigit() && low.is_ascii_hexdigit()
}

const fn digit(hex: u8) -> u8 {
    if hex.is_ascii_digit() { hex - b'0' } else { hex.to_ascii_lowercase() - b'a' + 10 }
}

/// Byte that a letter stands for behind `\`.
const fn unescape(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_as_in_redis() {
        for (line, words) in [
            (r"DEL a #b", &["DEL", "a", "#b"][..]),
            (r"  a\ b 'c d' ''  ", &["a\\", "b", "c d", ""]),
            (r#"x"y z" "\x41\n\"\q" 'it\'s \n'"#, &["xy z", "A\n\"q", "it's \\n"]),
            ("", &[]),
        ] {
            assert_eq!(split(line.as_bytes()).unwrap(), words, "{line}");
        }
        for open in ["'a", "\"a\\\"", "'a'b", "\"a\"'b'"] {
            assert_eq!(split(open.as_bytes()), None, "{open}");
        }
    }
}
