//! Query parameters, as bytes: keys and values need not be text. HTML forms use the same format.

use core::time::Duration;
use std::borrow::Cow;
use std::sync::{Mutex, PoisonError};

use axum::body::Bytes;
use axum::http::Uri;
use percent_encoding::percent_decode;
use thiserror::Error;
use tokio::time::Instant;

use crate::duration;
use crate::throttle::Throttle;

/// Error in a query string: one line that names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum QueryError {
    /// A percent sign without two hexadecimal digits.
    #[error("`%` is followed by no two hexadecimal digits: write a percent sign as %25")]
    BadEscape,
    /// A parameter occurs more than once.
    #[error("`{0}` is given more than once: leave one, and write `&` inside a value as %26")]
    Repeated(&'static str),
    /// An unknown parameter, most often the rest of a value with an unescaped `&`.
    #[error("`{given}` is no field here, only {known}: write `&` inside a value as %26")]
    Unknown {
        /// Name in the request.
        given: String,
        /// Names that the route accepts.
        known: String,
    },
    /// A parameter of a route that has none.
    #[error(
        "this request takes no parameters, so nothing was changed: remove `{0}`, or write `?` inside a key as %3F"
    )]
    Unexpected(String),
    /// An unknown parameter that differs from a known name by a typing error.
    #[error("unknown parameter `{given}`: did you mean `{meant}`?")]
    Misspelt {
        /// Name in the request.
        given: String,
        /// Most similar name that the route accepts.
        meant: &'static str,
    },
    /// A value is not an unsigned integer.
    #[error("`{0}` is not a whole number: write it as ?{0}=5")]
    NotANumber(&'static str),
    /// A value is not a boolean.
    #[error("`{0}` is not a boolean: write ?{0}=true or ?{0}=false")]
    NotABoolean(&'static str),
    /// A value is not a duration.
    #[error("`{0}` is not a duration with its unit: write it as ?{0}=10s")]
    NotADuration(&'static str),
}

/// The known parameters of a request, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryParams {
    values: Vec<(&'static str, Bytes)>,
    /// First ignored parameter that resembles a known name.
    misspelt: Option<QueryError>,
}

#[expect(clippy::missing_errors_doc, reason = "the variants of `QueryError` describe the errors")]
impl QueryParams {
    /// Parses the query of one of the project's own routes. Refuses parameters that are not in `known`, and percent signs
    /// that encode nothing: both usually mean that a value was not encoded.
    pub fn read(query: Option<&str>, known: &[&'static str]) -> Result<Self, QueryError> {
        let is_escape =
            |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        if !query.unwrap_or_default().split('%').skip(1).all(is_escape) {
            return Err(QueryError::BadEscape);
        }
        let (params, unknown) = Self::partition(query, known);
        match unknown.into_iter().next() {
            Some(given) => Err(QueryError::Unknown { given, known: known.join(" and ") }),
            None => Ok(params),
        }
    }

    /// Refuses every parameter, for one of the project's own routes that changes something and has no parameters.
    pub fn expect_none(query: Option<&str>) -> Result<(), QueryError> {
        let (_, unknown) = Self::partition(query, &[]);
        unknown.into_iter().next().map_or(Ok(()), |given| Err(QueryError::Unexpected(given)))
    }

    /// Parses the query of a route of Consul's API. Ignores parameters that are not in `known`, as Consul does, but logs
    /// a warning if one looks misspelt.
    #[must_use]
    pub fn read_consul(query: Option<&str>, known: &[&'static str]) -> Self {
        static THROTTLE: Mutex<Throttle> = Mutex::new(Throttle::new());
        let (mut params, unknown) = Self::partition(query, known);
        params.misspelt = unknown.into_iter().find_map(|given| {
            let meant = known.iter().find(|known| is_misspelling(&given, known))?;
            Some(QueryError::Misspelt { given, meant })
        });
        if let Some(QueryError::Misspelt { given, meant }) = &params.misspelt
            && let Some(suppressed) =
                THROTTLE.lock().unwrap_or_else(PoisonError::into_inner).pass(Instant::now())
        {
            tracing::warn!(?given, meant, suppressed, "a request has a misspelt query parameter");
        }
        params
    }

    /// Picks some parameters from a query that is parsed in full elsewhere, such as that of a forwarded request.
    #[must_use]
    pub fn pick(query: Option<&str>, names: &[&'static str]) -> Self {
        Self::partition(query, names).0
    }

    /// Returns the known parameters, and the names of the rest.
    fn partition(query: Option<&str>, known: &[&'static str]) -> (Self, Vec<String>) {
        let (mut params, mut unknown) = (Self::default(), Vec::new());
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name);
            match known.iter().find(|known| known.as_bytes() == &*name) {
                Some(name) => params.values.push((name, decode(value).into_owned().into())),
                None => unknown.push(String::from_utf8_lossy(&name).into_owned()),
            }
        }
        (params, unknown)
    }

    /// Fails if an ignored parameter looks misspelt. For requests that would do harm without that parameter.
    pub fn check_spelling(&self) -> Result<(), QueryError> {
        self.misspelt.clone().map_or(Ok(()), Err)
    }

    /// Returns whether a parameter is present, with any value.
    #[must_use]
    pub fn has(&self, name: &'static str) -> bool {
        self.all(name).next().is_some()
    }

    /// Returns the value of a parameter that may occur at most once.
    pub fn one(&self, name: &'static str) -> Result<Option<Bytes>, QueryError> {
        let mut values = self.all(name);
        match (values.next(), values.next()) {
            (_, Some(_)) => Err(QueryError::Repeated(name)),
            (value, None) => Ok(value.cloned()),
        }
    }

    /// Returns all values of a parameter.
    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &Bytes> {
        self.values.iter().filter(move |(known, _)| *known == name).map(|(_, value)| value)
    }

    /// Returns all parameters except those in `names`.
    #[must_use]
    pub fn without(&self, names: &[&str]) -> Vec<(&'static str, &Bytes)> {
        let rest = self.values.iter().filter(|(name, _)| !names.contains(name));
        rest.map(|(name, value)| (*name, value)).collect()
    }

    /// Returns a parameter as text. Invalid UTF-8 is replaced.
    pub fn text(&self, name: &'static str) -> Result<Option<String>, QueryError> {
        Ok(self.one(name)?.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// Returns a parameter as a number; 0 if it is absent.
    pub fn number(&self, name: &'static str) -> Result<u64, QueryError> {
        Ok(self.optional_number(name)?.unwrap_or_default())
    }

    /// Returns a parameter as a number.
    pub fn optional_number(&self, name: &'static str) -> Result<Option<u64>, QueryError> {
        let parse = |text: String| text.parse().map_err(|_| QueryError::NotANumber(name));
        self.text(name)?.map(parse).transpose()
    }

    /// Returns a parameter as a boolean, in any spelling of Go's `strconv.ParseBool`. A name without a value is `true`.
    pub fn boolean(&self, name: &'static str) -> Result<Option<bool>, QueryError> {
        let parse = |text: String| match text.as_str() {
            "" | "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
            "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
            _ => Err(QueryError::NotABoolean(name)),
        };
        self.text(name)?.map(parse).transpose()
    }

    /// Returns a parameter as a duration in Go's format. An empty value counts as absent, as in Consul.
    pub fn duration(&self, name: &'static str) -> Result<Option<Duration>, QueryError> {
        let parse = |text: String| duration::parse(&text).ok_or(QueryError::NotADuration(name));
        self.text(name)?.filter(|text| !text.is_empty()).map(parse).transpose()
    }
}

/// Returns whether `given` is `known` in another case or with one typing error; two in names of eight letters or more.
fn is_misspelling(given: &str, known: &str) -> bool {
    let errors_max = if known.len() < 8 { 1 } else { 2 };
    // Lengths come first, so that a long name in a request costs nothing.
    given.len().abs_diff(known.len()) <= errors_max
        && strsim::osa_distance(&given.to_ascii_lowercase(), known) <= errors_max
}

/// Decodes a name or value: `+` is a space, `%xx` is any byte.
fn decode(text: &str) -> Cow<'_, [u8]> {
    if text.contains('+') {
        return Cow::Owned(percent_decode(text.replace('+', " ").as_bytes()).collect());
    }
    percent_decode(text.as_bytes()).into()
}

/// Returns `uri` without the parameter `name`, and with one such parameter at the end if there is a `value`. The value
/// must need no percent-encoding.
#[must_use]
pub fn replace_param(uri: &Uri, name: &str, value: Option<&str>) -> Uri {
    let is_kept = |pair: &&str| {
        !pair.is_empty() && *decode(pair.split('=').next().unwrap_or_default()) != *name.as_bytes()
    };
    let added = value.map(|value| format!("{name}={value}"));
    let kept = uri.query().unwrap_or_default().split('&').filter(is_kept);
    let query = kept.chain(added.as_deref()).collect::<Vec<_>>().join("&");
    let separator = if query.is_empty() { "" } else { "?" };
    // Only a URI at the limit of its length can become invalid, by growing.
    format!("{}{separator}{query}", uri.path()).parse().unwrap_or_else(|_| uri.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn val(query: &str) -> Result<Option<Bytes>, QueryError> {
        QueryParams::read(Some(query), &["key", "val"])?.one("val")
    }

    #[test]
    fn values_may_hold_any_byte() {
        for (query, value) in [
            ("val=%ff%00", &b"\xff\x00"[..]),
            ("key=k&val=dark+green%20%2B", b"dark green +"),
            ("val=a=b&&key", b"a=b"),
            ("v%61l=%C3%a9", "\u{e9}".as_bytes()),
            ("val=\u{e9}", "\u{e9}".as_bytes()),
            ("val=salt%26pepper", b"salt&pepper"),
            ("val", b""),
        ] {
            assert_eq!(val(query).unwrap().unwrap(), value, "{query}");
        }
        assert_eq!(val("key=val"), Ok(None));
        assert_eq!(val(""), Ok(None));
    }

    #[test]
    fn ambiguous_queries_are_refused() {
        assert_eq!(val("val=1&val=1"), Err(QueryError::Repeated("val")));
        let cut = val("key=k&val=salt&pepper").unwrap_err().to_string();
        assert!(cut.starts_with("`pepper` is no field here, only key and val"), "{cut}");
        assert!(cut.contains("%26"), "{cut}");
        for query in ["val=100%", "val=%4", "val=%zz", "%=1", "val=%%41"] {
            assert_eq!(val(query), Err(QueryError::BadEscape), "{query}");
        }
    }

    #[test]
    fn numbers_are_whole() {
        let after = |query| QueryParams::read(query, &["after"]).unwrap().number("after");
        assert_eq!((after(Some("after=7")), after(None)), (Ok(7), Ok(0)));
        for query in ["after=", "after=-1", "after=x", "after=%ff", "after=99999999999999999999"] {
            assert_eq!(after(Some(query)), Err(QueryError::NotANumber("after")), "{query}");
        }
    }

    #[test]
    fn booleans_are_read_as_go_reads_them() {
        let passing =
            |query| QueryParams::read_consul(Some(query), &["passing"]).boolean("passing");
        for query in
            ["passing", "passing=", "passing=1", "passing=t", "passing=True", "passing=TRUE"]
        {
            assert_eq!(passing(query), Ok(Some(true)), "{query}");
        }
        for query in ["passing=0", "passing=F", "passing=false", "passing=False"] {
            assert_eq!(passing(query), Ok(Some(false)), "{query}");
        }
        assert_eq!(passing(""), Ok(None));
        for query in ["passing=yes", "passing=tRUE", "passing=2"] {
            assert_eq!(passing(query), Err(QueryError::NotABoolean("passing")), "{query}");
        }
    }

    #[test]
    fn consuls_api_ignores_unknown_parameters_and_notes_misspelt_ones() {
        let read =
            |query| QueryParams::read_consul(Some(query), &["acquire", "cas", "wait-in-line"]);
        for query in ["", "&&", "wait=5s&pretty", "_=1700000000", "new-option=%zz&%ff"] {
            assert_eq!(read(query), QueryParams::default(), "{query}");
        }
        assert_eq!(read("other&c%61s=7").optional_number("cas"), Ok(Some(7)));
        for (query, meant) in
            [("aquire=x", "acquire"), ("CAS=1", "cas"), ("wait_in_line=1s", "wait-in-line")]
        {
            let params = read(query);
            assert!(!params.has(meant));
            assert!(params.check_spelling().unwrap_err().to_string().contains(meant), "{query}");
        }
    }
}
