//! Columns of a table, as named by its header.

use std::borrow::Cow;

use kv_config::terminal::escape;

use crate::topology::file::delay::Attribute;

/// Common names for the two ends of a link, in lowercase letters and digits.
const ENDS: [[&str; 2]; 14] = [
    ["source", "target"],
    ["src", "dst"],
    ["src", "dest"],
    ["src", "tgt"],
    ["from", "to"],
    ["fromnodeid", "tonodeid"],
    ["fromnode", "tonode"],
    ["sourceid", "targetid"],
    ["v1", "v2"],
    ["von", "nach"],
    ["quelle", "ziel"],
    ["origen", "destino"],
    ["start", "end"],
    ["origin", "destination"],
];

/// Indices of the columns with the ends of a link and its delay.
#[derive(Clone, Debug)]
pub(super) struct Columns {
    pub(super) ends: [usize; 2],
    pub(super) delay: Option<(usize, Attribute)>,
    /// Guess to report to the user.
    pub(super) remark: Option<String>,
}

impl Columns {
    /// Reads a header. `None` for other rows.
    pub(super) fn of(fields: &[Cow<'_, str>]) -> Option<Self> {
        let keys: Vec<String> = fields.iter().map(|field| key(field)).collect();
        let find = |name: &str| keys.iter().position(|key| key == name);
        let ends = ENDS.iter().find_map(|[a, b]| Some([find(a)?, find(b)?]))?;
        Some(Self::with_ends(ends, fields))
    }

    /// Shifts all columns by one, for rows that start with an unnamed number or name.
    pub(super) fn shifted(self) -> Self {
        let Self { ends, delay, remark } = self;
        Self {
            ends: ends.map(|at| at + 1),
            delay: delay.map(|(at, attribute)| (at + 1, attribute)),
            remark,
        }
    }

    /// Guesses the ends of a link where no column has a known name: the first two columns from `first` on that are not
    /// delays.
    pub(super) fn behind(first: usize, fields: &[Cow<'_, str>]) -> Option<Self> {
        let mut ends = (first..fields.len()).filter(|&at| Attribute::of(&fields[at]).is_none());
        Some(Self::with_ends([ends.next()?, ends.next()?], fields))
    }

    /// Creates columns with these ends, and finds the delay by its name.
    pub(super) fn with_ends(ends: [usize; 2], fields: &[Cow<'_, str>]) -> Self {
        let attributes = fields.iter().enumerate();
        let mut delays: Vec<(Attribute, usize)> =
            attributes.filter_map(|(at, name)| Some((Attribute::of(name)?, at))).collect();
        delays.sort_unstable();
        let name = |at: usize| escape(&fields[at]);
        let (delay, remark) = match delays[..] {
            [(Attribute::Time(_), a), (Attribute::Time(_), b), ..] => {
                let (a, b) = (name(a), name(b));
                (
                    None,
                    Some(format!(
                        "`{a}` and `{b}` are times: call the one that is the delay `Delay`"
                    )),
                )
            }
            [(attribute, at), ..] => {
                let taken = |part| format!("{part}`{}` was taken for the delay", name(at));
                let remark = match attribute {
                    Attribute::Time(_) => Some(taken("")),
                    Attribute::RoundTrip(_) => Some(taken("half of ")),
                    Attribute::Delay(_) | Attribute::Weight => None,
                };
                (Some((at, attribute)), remark)
            }
            [] => (None, None),
        };
        Self { ends, delay, remark }
    }
}

/// Normalised name of a column: `Delay (ms)` and `delay_ms` are equal.
fn key(field: &str) -> String {
    field.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Name of the missing column if the header has only one of `Source` and `Target`.
pub(super) fn missing(fields: &[Cow<'_, str>]) -> Option<&'static str> {
    let has = |name| fields.iter().any(|field| key(field) == name);
    match (has("source"), has("target")) {
        (true, false) => Some("Target"),
        (false, true) => Some("Source"),
        _ => None,
    }
}

/// Returns whether a row is the header of a table of nodes.
pub(super) fn is_of_nodes(fields: &[Cow<'_, str>]) -> bool {
    fields.len() > 1 && key(&fields[0]) == "id" && key(&fields[1]) == "label"
}
