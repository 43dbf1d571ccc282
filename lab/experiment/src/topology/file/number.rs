//! Numbers as people and spreadsheets of all countries write them: `1250.5`, `1.250,5`, `1,250.5`, `1 250,5` and
//! `1'250.5` are the same.

use std::borrow::Cow;

/// Signs between thousands, apart from point and comma: spaces of three widths, and apostrophes.
const GROUP_SIGNS: [char; 6] = [' ', '\u{a0}', '\u{2009}', '\u{202f}', '\'', '’'];

/// Decimal signs that occur in a column beyond doubt. They decide how an unclear number such as `1.250` is read there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DecimalSigns {
    has_point: bool,
    has_comma: bool,
    /// Whether a number above zero has no sign, so that the column has no fixed number of decimals.
    has_whole: bool,
}

/// Decimal sign of a single number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DecimalSign {
    /// The number contains neither a point nor a comma.
    Absent,
    /// The only possible decimal sign, which the number may lack: `1.250.000` has thousands, so its decimals would follow
    /// a comma.
    Known(char),
    /// Three digits follow the only sign. It separates either decimals or thousands.
    Unclear(char),
}

impl DecimalSigns {
    /// Collects the decimal signs of a column. Ignores text that is not a number.
    pub(super) fn of(numbers: impl Iterator<Item = impl AsRef<str>>) -> Self {
        let mut signs = Self::default();
        numbers.for_each(|number| signs.add(number.as_ref()));
        signs
    }

    /// Adds a further number of the column.
    pub(super) fn add(&mut self, number: &str) {
        let number = number.trim();
        match DecimalSign::of(mantissa(number)) {
            DecimalSign::Known(_) if self.parse(number).is_none() => {}
            DecimalSign::Known('.') => self.has_point = true,
            DecimalSign::Known(_) => self.has_comma = true,
            DecimalSign::Absent if !self.has_whole => {
                self.has_whole = self.parse(number).is_some_and(|number| number > 0.0);
            }
            DecimalSign::Absent | DecimalSign::Unclear(_) => {}
        }
    }

    /// Takes the point for the decimal sign, unless the column has decimal commas.
    pub(super) const fn or_point(self) -> Self {
        Self { has_point: self.has_point || !self.has_comma, ..self }
    }

    /// Takes the comma for the decimal sign if all numbers of the column have three digits behind their sign.
    pub(super) const fn or_comma(self) -> Self {
        Self { has_comma: self.has_comma || !(self.has_point || self.has_whole), ..self }
    }

    /// Parses a number of this column. `None` for other text, and for ambiguous numbers.
    pub(super) fn parse(self, text: &str) -> Option<f64> {
        let text = text.trim();
        let mantissa = mantissa(text);
        let decimal_sign = match DecimalSign::of(mantissa) {
            DecimalSign::Absent => '.',
            DecimalSign::Known(sign) => sign,
            DecimalSign::Unclear(sign) => self.resolve(sign)?,
        };
        if !mantissa.ends_with(|letter: char| letter.is_ascii_digit() || letter == decimal_sign) {
            // Rust would read `inf` and `nan`.
            return None;
        }
        if decimal_sign == '.'
            && let Ok(number) = text.parse()
        {
            return Some(number);
        }
        let (whole, decimals) = mantissa.split_once(decimal_sign).unwrap_or((mantissa, ""));
        let exponent = &text[mantissa.len()..];
        format!("{}.{decimals}{exponent}", without_groups(whole)?).parse().ok()
    }

    /// Returns whether a text is a number with two possible values in this column.
    pub(super) fn is_ambiguous(self, text: &str) -> bool {
        match DecimalSign::of(mantissa(text.trim())) {
            DecimalSign::Unclear(sign) => self.resolve(sign).is_none(),
            DecimalSign::Absent | DecimalSign::Known(_) => false,
        }
    }

    /// Returns whether a point would be taken for a decimal sign without evidence, as in `1.250` beside `980`.
    pub(super) fn is_guess(self, text: &str) -> bool {
        self == Self { has_whole: true, ..Self::default() }
            && DecimalSign::of(mantissa(text.trim())) == DecimalSign::Unclear('.')
    }

    /// Returns the decimal sign of a number with three digits after `sign`. `None` if the column does not tell.
    ///
    /// Programs write a decimal point everywhere, and rarely separate thousands. So a point is a decimal sign unless the
    /// column says otherwise, whereas a comma may come from either kind of country.
    const fn resolve(self, sign: char) -> Option<char> {
        match (self.has_point, self.has_comma) {
            (true, false) => Some('.'),
            (false, true) => Some(','),
            (false, false) if sign == '.' => Some('.'),
            _ => None,
        }
    }
}

impl DecimalSign {
    fn of(mantissa: &str) -> Self {
        let Some(offset) = mantissa.rfind(['.', ',']) else { return Self::Absent };
        let (whole, decimals) = (&mantissa[..offset], &mantissa[offset + 1..]);
        let (sign, other) =
            if mantissa[offset..].starts_with('.') { ('.', ',') } else { (',', '.') };
        if whole.contains(sign) {
            return Self::Known(other);
        }
        let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let whole = whole.trim_start_matches(['+', '-']);
        let is_group =
            (1..=3).contains(&whole.len()) && !whole.starts_with('0') && are_digits(whole);
        if is_group && decimals.len() == 3 && are_digits(decimals) {
            Self::Unclear(sign)
        } else {
            Self::Known(sign)
        }
    }
}

/// Says that a number has two possible values, and how to write each of them.
pub(super) fn describe_ambiguity(number: &str) -> String {
    // The number keeps its own sign, because a fourth decimal makes that sign the decimal sign of the whole column.
    let whole = number.replace(['.', ','], "");
    format!("could be thousands or decimals: write `{whole}` or `{number}0`")
}

/// Part of a number before its exponent.
fn mantissa(number: &str) -> &str {
    number.split(['e', 'E']).next().unwrap_or_default()
}

/// Removes the signs between thousands. `None` if the groups do not have three digits.
fn without_groups(whole: &str) -> Option<Cow<'_, str>> {
    let is_sign = |letter: &char| matches!(letter, '.' | ',') || GROUP_SIGNS.contains(letter);
    let Some(sign) = whole.chars().find(is_sign) else { return Some(whole.into()) };
    let (first, groups) = whole.split_once(sign)?;
    let is_first = (1..=3).contains(&first.trim_start_matches(['+', '-']).len());
    let are_groups = is_first && groups.split(sign).all(|group| group.len() == 3);
    are_groups.then(|| whole.replace(sign, "").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_alone_is_read_whatever_its_country() {
        for (text, number) in [
            ("1250", Some(1250.0)),
            ("-3", Some(-3.0)),
            (" 12.5 ", Some(12.5)),
            ("12,5", Some(12.5)),
            (",5", Some(0.5)),
            ("5.", Some(5.0)),
            ("1.250,5", Some(1250.5)),
            ("1,250.5", Some(1250.5)),
            ("1.250.000", Some(1_250_000.0)),
            ("1,250,000", Some(1_250_000.0)),
            ("1 250,5", Some(1250.5)),
            ("1\u{202f}250", Some(1250.0)),
            ("1'250.5", Some(1250.5)),
            ("1,5E+02", Some(150.0)),
            ("1.250", Some(1.25)),
            ("0,125", Some(0.125)),
            ("1250,125", Some(1250.125)),
            ("1,250", None),
            ("1.25,0.5", None),
            ("12.50,5", None),
            ("1.2.3", None),
            ("12 34", None),
            ("inf", None),
            ("nan", None),
            ("e5", None),
            ("", None),
            ("-", None),
        ] {
            assert_eq!(DecimalSigns::default().parse(text), number, "{text}");
        }
    }

    #[test]
    fn unclear_numbers_follow_their_column() {
        let read = |text: &str, others: &[&str]| {
            let signs = DecimalSigns::of(others.iter().copied().chain([text]));
            (signs.parse(text), signs.is_ambiguous(text))
        };
        for (text, others, number) in [
            ("1.250", &["12,5", "980"][..], Some(1250.0)),
            ("1.250", &["1.250.000"], Some(1250.0)),
            ("1.250", &["12.5"], Some(1.25)),
            ("1.250", &["980", "n/a", "3,x"], Some(1.25)),
            ("1,250", &["12.5"], Some(1250.0)),
            ("1,250", &["0,980"], Some(1.25)),
            ("1,250", &["980"], None),
            ("1.250", &["12,5", "12.5"], None),
        ] {
            assert_eq!(read(text, others), (number, number.is_none()), "{text} beside {others:?}");
        }
    }
}
