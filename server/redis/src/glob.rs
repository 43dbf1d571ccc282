//! Glob patterns: `*`, `?`, `[a-c]`, `[^a]`, and `\` before a literal character.

/// Returns whether a pattern matches a name, in a time limited by the product of the two lengths.
#[must_use]
pub fn matches(pattern: &[u8], name: &[u8]) -> bool {
    let (mut at, mut read) = (0, 0);
    // Position behind the last `*`, and the end of the matched part of the name. Only the last `*` ever needs to match
    // more.
    let mut star = None;
    while read < name.len() {
        if pattern.get(at) == Some(&b'*') {
            star = Some((at + 1, read));
            at += 1;
        } else if let Some(len) = match_first(&pattern[at..], name[read]) {
            at += len;
            read += 1;
        } else if let Some((after, reach)) = &mut star {
            *reach += 1;
            (at, read) = (*after, *reach);
        } else {
            return false;
        }
    }
    pattern[at..].iter().all(|&byte| byte == b'*')
}

/// Maximum length of a pattern that is matched against all keys, and of a set in such a pattern. Longer sets match
/// nothing more, as there are only 256 bytes, but take as long for each character of each key.
const LEN_MAX: usize = 64 << 10;
const SET_LEN_MAX: usize = 512;

/// Checks that a pattern can be matched against many names in reasonable time.
///
/// # Errors
///
/// The pattern or a set in it is too long.
pub fn check(pattern: &[u8]) -> Result<(), &'static str> {
    if pattern.len() > LEN_MAX {
        return Err("the pattern is too long");
    }
    let mut rest = pattern;
    while let [first, after @ ..] = rest {
        let len = match (first, after) {
            (b'[', set) => 1 + set_len(set),
            (b'\\', [_, ..]) => 2,
            _ => 1,
        };
        if len > SET_LEN_MAX {
            return Err("a set in the pattern is too long");
        }
        rest = &rest[len..];
    }
    Ok(())
}

/// Length of a set behind the opening bracket, including the closing bracket.
fn set_len(set: &[u8]) -> usize {
    (0..=u8::MAX).find_map(|byte| match_set(set, byte)).unwrap_or(set.len())
}

/// Length of the first part of a pattern, if that matches a byte.
fn match_first(pattern: &[u8], byte: u8) -> Option<usize> {
    match pattern {
        [] => None,
        [b'?', ..] => Some(1),
        [b'[', set @ ..] => match_set(set, byte).map(|len| len + 1),
        [b'\\', escaped, ..] => (*escaped == byte).then_some(2),
        [plain, ..] => (*plain == byte).then_some(1),
    }
}

/// Length of a set behind the opening bracket, if a byte matches. An unclosed set ends with the pattern.
fn match_set(set: &[u8], byte: u8) -> Option<usize> {
    let is_inverted = set.first() == Some(&b'^');
    let mut at = usize::from(is_inverted);
    let mut is_in = false;
    while let Some(&first) = set.get(at).filter(|&&byte| byte != b']') {
        match &set[at..] {
            [b'\\', escaped, ..] => {
                is_in |= *escaped == byte;
                at += 2;
            }
            [_, b'-', last, ..] if *last != b']' => {
                is_in |= (first.min(*last)..=first.max(*last)).contains(&byte);
                at += 3;
            }
            _ => {
                is_in |= first == byte;
                at += 1;
            }
        }
    }
    (is_in != is_inverted).then_some((at + 1).min(set.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, yes, no) in [
            ("*", "", "-"),
            ("a*c", "abbc", "abb"),
            ("*a*b", "xaxbab", "xaxba"),
            ("h?llo", "hello", "hllo"),
            ("h[ae]llo", "hallo", "hillo"),
            ("h[^e]llo", "hallo", "hello"),
            ("[c-a]", "b", "d"),
            (r"\*[\]]", "*]", "a]"),
            ("[a", "a", "b"),
            ("", "", "a"),
        ] {
            assert!(matches(pattern.as_bytes(), yes.as_bytes()), "{pattern} {yes}");
            assert!(no == "-" || !matches(pattern.as_bytes(), no.as_bytes()), "{pattern} {no}");
        }
    }

    #[test]
    fn matching_takes_little_time() {
        let (pattern, name) = ("a*".repeat(200) + "b", "a".repeat(5_000));
        assert!(!matches(pattern.as_bytes(), name.as_bytes()));
        for (pattern, is_short) in [
            ("*[a-z]*".to_owned(), true),
            ("[^a]\\[".repeat(200), true),
            (format!("[{}]b", "a".repeat(600)), false),
            (format!("[^{}", "a".repeat(600)), false),
            ("a".repeat(LEN_MAX + 1), false),
        ] {
            assert_eq!(check(pattern.as_bytes()).is_ok(), is_short, "{pattern:.9}");
        }
    }
}
