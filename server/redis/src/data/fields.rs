//! Fields of a hash. A small hash keeps them in the order of their arrival, as in Redis, and is searched from the start.
//! A larger one is sorted like a set. Only the number of fields tells which is which, so replicas with the same fields
//! in the same order continue alike, however each came by them.

use super::text::Text;
use super::tree::Tree;
use super::value::{self, Field};

/// Maximum number of fields of a hash that keeps the order of arrival: Redis' default for `hash-max-listpack-entries`.
pub const ORDERED_FIELDS_MAX: usize = 128;

fn is_small(hash: &Tree<Field>) -> bool {
    hash.len() <= ORDERED_FIELDS_MAX
}

fn position(hash: &Tree<Field>, name: &[u8]) -> Option<usize> {
    hash.iter().position(|field| *field.name == *name)
}

pub(super) fn get<'a>(hash: &'a Tree<Field>, name: &[u8]) -> Option<&'a Field> {
    if is_small(hash) {
        hash.iter().find(|field| *field.name == *name)
    } else {
        value::get(hash, name)
    }
}

pub(super) fn set(hash: &mut Tree<Field>, name: &[u8], value: &[u8]) {
    let value = Text::from(value);
    if !is_small(hash) {
        if value::change(hash, name, |field| field.value = value.clone()).is_none() {
            value::put(hash, Field { name: Text::name(name), value });
        }
    } else if let Some(index) = position(hash, name) {
        hash.change(index, |field| field.value = value);
    } else {
        hash.insert(hash.len(), Field { name: Text::name(name), value });
        if !is_small(hash) {
            *hash = sorted(hash);
        }
    }
}

pub(super) fn remove(hash: &mut Tree<Field>, name: &[u8]) {
    if !is_small(hash) {
        value::remove(hash, name);
    } else if let Some(index) = position(hash, name) {
        hash.remove(index);
    }
}

/// Returns about `count` fields from a cursor on, and the next cursor; 0: no fields are left.
pub(super) fn scan(hash: &Tree<Field>, cursor: u64, count: usize) -> (Vec<&Field>, u64) {
    if is_small(hash) { (hash.iter().collect(), 0) } else { value::scan(hash, cursor, count) }
}

/// The same fields sorted by [name](Text::name_order).
fn sorted(hash: &Tree<Field>) -> Tree<Field> {
    let mut fields: Vec<Field> = hash.iter().cloned().collect();
    fields.sort_by(|a, b| a.name.name_order(&b.name));
    fields.into_iter().collect()
}

/// Sorts a small hash like a large one.
pub(super) fn forget_order(hash: &mut Tree<Field>) {
    if is_small(hash) {
        *hash = sorted(hash);
    }
}

/// Returns whether two hashes have equal fields, in any order.
pub(super) fn are_equal(a: &Tree<Field>, b: &Tree<Field>) -> bool {
    a == b || a.len() == b.len() && is_small(a) && sorted(a) == sorted(b)
}
