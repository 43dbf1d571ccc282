//! Reader for configuration files of nodes, in TOML or in the original's INI format. Links are those under `neighbors`.

use std::collections::BTreeMap;

use kv_config::{self, Format, NodeFile};

use super::problem::{EdgeListProblem, Found};
use super::raw::Raw;

/// Detects the format of a configuration file. `None` for other text.
pub(super) fn format(text: &str) -> Option<Format> {
    let is_said = |line: &&str| !line.is_empty() && !line.starts_with(['#', ';']);
    let mut lines = text.lines().map(str::trim).filter(is_said);
    let first = lines.next()?;
    if first.starts_with("[nodes") || first == "[defaults]" {
        return Some(Format::Toml);
    }
    let has_key =
        |line: &str| line.get(..8).is_some_and(|key| key.eq_ignore_ascii_case("bindAddr"));
    (first.starts_with('[') && lines.take_while(|line| !line.starts_with('[')).any(has_key))
        .then_some(Format::Ini)
}

pub(super) fn read(text: &str, format: Format) -> Result<Raw<'static>, Found> {
    let nodes = kv_config::parse_all(text, format).map_err(|error| {
        let reason = error.to_string();
        (None, EdgeListProblem::Malformed { form: "configuration file", reason })
    })?;
    links(&nodes).map_err(|problem| (None, problem))
}

fn links(nodes: &[NodeFile]) -> Result<Raw<'static>, EdgeListProblem> {
    let mut raw = Raw::default();
    let mut indices = BTreeMap::new();
    for node in nodes {
        indices.insert(node.advertise.unwrap_or(node.bind), raw.declare(node.name.clone())?);
    }
    for node in nodes {
        let own = raw.known_or_new(&node.name)?;
        for neighbor in &node.neighbors {
            let stranger =
                || EdgeListProblem::Stranger { name: node.name.clone(), neighbor: *neighbor };
            raw.link(own, *indices.get(neighbor).ok_or_else(stranger)?, None)?;
        }
    }
    Ok(raw)
}
