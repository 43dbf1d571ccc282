//! Search for the keys among the arguments of a call, guided by the command's usage line.

use bytes::Bytes;

use super::usage::{Term, TermKind, count_words, is_key_name};
use crate::words::whole;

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
                TermKind::Value(name) => {
                    let count =
                        if term.is_repeated { self.repeats(&terms[index + 1..]) } else { 1 };
                    let words = self.take(count);
                    self.keys.extend(words.iter().filter(|_| is_key_name(name)));
                }
                TermKind::Token(token) => {
                    // Options may come before a keyword, also where the usage line has them after it.
                    while !self.rest.is_empty() && !self.is_at(token) {
                        self.take(1);
                    }
                    self.take(1);
                }
                TermKind::Choice(choices) if matches!(choices[0][0].kind, TermKind::Value(_)) => {
                    self.read_terms(&choices[0])?;
                    while term.is_repeated && !self.rest.is_empty() {
                        self.read_terms(&choices[0])?;
                    }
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
