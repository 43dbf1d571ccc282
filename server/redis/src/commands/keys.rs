//! Keys among the words of a call, derived from the command's usage line.

use core::slice;

use bytes::Bytes;

use super::usage::{Term, TermKind, count_words};
use crate::words::whole;

/// Positions at which all calls of a command have keys, as `COMMAND INFO` reports them. The command's name is word 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyPositions {
    /// Position of the first key. 0: no key has a fixed position.
    pub(super) first: usize,
    /// Position of the last key. If negative, it counts from the end: -1 is the last word.
    pub(super) last: isize,
    /// Distance from one key to the next.
    pub(super) step: usize,
    /// Whether a call may have keys at other positions, so that it needs [`find_keys`]: Redis' flag `movablekeys`.
    pub(super) has_movable: bool,
}

impl KeyPositions {
    pub(super) fn new(terms: &[Term], name_words: usize) -> Self {
        let mut positions = Self::default();
        for (index, term) in terms.iter().enumerate() {
            let position = name_words + index;
            let is_one_word = count_words(slice::from_ref(term)) == (1, false);
            if let Some(step) = repeated_key_step(term) {
                let (words_after, _) = count_words(&terms[index + 1..]);
                positions.add_keys(position, -1 - words_after.cast_signed(), step);
                break;
            } else if !is_one_word || term.kind == TermKind::Value("numkeys") {
                positions.has_movable = terms[index..].iter().any(has_key);
                break;
            } else if has_key(term) {
                positions.add_keys(position, position.cast_signed(), 1);
            }
        }
        positions
    }

    /// Extends the positions up to `last`. The position of an earlier first key is kept.
    const fn add_keys(&mut self, first: usize, last: isize, step: usize) {
        if self.first == 0 {
            self.first = first;
        }
        (self.last, self.step) = (last, step);
    }

    /// Words of a call from the first key to the last one.
    pub(super) fn span<'a>(&self, words: &'a [Bytes]) -> &'a [Bytes] {
        let last = usize::try_from(self.last).ok();
        let last = last.or_else(|| words.len().checked_add_signed(self.last));
        last.filter(|_| self.first > 0).and_then(|last| words.get(self.first..=last)).unwrap_or(&[])
    }
}

/// Distance between the keys of a term such as `key...` or `(key value)...`. `None` for any other term.
fn repeated_key_step(term: &Term) -> Option<usize> {
    let group = match &term.kind {
        TermKind::Choice(choices) => &choices[0],
        _ => slice::from_ref(term),
    };
    ((term.is_repeated || group[0].is_repeated) && has_key(&group[0])).then_some(group.len())
}

fn has_key(term: &Term) -> bool {
    match &term.kind {
        TermKind::Token(_) => false,
        TermKind::Value(name) => {
            name.contains("key") && *name != "numkeys" || matches!(*name, "source" | "destination")
        }
        TermKind::Choice(choices) => choices.iter().flatten().any(has_key),
    }
}

/// Keys among the arguments that follow the name. `None` if `numkeys` is invalid. Other invalid arguments end the
/// search or are skipped: the command reports them when it runs.
pub(super) fn find_keys<'a>(terms: &[Term], arguments: &'a [Bytes]) -> Option<Vec<&'a Bytes>> {
    let mut search = KeySearch { rest: arguments, numkeys: None, keys: Vec::new() };
    search.read_terms(terms)?;
    Some(search.keys)
}

/// Position in the arguments of a call, and the keys found before that position.
struct KeySearch<'a> {
    /// Arguments that have not been read yet.
    rest: &'a [Bytes],
    /// Value of the argument `numkeys`, until the keys that it counts are read.
    numkeys: Option<usize>,
    keys: Vec<&'a Bytes>,
}

impl<'a> KeySearch<'a> {
    fn take(&mut self, count: usize) -> &'a [Bytes] {
        let taken;
        (taken, self.rest) = self.rest.split_at(count.min(self.rest.len()));
        taken
    }

    fn is_at(&self, token: &str) -> bool {
        self.rest.first().is_some_and(|word| word.eq_ignore_ascii_case(token.as_bytes()))
    }

    fn read_terms(&mut self, terms: &[Term]) -> Option<()> {
        for (index, term) in terms.iter().enumerate() {
            match &term.kind {
                TermKind::Value("numkeys") => {
                    let count = usize::try_from(whole(self.take(1).first()?)?).ok();
                    self.numkeys = Some(count.filter(|&count| count <= self.rest.len())?);
                }
                TermKind::Value(_) => {
                    let count =
                        if term.is_repeated { self.repeats(&terms[index + 1..]) } else { 1 };
                    let words = self.take(count);
                    self.keys.extend(words.iter().filter(|_| has_key(term)));
                }
                TermKind::Token(token) => {
                    // Options may come before a keyword, also where the usage line has them after it.
                    while !self.rest.is_empty() && !self.is_at(token) {
                        self.take(1);
                    }
                    self.take(1);
                }
                TermKind::Choice(choices) if matches!(choices[0][0].kind, TermKind::Value(_)) => {
                    // Read once: groups that repeat, as in `MSET`, have fixed positions and need no search.
                    self.read_terms(&choices[0])?;
                }
                TermKind::Choice(_) if term.is_optional => self.read_options(terms)?,
                TermKind::Choice(_) => match self.alternative(term) {
                    Some(alternative) => self.read_terms(alternative)?,
                    None => drop(self.take(1)),
                },
            }
        }
        Some(())
    }

    /// Number of words of a repeated value, given the terms after it.
    fn repeats(&mut self, later: &[Term]) -> usize {
        self.numkeys.take().unwrap_or_else(|| match later.first() {
            // `STREAMS key... id...` has as many ids as keys.
            Some(next) if next.is_repeated => self.rest.len() / 2,
            _ => self.rest.len().saturating_sub(count_words(later).0),
        })
    }

    /// Reads options in any order. Of several destinations only the last one counts.
    fn read_options(&mut self, terms: &[Term]) -> Option<()> {
        let (before, options) = (self.keys.len(), terms.iter().filter(|term| term.is_optional));
        while let Some(option) = options.clone().find_map(|term| self.alternative(term)) {
            self.read_terms(option)?;
        }
        self.keys.drain(before..before.max(self.keys.len().saturating_sub(1)));
        Some(())
    }

    /// The alternative of a choice that begins with the next word.
    fn alternative<'t>(&self, term: &'t Term) -> Option<&'t [Term]> {
        let TermKind::Choice(choices) = &term.kind else { return None };
        let is_next = |terms: &&Vec<Term>| matches!(terms[0].kind, TermKind::Token(token) if self.is_at(token));
        choices.iter().find(is_next).map(Vec::as_slice)
    }
}
