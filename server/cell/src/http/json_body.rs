//! JSON bodies of requests. Field names match in any case, as in Go, and with or without `_`. Unknown fields are
//! refused: an ignored `TTL` would make a lock outlive its client.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Error, Value};

/// Parses a body. The fields of `T` must be named in lower case without `_`.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    serde_json::from_value(normalize_names(serde_json::from_slice(body)?)?)
}

fn normalize_names(value: Value) -> Result<Value, Error> {
    Ok(match value {
        Value::Array(all) => {
            Value::Array(all.into_iter().map(normalize_names).collect::<Result<_, _>>()?)
        }
        Value::Object(fields) => {
            let mut normalized = serde_json::Map::new();
            // As in Go, `null` counts as absent.
            for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
                let normalized_name = name.to_ascii_lowercase().replace('_', "");
                if normalized.insert(normalized_name, normalize_names(value)?).is_some() {
                    return Err(Error::custom(format!("{name:?} is given twice")));
                }
            }
            Value::Object(normalized)
        }
        other => other,
    })
}

/// A namespace or partition of Consul Enterprise. Only `default` is accepted.
#[derive(Debug, Default)]
pub(super) struct OnlyDefault;

impl<'de> Deserialize<'de> for OnlyDefault {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        match Option::<String>::deserialize(value)?.as_deref() {
            None | Some("" | "default") => Ok(Self),
            Some(other) => Err(D::Error::custom(format!(
                "{other:?}: a namespace or partition can only be `default`"
            ))),
        }
    }
}
