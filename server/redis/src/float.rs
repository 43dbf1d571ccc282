//! Floating-point numbers, as Redis parses, adds and formats them.

use rustc_apfloat::Float as _;
use rustc_apfloat::ieee::X87DoubleExtended;

/// Maximum length of a number in bytes.
pub(crate) const LEN_MAX: usize = 5 << 10;

/// Returns whether a string is a plain number such as `-1.5e3`, and not a form that only some languages accept, such as
/// `nan` or hexadecimal digits.
fn is_plain(text: &str) -> bool {
    let (number, exponent) = match text.split_once(['e', 'E']) {
        Some((number, exponent)) => (number, Some(exponent)),
        None => (text, None),
    };
    let unsigned = |text: &str| text.strip_prefix(['+', '-']).unwrap_or(text).to_owned();
    let digits = unsigned(number);
    let (whole, part) = digits.split_once('.').unwrap_or((&digits, ""));
    let all_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    all_digits(whole)
        && all_digits(part)
        && whole.len() + part.len() > 0
        && exponent.is_none_or(|exponent| {
            let exponent = unsigned(exponent);
            !exponent.is_empty() && all_digits(&exponent)
        })
}

fn infinity(text: &str) -> Option<f64> {
    let (sign, text) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text.strip_prefix('+').unwrap_or(text)),
    };
    let is_infinity = text.eq_ignore_ascii_case("inf") || text.eq_ignore_ascii_case("infinity");
    is_infinity.then_some(sign * f64::INFINITY)
}

/// Parses a number. The result is never NaN.
#[must_use]
pub fn read(bytes: &[u8]) -> Option<f64> {
    let text = core::str::from_utf8(bytes).ok().filter(|text| text.len() <= LEN_MAX)?;
    if let Some(infinity) = infinity(text) {
        return Some(infinity);
    }
    let number: f64 = text.parse().ok().filter(|_| is_plain(text))?;
    // Numbers that overflow or underflow are rejected.
    let digits = text.split(['e', 'E']).next().unwrap_or_default();
    let is_zero = digits.bytes().all(|byte| !(b'1'..=b'9').contains(&byte));
    (number.is_finite() && (number != 0.0 || is_zero)).then_some(number)
}

/// Parses a number where Redis uses C's `strtod`: leading blanks are skipped, the number ends at a zero byte, and an
/// empty string is 0.
#[must_use]
pub fn read_loosely(bytes: &[u8]) -> Option<f64> {
    match bytes.split(|&byte| byte == 0).next().unwrap_or_default() {
        [] => Some(0.0),
        number => read(number.trim_ascii_start()),
    }
}

/// Formats a number with the fewest digits that are parsed to the same number. The choice between `0.001` and `1e-7` is
/// that of Redis 7.2.
#[must_use]
pub fn show(number: f64) -> String {
    /// Integers up to this size have all their digits.
    const INTEGER_MAX: f64 = (1_u64 << 62) as f64;
    if !number.is_finite() {
        return show_digits(number, 1);
    }
    if number.fract() == 0.0 && number.abs() <= INTEGER_MAX {
        return format!("{number:.0}");
    }
    let text = format!("{number:e}");
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i64 = exponent.parse().unwrap_or(0);
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).fold(0, |count, _| count + 1);
    // Power of ten of the last digit.
    let last = exponent + 1 - digits;
    let is_plain = if last >= 0 { last < 8 } else { last > -7 || exponent.abs() < 4 };
    if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+}") }
}

/// Formats a number like `%g` in C, with a number of digits from 1 to 17.
#[must_use]
pub fn show_digits(number: f64, digits_max: i32) -> String {
    if number.is_nan() {
        return if number.is_sign_negative() { "-nan" } else { "nan" }.to_owned();
    }
    if number.is_infinite() {
        return if number > 0.0 { "inf" } else { "-inf" }.to_owned();
    }
    let behind = usize::try_from(digits_max - 1).unwrap_or(0);
    let text = format!("{number:.behind$e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trim = |text: &str| text.trim_end_matches('0').trim_end_matches('.').to_owned();
    if (-4..digits_max).contains(&exponent) {
        let after = usize::try_from(digits_max - 1 - exponent).unwrap_or(0);
        let text = format!("{number:.after$}");
        return if after == 0 { text } else { trim(&text) };
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", trim(digits), exponent.abs())
}

// ── Sums ────────────────────────────────────────────────────────────────────────────────────────

/// Error when adding two numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SumError {
    /// The first operand is not a number.
    First,
    /// The second operand is not a number.
    Second,
    /// The sum is infinite or NaN.
    Infinite,
}

/// Adds two numbers like `INCRBYFLOAT`, with the 64 binary digits of x86's `long double`. Returns the sum with up to 17
/// digits behind the point.
///
/// # Errors
///
/// An operand is not a number, or the sum is infinite.
pub fn add(a: &[u8], b: &[u8]) -> Result<String, SumError> {
    let read = |bytes: &[u8]| {
        let text = core::str::from_utf8(bytes).ok().filter(|text| text.len() <= LEN_MAX)?;
        if let Some(infinity) = infinity(text) {
            let infinite = X87DoubleExtended::INFINITY;
            return Some(if infinity < 0.0 { -infinite } else { infinite });
        }
        let number = text.parse::<X87DoubleExtended>().ok().filter(|_| is_plain(text))?;
        number.is_finite().then_some(number)
    };
    let sum = (read(a).ok_or(SumError::First)? + read(b).ok_or(SumError::Second)?).value;
    if sum.is_finite() { Ok(show_long(sum)) } else { Err(SumError::Infinite) }
}

/// Formats a number like `%.17Lf` in C, without trailing zeros.
fn show_long(number: X87DoubleExtended) -> String {
    const PLACES: usize = 17;
    // More digits than any `long double` has, so that nothing is rounded yet.
    let exact = format!("{number:20000.20000}");
    let (sign, exact) = exact.strip_prefix('-').map_or(("", &*exact), |rest| ("-", rest));
    let (whole, part) = exact.split_once('.').unwrap_or((exact, ""));
    let mut digits: Vec<u8> = whole.bytes().chain(part.bytes().take(PLACES)).collect();
    let rest = part.get(PLACES..).unwrap_or_default().as_bytes();
    let is_odd = digits.last().is_some_and(|digit| digit % 2 == 1);
    let rounds_up = match rest {
        [b'5', more @ ..] => is_odd || more.iter().any(|&digit| digit != b'0'),
        [first, ..] => *first > b'5',
        [] => false,
    };
    if rounds_up {
        let nines = digits.iter().rev().take_while(|&&digit| digit == b'9').count();
        let start = digits.len() - nines;
        digits[start..].fill(b'0');
        match start.checked_sub(1) {
            Some(last) => digits[last] += 1,
            None => digits.insert(0, b'1'),
        }
    }
    let places = part.len().min(PLACES);
    let text = String::from_utf8_lossy(&digits);
    let (whole, part) = text.split_at(text.len() - places);
    let part = part.trim_end_matches('0');
    let (sign, point) = (
        if whole == "0" && part.is_empty() { "" } else { sign },
        if part.is_empty() { "" } else { "." },
    );
    format!("{sign}{whole}{point}{part}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_as_in_redis() {
        for (number, text) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (3.0, "3"),
            (0.1, "0.1"),
            (0.1 + 0.2, "0.30000000000000004"),
            (-1.5e-5, "-0.000015"),
            (1.25e-5, "1.25e-5"),
            (1e17, "100000000000000000"),
            (3e20, "3e+20"),
            (12_345_678_901_234_567.0, "12345678901234568"),
            (f64::INFINITY, "inf"),
        ] {
            assert_eq!(show(number), text);
        }
    }

    #[test]
    fn only_plain_numbers_are_parsed() {
        for (text, number) in
            [("1", 1.0), ("+1.5e1", 15.0), (".5", 0.5), ("5.", 5.0), ("-inf", f64::NEG_INFINITY)]
        {
            assert!(
                read(text.as_bytes()).is_some_and(|read| read.total_cmp(&number).is_eq()),
                "{text}"
            );
        }
        for text in ["", " 1", "1 ", "nan", "1e400", "1e-400", "1e", "e1", ".", "--1", "1_0"] {
            assert_eq!(read(text.as_bytes()), None, "{text}");
            assert_eq!(add(text.as_bytes(), b"1").is_ok(), text.ends_with("00"), "{text}");
        }
    }

    #[test]
    fn sums_are_those_of_redis() {
        for (a, b, sum) in [
            ("3", "1.1", "4.1"),
            ("0.1", "0.2", "0.3"),
            ("10.50", "0.1", "10.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("-1", "1", "0"),
            ("0", "-0.5", "-0.5"),
            ("0.999999999999999999", "0", "1"),
            ("17179869184", "1.5", "17179869185.5"),
        ] {
            assert_eq!(add(a.as_bytes(), b.as_bytes()).as_deref(), Ok(sum), "{a} + {b}");
        }
        assert_eq!(add(b"inf", b"1"), Err(SumError::Infinite));
    }
}
