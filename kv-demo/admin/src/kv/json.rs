//! The output of `kv-demo kv --format json`. Each object is one line, and names its store.

use std::io::{self, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use super::StoreKind;
use crate::members::print_json;

/// Prints a key with its value. `value` is null if the key does not exist. A value that is not UTF-8 is printed as
/// `value_base64` instead.
///
/// # Errors
///
/// If the output cannot be written.
pub fn print_value(
    store: StoreKind,
    key: &str,
    value: Option<&[u8]>,
    out: &mut impl Write,
) -> io::Result<()> {
    let mut object = json!({"store": store.name(), "key": key});
    match value.map(core::str::from_utf8).transpose() {
        Ok(text) => object["value"] = json!(text),
        Err(_) => object["value_base64"] = json!(BASE64_STANDARD.encode(value.unwrap_or_default())),
    }
    print_json(&object, out)
}

/// Prints a list of keys.
///
/// # Errors
///
/// If the output cannot be written.
pub fn print_keys(store: StoreKind, keys: &[String], out: &mut impl Write) -> io::Result<()> {
    print_json(&json!({"store": store.name(), "keys": keys}), out)
}

/// Prints the result of a change, such as `{"deleted":"color","store":"node"}`.
///
/// # Errors
///
/// If the output cannot be written.
pub fn print_change(
    store: StoreKind,
    change: &str,
    key: &str,
    out: &mut impl Write,
) -> io::Result<()> {
    print_json(&json!({"store": store.name(), change: key}), out)
}
