//! The attributes of a link in DOT, GML, GraphML or a dictionary of Python, and the delay that they give.

use kv_terminal::terminal::escape;

use super::attribute::{Attribute, Candidate, Evidence, rank};
use super::delay::{self, DelayFault, LinkDelay};
use super::number::DecimalSigns;
use super::problem::EdgeListProblem;
use super::raw::Raw;

/// The attributes of one link that may hold its delay.
#[derive(Clone, Debug, Default)]
pub(super) struct Attributes {
    /// The two best candidates, which suffice to detect a tie.
    candidates: Vec<Candidate<String>>,
}

impl Attributes {
    /// Adds an attribute. One that is not about delays is reported if its value has a number, which might be a delay.
    pub(super) fn take(&mut self, raw: &mut Raw<'_>, name: &str, value: &str) {
        let value = value.trim();
        let has_number = value.contains(|letter: char| letter.is_ascii_digit());
        let attribute = Attribute::classify(name, delay::is_time(value))
            .filter(|it| has_number || it.evidence <= Evidence::RoundTrip && !value.is_empty());
        if let Some(attribute) = attribute {
            let (name, source) = (name.to_owned(), value.to_owned());
            let index =
                self.candidates.partition_point(|it| it.attribute.evidence <= attribute.evidence);
            self.candidates.insert(index, Candidate { attribute, name, source });
            self.candidates
                .drain(self.candidates.len().min(2)..)
                .for_each(|it| skip(raw, &it.name));
        } else if has_number && !value.starts_with('#') && !matches!(name, "" | "id" | "key") {
            skip(raw, name);
        }
    }

    /// Reads the attributes that Python prints, such as `{'weight': 3}`.
    pub(super) fn of_dictionary(raw: &mut Raw<'_>, text: &str) -> Self {
        let mut attributes = Self::default();
        for pair in text.trim_matches(['{', '}']).split(',') {
            let (name, value) = pair.split_once(':').unwrap_or((pair, ""));
            let [name, value] = [name, value].map(|it| it.trim_matches([' ', '\'', '"']));
            attributes.take(raw, name, value);
        }
        attributes
    }

    /// Returns the delay of the link, if it has one.
    ///
    /// # Errors
    ///
    /// If the delay is no time or is ambiguous.
    pub(super) fn delay(mut self, raw: &mut Raw<'_>) -> Result<Option<LinkDelay>, EdgeListProblem> {
        rank(&mut self.candidates)?;
        let [Candidate { attribute, name, source }, others @ ..] = &self.candidates[..] else {
            return Ok(None);
        };
        others.iter().for_each(|other| skip(raw, &other.name));
        raw.name_delay(name, *attribute);
        match delay::parse(source, *attribute, DecimalSigns::default()) {
            Ok(delay) => Ok(Some(delay)),
            // The weights of these formats are often something else, such as the negative entries of a matrix.
            Err(DelayFault::NoTime | DelayFault::OutOfRange) if *attribute == Attribute::WEIGHT => {
                raw.skip_weight(source);
                Ok(None)
            }
            Err(fault) => Err(fault.into_problem(source, None)),
        }
    }

    /// Returns the delay of the links that state none, if these attributes are the defaults of a file.
    ///
    /// A default weight only serves the layout of a drawing, so it is reported as unused.
    pub(super) fn default_delay(
        self,
        raw: &mut Raw<'_>,
    ) -> Result<Option<LinkDelay>, EdgeListProblem> {
        let mut delay = self.delay(raw)?;
        if delay.take_if(|delay| delay.is_guess).is_some() {
            raw.skip(|| "the default weight".to_owned());
        }
        Ok(delay)
    }
}

fn skip(raw: &mut Raw<'_>, name: &str) {
    raw.skip(|| format!("the attribute `{}`", escape(name)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_that_are_meant_as_delays_come_first() {
        let read = |text: &str| {
            let mut raw = Raw::default();
            let delay = Attributes::of_dictionary(&mut raw, text).delay(&mut raw);
            delay.map(|delay| delay.map(|it| (it.time.as_micros(), it.is_guess))).ok()
        };
        for (text, expected) in [
            ("{}", Some(None)),
            ("{'cost': 3}", Some(Some((3_000, true)))),
            ("{'cost': '3us'}", Some(Some((3, false)))),
            ("{'weight': 3, 'Latency (us)': 1500, 'cost': 9}", Some(Some((1_500, false)))),
            ("{'weight': 3, 'label': '12ms'}", Some(Some((12_000, false)))),
            ("{'colour': 3, 'delayed': 5}", Some(None)),
            ("{'weight': -1}", Some(None)),
            ("{'delay': 'unknown', 'weight': 3}", None),
            ("{'up': '3ms', 'down': '4ms'}", None),
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
    }
}
