//! Names of graphs from files.

use core::fmt;

use super::{Graph, Topology};

/// Name of a graph from a file: up to 40 bytes of letters, digits, dots, hyphens and underscores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GraphName([u8; Self::LEN_MAX]);

impl GraphName {
    const LEN_MAX: usize = 40;

    /// Creates the most similar valid name: replaces other characters by hyphens, and shortens long text.
    #[must_use]
    pub fn like(text: &str) -> Self {
        let is_kept = |letter: &char| letter.is_alphanumeric() || matches!(letter, '.' | '-' | '_');
        Self::cut(if text.is_empty() { "graph" } else { text }, "", is_kept)
    }

    /// Appends a number to the name.
    fn numbered(&self, number: usize) -> Self {
        Self::cut(self.as_str(), &format!("-{number}"), |_| true)
    }

    /// Shortens a text to fit before `end`.
    fn cut(text: &str, end: &str, is_kept: impl Fn(&char) -> bool) -> Self {
        let mut name = [0; Self::LEN_MAX];
        let mut len = 0;
        for letter in text.chars().map(|letter| if is_kept(&letter) { letter } else { '-' }) {
            if len + letter.len_utf8() + end.len() > Self::LEN_MAX {
                break;
            }
            len += letter.encode_utf8(&mut name[len..]).len();
        }
        name[len..len + end.len()].copy_from_slice(end.as_bytes());
        Self(name)
    }

    pub(super) fn exactly(text: &str) -> Option<Self> {
        let name = Self::like(text);
        (name.as_str() == text).then_some(name)
    }

    /// Text of the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        let len = self.0.iter().position(|&byte| byte == 0).unwrap_or(Self::LEN_MAX);
        core::str::from_utf8(&self.0[..len]).expect("a name is of whole letters")
    }
}

impl fmt::Display for GraphName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Numbers graphs with equal names: `a/links.txt` and `b/links.txt` become `links` and `links-2`.
pub(crate) fn tell_apart(graphs: &mut [Graph]) {
    for index in 1..graphs.len() {
        let Topology::File(name) = graphs[index].topology() else { continue };
        let is_taken = |topology: Topology| {
            let others = graphs.iter().enumerate().filter(|(other, _)| *other != index);
            others.into_iter().any(|(_, graph)| graph.topology() == topology)
        };
        let is_alike = graphs[..index].iter().any(|graph| graph.topology() == Topology::File(name));
        let mut numbered = (2..).map(|number| Topology::File(name.numbered(number)));
        if is_alike && let Some(topology) = numbered.find(|topology| !is_taken(*topology)) {
            graphs[index].rename(topology);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::{Fit, ParsedNetwork};

    #[test]
    fn names_keep_the_letters_of_all_languages() {
        for (text, name) in [
            ("a star", "a-star"),
            ("图一", "图一"),
            ("Zürich (2)", "Zürich--2-"),
            ("", "graph"),
            (&"é".repeat(21), &"é".repeat(20)),
            (&format!("x{}", "é".repeat(20)), &format!("x{}", "é".repeat(19))),
        ] {
            assert_eq!(GraphName::like(text).as_str(), name);
            assert_eq!(GraphName::exactly(name), Some(GraphName::like(text)));
        }
    }

    #[test]
    fn files_with_equal_names_get_different_names() {
        let long = "x".repeat(50);
        let paths = ["a/links.txt", "b/links.txt", "links-2", "links", &long, &format!("{long}y")];
        let read = |path: &&str| {
            ParsedNetwork::from_text(path.as_ref(), "1 2\n", Fit::default()).unwrap().graph
        };
        let mut graphs: Vec<Graph> = paths.iter().map(read).collect();
        tell_apart(&mut graphs);
        let names: Vec<String> = graphs.iter().map(|graph| graph.topology().to_string()).collect();
        let long = |len| format!("file:{}", "x".repeat(len));
        assert_eq!(names[..4], ["file:links", "file:links-3", "file:links-2", "file:links-4"]);
        assert_eq!(names[4..], [long(40), long(38) + "-2"]);
    }
}
