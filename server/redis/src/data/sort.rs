//! `SORT` and `SORT_RO`.

use core::cmp::Ordering;

use bytes::Bytes;

use super::call::{Call, Outcome, ReplyLen, wrong_type};
use super::value::{Value, bytes_of};
use super::{fields, lists};
use crate::float;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option};

#[derive(Default)]
struct SortOptions<'a> {
    by: Option<&'a Bytes>,
    limit: Option<(i64, i64)>,
    get: Vec<&'a Bytes>,
    is_descending: bool,
    is_alphabetic: bool,
    target: Option<&'a Bytes>,
}

impl<'a> SortOptions<'a> {
    fn read(mut words: &'a [Bytes], may_store: bool) -> Result<Self, Fault> {
        let mut options = Self::default();
        while let Some(word) = words.first() {
            words = match (option(word).as_str(), &words[1..]) {
                ("ASC", rest) => {
                    options.is_descending = false;
                    rest
                }
                ("DESC", rest) => {
                    options.is_descending = true;
                    rest
                }
                ("ALPHA", rest) => {
                    options.is_alphabetic = true;
                    rest
                }
                ("LIMIT", [offset, count, rest @ ..]) => {
                    options.limit = Some((number(offset)?, number(count)?));
                    rest
                }
                ("BY", [pattern, rest @ ..]) => {
                    options.by = Some(pattern);
                    rest
                }
                ("GET", [pattern, rest @ ..]) => {
                    options.get.push(pattern);
                    rest
                }
                ("STORE", [target, rest @ ..]) if may_store => {
                    options.target = Some(target);
                    rest
                }
                _ => return Err(SYNTAX.into()),
            };
        }
        Ok(options)
    }
}

/// Prefixes of all keys that a call may read, and the key that it writes.
type SortKeys<'a> = (Vec<&'a [u8]>, Option<&'a [u8]>);

/// Returns the keys of a call. A pattern can name any key that begins with the text before its `*`.
pub(crate) fn sort_keys(words: &[Bytes], may_store: bool) -> Result<SortKeys<'_>, Fault> {
    let SortOptions { by, get, target, .. } = SortOptions::read(&words[2..], may_store)?;
    let prefixes = by
        .into_iter()
        .chain(get)
        .filter_map(|pattern| Some(&pattern[..pattern.iter().position(|&byte| byte == b'*')?]));
    Ok(([&words[1][..]].into_iter().chain(prefixes).collect(), target.map(|key| &key[..])))
}

/// Looks up the value for an element by a pattern such as `weight_*` or `object_*->field`.
fn look_up(call: &Call<'_>, pattern: &Bytes, element: &Bytes) -> Option<Bytes> {
    if pattern == "#" {
        return Some(element.clone());
    }
    let star = pattern.iter().position(|&byte| byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|two| two == b"->");
    let (after, field) = match arrow {
        Some(at) if at + 2 < after.len() => (&after[..at], Some(&after[at + 2..])),
        _ => (after, None),
    };
    match (call.value(&[before, element, after].concat())?, field) {
        (Value::Hash(hash), Some(field)) => Some((&fields::get(hash, field)?.value).into()),
        (value @ (Value::Text(_) | Value::Long(_)), None) => Some(bytes_of(value)),
        _ => None,
    }
}

/// Sort key of an element.
enum Weight {
    Number(f64),
    Text(Option<Bytes>),
}

impl Weight {
    fn order(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(a), Self::Number(b)) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            _ => Ordering::Equal,
        }
    }
}

fn weight(call: &Call<'_>, options: &SortOptions<'_>, element: &Bytes) -> Result<Weight, Fault> {
    let by = match options.by {
        Some(pattern) => look_up(call, pattern, element),
        None => Some(element.clone()),
    };
    if options.is_alphabetic {
        return Ok(Weight::Text(by));
    }
    let number = by.map_or(Some(0.0), |by| float::read_loosely(&by));
    number
        .map(Weight::Number)
        .ok_or_else(|| "One or more scores can't be converted into double".into())
}

pub(super) fn sort(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let may_store = !words[0].eq_ignore_ascii_case(b"sort_ro");
    let mut options = SortOptions::read(&words[2..], may_store)?;
    let elements: Vec<Bytes> = match call.value(&words[1]) {
        None => Vec::new(),
        Some(Value::List(list)) => list.iter().map(Bytes::from).collect(),
        Some(Value::Set(set)) => set.iter().map(|member| (&member.0).into()).collect(),
        Some(sorted @ (Value::Packed(_) | Value::Sorted(_))) => {
            sorted.scored(0..usize::MAX).map(|(_, member)| Bytes::copy_from_slice(member)).collect()
        }
        Some(_) => return Err(wrong_type()),
    };
    let mut is_sorted = options.by.is_none_or(|pattern| pattern.contains(&b'*'));
    let has_own_order = !matches!(call.value(&words[1]), Some(Value::Set(_)));
    if !is_sorted && !has_own_order {
        // Sets have no defined order, and results of scripts must not depend on the order in memory. So the elements
        // are sorted.
        (is_sorted, options.is_alphabetic, options.by) = (true, true, None);
    }
    let mut elements = elements;
    if is_sorted {
        let weighted =
            elements.iter().map(|element| Ok((weight(call, &options, element)?, element)));
        let mut weighted: Vec<(Weight, &Bytes)> = weighted.collect::<Result<_, Fault>>()?;
        weighted.sort_by(|(weight, element), (other, other_element)| {
            let by_element =
                || if options.is_alphabetic { Ordering::Equal } else { element.cmp(other_element) };
            let order = weight.order(other).then_with(by_element);
            if options.is_descending { order.reverse() } else { order }
        });
        elements = weighted.into_iter().map(|(_, element)| element.clone()).collect();
    } else if options.is_descending && has_own_order {
        elements.reverse();
    }
    if let Some((offset, count)) = options.limit {
        let offset = usize::try_from(offset).unwrap_or(0).min(elements.len());
        elements.drain(..offset);
        elements.truncate(usize::try_from(count).unwrap_or(usize::MAX));
    }
    let found: Vec<Option<Bytes>> = if options.get.is_empty() {
        elements.into_iter().map(Some).collect()
    } else {
        let (mut found, mut len) = (Vec::new(), ReplyLen::default());
        for (element, pattern) in
            elements.iter().flat_map(|it| options.get.iter().map(move |get| (it, get)))
        {
            let value = look_up(call, pattern, element);
            len.add(value.as_ref().map_or(0, Bytes::len))?;
            found.push(value);
        }
        found
    };
    let Some(target) = options.target else {
        return Ok(Reply::List(found.into_iter().map(Reply::maybe).collect()));
    };
    let count = found.len();
    call.recreate(target, lists::append(found.into_iter().map(Option::unwrap_or_default)));
    Ok(Reply::count(count))
}
