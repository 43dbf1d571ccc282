//! `LCS`: the longest common subsequence of two strings.

use bytes::Bytes;

use super::call::{Call, Outcome, to_i64};
use super::ranges::parse_at_least;
use super::value::bytes_of;
use crate::reply::Reply;
use crate::words::{SYNTAX, option};

/// Maximum number of pairs of bytes that are compared. Each takes four bytes of memory.
const PAIRS_MAX: usize = 16 << 20;

/// Length of the longest common subsequence for each pair of prefixes.
struct LcsTable {
    lens: Vec<u32>,
    width: usize,
}

impl LcsTable {
    fn new(a: &[u8], b: &[u8]) -> Self {
        let width = b.len() + 1;
        let mut table = Self { lens: vec![0; (a.len() + 1) * width], width };
        for (i, first) in a.iter().enumerate() {
            for (j, second) in b.iter().enumerate() {
                let len = if first == second {
                    table.get(i, j) + 1
                } else {
                    table.get(i, j + 1).max(table.get(i + 1, j))
                };
                table.lens[(i + 1) * width + j + 1] = len;
            }
        }
        table
    }

    fn get(&self, i: usize, j: usize) -> u32 {
        self.lens[i * self.width + j]
    }

    /// Matching ranges from the last to the first, as end in `a`, end in `b` and length.
    fn matches(&self, a: &[u8], b: &[u8]) -> Vec<(usize, usize, usize)> {
        let (mut i, mut j, mut matches) = (a.len(), b.len(), Vec::new());
        let mut is_open = false;
        while i > 0 && j > 0 {
            if a[i - 1] == b[j - 1] {
                if !is_open {
                    matches.push((i, j, 0));
                }
                if let Some((_, _, len)) = matches.last_mut() {
                    *len += 1;
                }
                (is_open, i, j) = (true, i - 1, j - 1);
            } else {
                is_open = false;
                if self.get(i - 1, j) > self.get(i, j - 1) { i -= 1 } else { j -= 1 }
            }
        }
        matches
    }
}

pub(super) fn lcs(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let mut texts = Vec::new();
    for key in &words[1..3] {
        let value = call.text(key).map_err(|_| "The specified keys must contain string values")?;
        texts.push(value.map(bytes_of).unwrap_or_default());
    }
    let (mut wants_len, mut wants_indices, mut with_lens, mut len_min) = (false, false, false, 0);
    let mut rest = &words[3..];
    while let Some(word) = rest.first() {
        rest = match (option(word).as_str(), &rest[1..]) {
            ("LEN", rest) => {
                wants_len = true;
                rest
            }
            ("IDX", rest) => {
                wants_indices = true;
                rest
            }
            ("WITHMATCHLEN", rest) => {
                with_lens = true;
                rest
            }
            ("MINMATCHLEN", [len, rest @ ..]) => {
                crate::words::number(len)?;
                len_min = parse_at_least(0, len, "").unwrap_or(0);
                rest
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    if wants_len && wants_indices {
        return Err("If you want both the length and indexes, please just use IDX.".into());
    }
    let (a, b) = (&texts[0][..], &texts[1][..]);
    if a.len().saturating_add(1).saturating_mul(b.len().saturating_add(1)) > PAIRS_MAX {
        return Err(
            "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len".into()
        );
    }
    let table = LcsTable::new(a, b);
    let len = Reply::Number(table.get(a.len(), b.len()).into());
    if wants_len {
        return Ok(len);
    }
    let matches = table.matches(a, b);
    if !wants_indices {
        let matches = matches.iter().rev().flat_map(|&(end, _, len)| &a[end - len..end]);
        return Ok(Reply::Bytes(matches.copied().collect()));
    }
    let span = |end: usize, len| Reply::List(vec![Reply::count(end - len), Reply::count(end - 1)]);
    let matches = matches.into_iter().filter(|&(_, _, len)| len >= len_min).map(|(i, j, len)| {
        let mut part = vec![span(i, len), span(j, len)];
        if with_lens {
            part.push(Reply::Number(to_i64(len)));
        }
        Reply::List(part)
    });
    Ok(Reply::map(vec![("matches", Reply::List(matches.collect())), ("len", len)]))
}
