//! Warnings about the certificates of this process that have expired, or soon will.

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use rumormill_lock::tls::{Loader, Source};

use crate::metrics::Metrics;

/// Maximum time before its end from which a certificate counts as expiring. Two weeks outlast a holiday.
const NOTICE_MAX: Duration = Duration::from_secs(14 * 86_400);
/// A short-lived certificate counts as expiring in the last fifth of its life. Tools renew it when a third is left.
const NOTICE_DIVISOR: u32 = 5;
/// Delay of the first check, so that the server has opened its ports.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(1);
/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Number of checks after which a warning is repeated.
const CHECKS_PER_REMINDER: usize = 60;

/// DER tag of a certificate's optional version.
const VERSION_TAG: u8 = 0xa0;

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Validity {
    start: SystemTime,
    end: SystemTime,
}

impl Validity {
    /// Reads the period from a certificate in DER (RFC 5280, section 4.1). The TLS library has no accessor for it.
    fn read(mut der: &[u8]) -> Option<Self> {
        let mut certificate = take_element(&mut der)?;
        let mut fields = take_element(&mut certificate)?;
        // The version, the serial number, the signature's algorithm and the issuer come first.
        for _ in 0..3 + usize::from(fields.first() == Some(&VERSION_TAG)) {
            take_element(&mut fields)?;
        }
        let mut times = take_element(&mut fields)?;
        let start = parse_time(take_element(&mut times)?)?;
        Some(Self { start, end: parse_time(take_element(&mut times)?)? })
    }

    /// Returns whether the certificate has expired, or soon will.
    fn is_expiring(self, now: SystemTime) -> bool {
        let life = self.end.duration_since(self.start).unwrap_or_default();
        now + (life / NOTICE_DIVISOR).min(NOTICE_MAX) >= self.end
    }
}

/// Removes the first element from a DER sequence, and returns the element's content.
fn take_element<'a>(der: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (&[_tag, first], rest) = der.split_first_chunk()?;
    // From 128 on, the first byte gives the number of bytes that hold the length.
    let (len_bytes, rest) = rest.split_at_checked(first.saturating_sub(128).into())?;
    let long_len = len_bytes.iter().fold(0, |len: usize, &byte| (len << 8) | usize::from(byte));
    let (content, rest) =
        rest.split_at_checked(if first < 128 { first.into() } else { long_len })?;
    *der = rest;
    Some(content)
}

/// Parses `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`. A time before 1970 counts as 1970.
fn parse_time(text: &[u8]) -> Option<SystemTime> {
    let text = str::from_utf8(text).ok().filter(|text| text.is_ascii())?;
    let (year, rest) = text.split_at(text.len().checked_sub("MMDDhhmmssZ".len())?);
    let year: u16 = match year.parse().ok()? {
        short @ 0..50 => 2000 + short,
        short @ 50..100 => 1900 + short,
        long => long,
    };
    let [month, day, hour, minute, second] = [0, 2, 4, 6, 8].map(|at| &rest[at..at + 2]);
    let year = year.max(1970);
    humantime::parse_rfc3339(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z")).ok()
}

/// Returns, for each file in use, the validity of the certificate with which the file becomes useless.
///
/// A chain needs all of its certificates. A file of authorities often keeps an old authority beside its successor.
fn read_validities() -> BTreeMap<PathBuf, Validity> {
    let read = |loader: &Loader| {
        let content = loader.content();
        let all = content.certs.iter().filter_map(|der| Validity::read(der));
        let decisive = match loader.source() {
            Source::Authorities(_) => all.max_by_key(|validity| validity.end),
            _ => all.min_by_key(|validity| validity.end),
        };
        Some((loader.source().path().to_owned(), decisive?))
    };
    Loader::all().iter().filter_map(|loader| read(loader)).collect()
}

/// Returns a line for each loaded file whose certificate has expired, or soon will.
#[must_use]
pub fn warnings() -> Vec<String> {
    let now = UNIX_EPOCH + rumormill_net::wall_clock();
    let expiring = read_validities().into_iter().filter(|(_, validity)| validity.is_expiring(now));
    let describe = |(path, Validity { end, .. }): (PathBuf, Validity)| {
        let verb = if end <= now { "has expired" } else { "expires soon," };
        let end = humantime::format_rfc3339_seconds(end);
        format!("the certificate in {} {verb} at {end}: renew it", path.display())
    };
    expiring.map(describe).collect()
}

/// Starts a thread that logs the [`warnings`] when they change, and once an hour.
pub fn log_warnings() {
    let watch = || {
        let mut logged = Vec::new();
        std::thread::sleep(FIRST_CHECK_AFTER);
        for check in (0..CHECKS_PER_REMINDER).cycle() {
            let present = warnings();
            for warning in present.iter().filter(|it| check == 0 || !logged.contains(*it)) {
                tracing::warn!("{}", crate::escape::escape(warning));
            }
            logged = present;
            std::thread::sleep(CHECK_INTERVAL);
        }
    };
    if let Err(error) = std::thread::Builder::new().name("certificates".to_owned()).spawn(watch) {
        tracing::warn!(%error, "the log will not warn of expiring certificates");
    }
}

/// Adds the metrics about the expiry of certificates.
pub fn add_metrics(metrics: &mut Metrics) {
    let help = "Files in use whose TLS certificate has expired, or soon will.";
    metrics.add("tls_certificates_expiring", help, warnings().len() as u64);
    let end = read_validities().into_values().map(|validity| validity.end).min();
    let end = end.and_then(|end| end.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    let help = "Time at which the first TLS certificate in use expires, since the Unix epoch; 0 without TLS.";
    metrics.add("tls_expiry_timestamp_seconds", help, end.as_secs());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_of_time_are_read() {
        let time = |text: &str| humantime::parse_rfc3339(text).ok();
        assert_eq!(parse_time(b"491231235958Z"), time("2049-12-31T23:59:58Z"));
        assert_eq!(parse_time(b"990102030405Z"), time("1999-01-02T03:04:05Z"));
        assert_eq!(parse_time(b"99991231235959Z"), time("9999-12-31T23:59:59Z"));
        for wrong in [&b""[..], b"1231235958Z", b"491331235958Z", b"49123123595\xffZ"] {
            assert_eq!(parse_time(wrong), None);
        }
    }

    #[test]
    fn the_notice_depends_on_the_length_of_the_life() {
        let day = |number: u64| UNIX_EPOCH + Duration::from_secs(number * 86_400);
        for (life, first_notice) in [(10, 8), (365, 351)] {
            let validity = Validity { start: day(0), end: day(life) };
            assert!(!validity.is_expiring(day(first_notice - 1)));
            assert!(validity.is_expiring(day(first_notice)) && validity.is_expiring(day(life + 1)));
        }
    }

    proptest::proptest! {
        #[test]
        fn no_bytes_cause_a_panic(der: Vec<u8>) {
            let _ = (Validity::read(&der), parse_time(&der));
        }
    }
}
