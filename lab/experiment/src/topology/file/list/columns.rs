//! Columns of a table, as named by its header.

use std::borrow::Cow;

use super::sheet::Row;
use crate::topology::file::attribute::Attribute;
use crate::topology::file::delay;

/// Usual names of the first end of a link, in lowercase. Each can stand beside each of [`TARGETS`].
const SOURCES: [&str; 4] = ["source", "src", "from", "origin"];
/// Usual names of the second end of a link.
const TARGETS: [&str; 6] = ["target", "dst", "dest", "tgt", "to", "destination"];
/// Words that may follow the names of both ends, as in `src_host` and `dst_host`.
const KINDS: [&str; 16] = [
    "",
    "nodeid",
    "node",
    "id",
    "name",
    "host",
    "ip",
    "router",
    "site",
    "city",
    "region",
    "zone",
    "location",
    "dc",
    "datacenter",
    "datacentre",
];
/// Further names for the two ends of a link, in lowercase letters and digits.
const ENDS: [[&str; 2]; 5] =
    [["v1", "v2"], ["von", "nach"], ["quelle", "ziel"], ["origen", "destino"], ["start", "end"]];

/// Words that name the two ends of a link if `1` and `2`, or `A` and `B`, follow them.
const PAIRS: [&str; 9] =
    ["node", "site", "host", "city", "router", "end", "id", "endpoint", "location"];

/// The headings of a table, with the indices of the columns that their names explain.
#[derive(Clone, Debug)]
pub(super) struct Columns {
    pub(super) ends: [usize; 2],
    /// Column with the unit of each row's delay.
    pub(super) unit: Option<usize>,
    pub(super) names: Vec<String>,
}

impl Columns {
    /// Reads a header. `None` for other rows.
    pub(super) fn of(fields: &[Cow<'_, str>]) -> Option<Self> {
        let keys: Vec<String> = fields.iter().map(|field| key(field)).collect();
        let find = |names: &[&str], kind: &str| {
            let find =
                |name: &&str| keys.iter().position(|key| key.strip_prefix(name) == Some(kind));
            names.iter().find_map(find)
        };
        let usual =
            KINDS.iter().find_map(|kind| Some([find(&SOURCES, kind)?, find(&TARGETS, kind)?]));
        let further = || ENDS.iter().find_map(|&[a, b]| Some([find(&[a], "")?, find(&[b], "")?]));
        Some(Self::with_ends(usual.or_else(further)?, fields))
    }

    /// Reads a header with further columns beside names such as `Node A` and `Node B`. The caller must rule out that the
    /// row lists nodes with those names.
    pub(super) fn of_pair(fields: &[Cow<'_, str>]) -> Option<Self> {
        if fields.len() < 3 || fields.iter().any(|field| delay::is_value(field)) {
            return None;
        }
        let find = |name: String| fields.iter().position(|field| key(field) == name);
        let pairs = PAIRS.iter().flat_map(|word| {
            [['1', '2'], ['a', 'b']].map(|suffixes| suffixes.map(|it| format!("{word}{it}")))
        });
        let further = [["u", "v"], ["sender", "receiver"]].map(|names| names.map(str::to_owned));
        let ends = pairs.chain(further).find_map(|[a, b]| Some([find(a)?, find(b)?]))?;
        Some(Self::with_ends(ends, fields))
    }

    /// Shifts all columns by one, for rows that start with an unnamed number or name.
    pub(super) fn shifted(mut self) -> Self {
        self.names.insert(0, String::new());
        Self { ends: self.ends.map(|at| at + 1), unit: self.unit.map(|at| at + 1), ..self }
    }

    /// Guesses the ends of a link where no column has a known name: the first two columns from `first` on that are not
    /// delays.
    pub(super) fn behind(first: usize, fields: &[Cow<'_, str>]) -> Option<Self> {
        let mut ends = (first..fields.len()).filter(|&at| Attribute::of(&fields[at]).is_none());
        Some(Self::with_ends([ends.next()?, ends.next()?], fields))
    }

    pub(super) fn with_ends(ends: [usize; 2], fields: &[Cow<'_, str>]) -> Self {
        let unit = fields.iter().position(|field| matches!(&*key(field), "unit" | "units"));
        let unit = unit.filter(|at| !ends.contains(at));
        Self { ends, unit, names: fields.iter().map(ToString::to_string).collect() }
    }

    /// Returns the cell with this index, followed by the row's unit unless the cell has its own. `None` for an empty cell.
    pub(super) fn delay_in<'a>(&self, row: &Row<'a>, at: usize) -> Option<Cow<'a, str>> {
        let mut value = row.fields.get(at).filter(|value| !value.is_empty())?.clone();
        if let Some(unit) = self.unit.and_then(|at| row.fields.get(at))
            && delay::number_and_unit(&value).1.is_empty()
        {
            value.to_mut().push_str(unit);
        }
        Some(value)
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
