//! Arguments of commands, parsed from a usage line such as `cursor [MATCH pattern]`.
//!
//! `[…]` is optional, `(…)` is required, `|` separates alternatives, and `...` marks repetition. Words in upper case
//! are literal. The number of words, the positions of keys and the help in clients are derived from this line.

use crate::reply::Reply;

/// One argument, or a group of several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Term {
    pub(super) kind: TermKind,
    pub(super) is_optional: bool,
    pub(super) is_repeated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TermKind {
    /// Literal word.
    Token(&'static str),
    /// Name of a value.
    Value(&'static str),
    Choice(Vec<Vec<Term>>),
}

/// Arguments of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Usage(pub(super) Vec<Term>);

impl Usage {
    pub(crate) fn read(mut line: &'static str) -> Self {
        Self(parse_terms(&mut line))
    }

    /// Minimum number of words, and whether there may be more.
    pub(crate) fn words(&self) -> (usize, bool) {
        count_words(&self.0)
    }

    /// Description of the arguments for `COMMAND DOCS`.
    pub(crate) fn arguments(&self) -> Reply {
        Reply::List(self.0.iter().map(describe).collect())
    }
}

/// Parses terms up to the end of an alternative.
fn parse_terms(rest: &mut &'static str) -> Vec<Term> {
    let mut terms = Vec::new();
    loop {
        *rest = rest.trim_start();
        let is_optional = rest.starts_with('[');
        let kind = match rest.as_bytes().first() {
            None | Some(b'|' | b']' | b')') => return terms,
            Some(b'[' | b'(') => {
                let mut choices = Vec::new();
                while !rest.starts_with([']', ')']) {
                    *rest = &rest[1..];
                    choices.push(parse_terms(rest));
                }
                *rest = &rest[1..];
                TermKind::Choice(choices)
            }
            Some(_) => {
                let end = rest.find([' ', '|', ']', ')', '.']).unwrap_or(rest.len());
                let (word, after) = rest.split_at(end);
                *rest = after;
                let is_token = !word.contains(|char: char| char.is_ascii_lowercase());
                if is_token { TermKind::Token(word) } else { TermKind::Value(word) }
            }
        };
        let after = rest.strip_prefix("...");
        *rest = after.unwrap_or(rest);
        terms.push(Term { kind, is_optional, is_repeated: after.is_some() });
    }
}

/// Minimum number of words, and whether there may be more.
pub(super) fn count_words(terms: &[Term]) -> (usize, bool) {
    terms.iter().fold((0, false), |(sum, may_have_more), term| {
        let (min, has_more) = match &term.kind {
            TermKind::Token(_) | TermKind::Value(_) => (1, false),
            TermKind::Choice(choices) => {
                let counts: Vec<_> = choices.iter().map(|terms| count_words(terms)).collect();
                let min = counts.iter().map(|count| count.0).min().unwrap_or(0);
                (min, counts.iter().any(|&count| count != (min, false)))
            }
        };
        let min = if term.is_optional { 0 } else { min };
        (sum + min, may_have_more || has_more || term.is_optional || term.is_repeated)
    })
}

fn describe(term: &Term) -> Reply {
    let mut fields = match &term.kind {
        TermKind::Value("key") => named("key", "key"),
        TermKind::Value(name) => named(name, "string"),
        TermKind::Token(word) => {
            let mut fields = named(&word.to_ascii_lowercase(), "pure-token");
            fields.push(("token", Reply::word(word)));
            fields
        }
        TermKind::Choice(choices) => match &choices[..] {
            [terms] => block(terms),
            choices => {
                let parts = choices.iter().map(|terms| match &terms[..] {
                    [term] => describe(term),
                    terms => Reply::map(block(terms)),
                });
                let mut fields = named("option", "oneof");
                fields.push(("arguments", Reply::List(parts.collect())));
                fields
            }
        },
    };
    let flags = [("optional", term.is_optional), ("multiple", term.is_repeated)];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| Reply::Word(name));
    fields.push(("flags", Reply::List(flags.collect())));
    Reply::map(fields)
}

fn named(name: &str, kind: &'static str) -> Vec<(&'static str, Reply)> {
    vec![("name", Reply::text(name)), ("type", Reply::word(kind))]
}

fn block(terms: &[Term]) -> Vec<(&'static str, Reply)> {
    let mut fields = named("part", "block");
    fields.push(("arguments", Reply::List(terms.iter().map(describe).collect())));
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_words_is_derived_from_the_usage_line() {
        for (line, words) in [
            ("", (0, false)),
            ("key value", (2, false)),
            ("key...", (1, true)),
            ("(key value)...", (2, true)),
            ("key value [NX|XX] [EX seconds|KEEPTTL]", (2, true)),
            ("(A|B c) message", (2, true)),
        ] {
            assert_eq!(Usage::read(line).words(), words, "{line}");
        }
    }
}
