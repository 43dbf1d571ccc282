//! Reads the fields of a [document](Item) as leniently as Consul: names in any case, with or without `_`; a single value
//! in place of a list, and the other way around; numbers and durations as strings or numbers. Unknown fields are refused,
//! so that a misspelt `port` is noticed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use kv_catalog::Health;
use kv_common::duration;
use thiserror::Error;

use super::document::{Item, ItemData, at_line};

/// Why a definition is not accepted: one line that names the field and the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum DefinitionError {
    /// The definition has a mistake.
    #[error("{0}")]
    Invalid(String),
    /// The definition is right for Consul, and needs a feature that nodes lack.
    #[error("{0}")]
    Unsupported(String),
}

impl From<String> for DefinitionError {
    fn from(reason: String) -> Self {
        Self::Invalid(reason)
    }
}

/// A field of an object.
struct Field {
    /// Name in lower case without `_`.
    plain_name: String,
    /// Name as it was written.
    name: String,
    value: Item,
}

/// Fields of an object that have not been read yet. Empty values count as absent, as in Go.
pub(super) struct ObjectFields {
    /// Name of the object in error messages, such as `a service`.
    object_name: &'static str,
    /// Line where the object begins.
    line: usize,
    fields: Vec<Field>,
}

impl ObjectFields {
    pub(super) fn of(item: Item, object_name: &'static str) -> Result<Self, String> {
        let line = item.line;
        let wrong =
            || at_line(line, format_args!("{object_name} is an object with fields in braces"));
        // In HCL, and so in JSON that was made from it, an object may be wrapped in a list.
        let mut objects = items_of(item);
        let fields = match objects.pop().map(|object| object.data) {
            None => Vec::new(),
            Some(ItemData::Object(fields)) if objects.is_empty() => fields,
            Some(_) => return Err(wrong()),
        };
        let field =
            |(name, value): (String, Item)| Field { plain_name: plain_name(&name), name, value };
        let mut fields =
            Self { object_name, line, fields: fields.into_iter().map(field).collect() };
        // Nodes have no access control lists, and one namespace and partition.
        fields.skip(&["token"]);
        fields.fields.retain(|Field { plain_name, value, .. }| {
            let is_default = matches!(&value.data, ItemData::Text(text) if text == "default");
            !(is_default && matches!(&**plain_name, "namespace" | "partition"))
        });
        Ok(fields)
    }

    /// Error message about the object, with its line number if it comes from a file.
    pub(super) fn error(&self, reason: impl core::fmt::Display) -> String {
        at_line(self.line, reason)
    }

    /// Whether all fields that are left count as absent.
    pub(super) fn is_empty(&self) -> bool {
        self.fields.iter().all(|field| field.value.is_empty())
    }

    /// Whether a field is written, even if it counts as absent.
    pub(super) fn has(&self, name: &str) -> bool {
        self.fields.iter().any(|field| field.plain_name == name)
    }

    /// Lets the field `from` count as `to`.
    pub(super) fn rename(&mut self, from: &str, to: &str) {
        let named = self.fields.iter_mut().filter(|field| field.plain_name == from);
        named.for_each(|field| to.clone_into(&mut field.plain_name));
    }

    /// Drops fields that have no meaning here.
    pub(super) fn skip(&mut self, names: &[&str]) {
        self.fields.retain(|field| !names.contains(&&*field.plain_name));
    }

    /// Drops a field if it is what Go writes for a struct in which nothing is set.
    pub(super) fn skip_zero(&mut self, name: &str) {
        self.fields.retain(|field| field.plain_name != name || !field.value.is_zero());
    }

    /// Takes all fields of a name, with the name as it was written.
    pub(super) fn take(&mut self, name: &str) -> Vec<(String, Item)> {
        let taken = self.fields.extract_if(.., |field| field.plain_name == name);
        taken
            .filter(|field| !field.value.is_empty())
            .map(|field| (field.name, field.value))
            .collect()
    }

    /// Takes the items of the fields `check` and `checks`.
    pub(super) fn take_checks(&mut self) -> Vec<Item> {
        let fields = ["check", "checks"].into_iter().flat_map(|name| self.take(name));
        fields.flat_map(|(_, item)| items_of(item)).collect()
    }

    /// Takes a field that may be given once, and converts it with `read`. An absent field is the default value.
    pub(super) fn one<T: Default>(
        &mut self,
        name: &str,
        read: impl FnOnce(Item) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut found = self.take(name);
        let Some((written, item)) = found.pop() else { return Ok(T::default()) };
        if !found.is_empty() {
            return Err(item.error(format_args!("`{written}` is given twice")));
        }
        let line = item.line;
        read(item).map_err(|reason| {
            let has_line = reason.starts_with("line ");
            if has_line { reason } else { at_line(line, format_args!("`{written}`: {reason}")) }
        })
    }

    /// Takes a map. HCL may write it as several blocks.
    pub(super) fn map<T>(
        &mut self,
        name: &str,
        read: impl Fn(Item) -> Result<T, String>,
    ) -> Result<BTreeMap<String, T>, String> {
        let mut map = BTreeMap::new();
        for (written, blocks) in self.take(name) {
            for Item { line, data } in items_of(blocks) {
                let wrong = |reason: &str| at_line(line, format_args!("`{written}`: {reason}"));
                let ItemData::Object(fields) = data else {
                    return Err(wrong("an object with names and values is expected here"));
                };
                for (key, value) in fields {
                    let value = read(value)
                        .map_err(|it| if it.starts_with("line ") { it } else { wrong(&it) });
                    map.insert(key, value?);
                }
            }
        }
        Ok(map)
    }

    pub(super) fn text(&mut self, name: &str) -> Result<String, String> {
        self.one(name, text)
    }

    pub(super) fn number<T: core::str::FromStr + Default>(
        &mut self,
        name: &str,
    ) -> Result<T, String> {
        self.one(name, |item| {
            let digits = text(item)?;
            // Programs that have only floating-point numbers write 8080.0.
            let whole = digits.strip_suffix(".0").unwrap_or(&digits);
            whole.parse().map_err(|_| format!("{digits} is out of range, or no whole number"))
        })
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<bool, String> {
        self.one(name, |item| match &*text(item)?.to_ascii_lowercase() {
            "true" | "t" | "1" => Ok(true),
            "false" | "f" | "0" => Ok(false),
            other => Err(format!("write true or false, not {other:?}")),
        })
    }

    /// Takes a duration, as text. Programs in Go send a number of nanoseconds.
    pub(super) fn duration(&mut self, name: &str) -> Result<String, String> {
        self.one(name, |item| {
            let is_number = matches!(item.data, ItemData::Number(_));
            let written = text(item)?;
            let wrong = || format!("{written} is no time: write 10s or 1m30s");
            if !is_number {
                return duration::parse(&written).map(|_| written.clone()).ok_or_else(wrong);
            }
            let time =
                written.parse().ok().map(|nanos: f64| Duration::try_from_secs_f64(nanos / 1e9));
            // Whoever writes 10 means seconds, not nanoseconds.
            let time = time.and_then(Result::ok).filter(|time| time.as_millis() > 0);
            time.map(duration::format).ok_or_else(wrong)
        })
    }

    /// Takes the status of a check.
    pub(super) fn health(&mut self, name: &str) -> Result<Option<Health>, String> {
        self.one(name, |item| {
            let word = text(item)?.to_ascii_lowercase();
            let all = [Health::Passing, Health::Warning, Health::Critical];
            let found = all.into_iter().find(|health| health.name() == word);
            found
                .map(Some)
                .ok_or_else(|| format!("write passing, warning or critical, not {word:?}"))
        })
    }

    /// Refuses fields that stand for features of Consul that nodes lack.
    pub(super) fn refuse(&mut self, names: &[&str], why: &str) -> Result<(), DefinitionError> {
        match names.iter().flat_map(|name| self.take(name)).next() {
            Some((written, item)) => {
                let reason = item.error(format_args!("`{written}` is not supported: {why}"));
                Err(DefinitionError::Unsupported(reason))
            }
            None => Ok(()),
        }
    }

    /// Refuses fields that have not been read.
    pub(super) fn end(mut self) -> Result<(), DefinitionError> {
        self.refuse(&["namespace", "partition", "peername"], "there is only the default one")?;
        let Some(Field { name, value, .. }) = self.fields.iter().find(|it| !it.value.is_empty())
        else {
            return Ok(());
        };
        Err(value.error(format_args!("unknown field `{name}` of {}", self.object_name)).into())
    }
}

/// Name in lower case without `_`.
pub(super) fn plain_name(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "")
}

/// Items of a list. Any other value counts as a list of one.
pub(super) fn items_of(item: Item) -> Vec<Item> {
    match item.data {
        ItemData::Null => Vec::new(),
        ItemData::List(items) => items,
        _ => vec![item],
    }
}

/// Reads a string as it is. Numbers and booleans are accepted, too.
pub(super) fn exact_text(item: Item) -> Result<String, String> {
    match item.data {
        ItemData::Text(text) | ItemData::Number(text) => Ok(text),
        ItemData::Flag(flag) => Ok(flag.to_string()),
        ItemData::Null => Ok(String::new()),
        _ => Err("a text is expected here".to_owned()),
    }
}

/// Reads a string, without surrounding white space.
pub(super) fn text(item: Item) -> Result<String, String> {
    exact_text(item).map(|text| text.trim().to_owned())
}

pub(super) fn texts(item: Item) -> Result<Vec<String>, String> {
    items_of(item).into_iter().map(text).collect()
}

/// Reads an IP address or a host name, which DNS can answer.
pub(super) fn address(item: Item) -> Result<String, String> {
    let address = text(item)?;
    match address.parse::<IpAddr>() {
        Ok(ip) if ip.to_canonical().is_unspecified() => Err(format!(
            "no client can connect to {address}: leave `address` out to use the node's"
        )),
        Err(_) if address.contains(|sign: char| sign.is_whitespace() || ":/[]".contains(sign)) => {
            Err(format!(
                "{address:?} is neither an IP address nor a host name: write the port as `port`"
            ))
        }
        _ => Ok(address),
    }
}

impl Item {
    /// Whether the value counts as absent.
    fn is_empty(&self) -> bool {
        match &self.data {
            ItemData::Null | ItemData::Flag(false) => true,
            ItemData::Flag(true) => false,
            ItemData::Number(digits) => digits == "0",
            ItemData::Text(text) => text.is_empty(),
            ItemData::List(items) => items.is_empty(),
            ItemData::Object(fields) => fields.is_empty(),
        }
    }

    fn is_zero(&self) -> bool {
        match &self.data {
            ItemData::Object(fields) => fields.iter().all(|(_, value)| value.is_zero()),
            ItemData::Text(text) if text == "0s" => true,
            _ => self.is_empty(),
        }
    }
}
