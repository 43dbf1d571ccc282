//! Parsed contents of a file in any format: nodes with their ids, and links.

use std::borrow::Cow;

use indexmap::{IndexMap, IndexSet};
use kv_terminal::terminal::escape;

use super::attribute::{Attribute, Evidence};
use super::delay::LinkDelay;
use super::problem::{EdgeListProblem, shortened};
use super::{LINKS_MAX, NAME_LEN_MAX};
use crate::topology::NODES_MAX;

/// Maximum number of unused columns or attributes that the remark names.
const SKIPPED_MAX: usize = 8;

/// Index of a node in the order of the file.
pub(super) type Node = u32;

/// A link from the file, possibly a duplicate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) ends: [Node; 2],
    pub(super) delay: Option<LinkDelay>,
}

impl Link {
    /// The ends in ascending order, to compare links regardless of their direction.
    pub(super) fn both(&self) -> (Node, Node) {
        let [a, b] = self.ends;
        (a.min(b), a.max(b))
    }
}

/// Parsed contents of a file.
#[derive(Debug, Default)]
pub(super) struct Raw<'a> {
    /// Ids in the order of their first mention.
    pub(super) ids: IndexSet<Cow<'a, str>>,
    /// Display names of nodes, where different from the id.
    pub(super) titles: Vec<(usize, Cow<'a, str>)>,
    pub(super) links: Vec<Link>,
    /// Number of links from a node to itself. These are not part of `links`.
    pub(super) loops: usize,
    /// Guesses to report to the user.
    pub(super) remarks: Vec<String>,
    /// Remark on the column or attribute that holds the delays, unless its name says so.
    delay_remark: Option<String>,
    /// The columns and attributes that are not used. One more than [`SKIPPED_MAX`] shows that there are further ones.
    skipped: IndexSet<String>,
    /// First weight that is no delay.
    skipped_weight: Option<String>,
    /// Nodes declared by the file, in formats that require declarations.
    declared: Vec<bool>,
}

impl<'a> Raw<'a> {
    /// Returns the node with this id, adding a new one if necessary.
    pub(super) fn node(&mut self, id: impl Into<Cow<'a, str>>) -> Result<Node, EdgeListProblem> {
        let id = plain(id.into());
        if id.len() > NAME_LEN_MAX {
            return Err(EdgeListProblem::NameTooLong { len: id.len() });
        }
        if id.is_empty() || id.contains(char::is_control) {
            return Err(EdgeListProblem::NoName { name: id.into_owned() });
        }
        let (index, is_new) = self.ids.insert_full(id);
        if is_new && index == NODES_MAX {
            return Err(EdgeListProblem::TooManyNodes);
        }
        Ok(Node::try_from(index).expect("NODES_MAX keeps indices in a u32"))
    }

    /// Adds a declared node.
    pub(super) fn declare(&mut self, id: impl Into<Cow<'a, str>>) -> Result<Node, EdgeListProblem> {
        let node = self.node(id)?;
        let position = node as usize;
        self.declared.resize(self.declared.len().max(position + 1), false);
        if core::mem::replace(&mut self.declared[position], true) {
            return Err(EdgeListProblem::NodeTwice {
                name: self.ids[position].clone().into_owned(),
            });
        }
        Ok(node)
    }

    /// Rejects links to undeclared nodes.
    pub(super) fn check_declared(&self) -> Result<(), EdgeListProblem> {
        let is_declared = |position: usize| self.declared.get(position).is_some_and(|it| *it);
        match (0..self.ids.len()).find(|&position| !is_declared(position)) {
            None => Ok(()),
            Some(position) => {
                Err(EdgeListProblem::NoSuchNode { name: self.ids[position].clone().into_owned() })
            }
        }
    }

    /// Returns the node with this id. Copies the id only for a new node.
    pub(super) fn known_or_new(&mut self, id: &str) -> Result<Node, EdgeListProblem> {
        match self.ids.get_index_of(id).map(Node::try_from) {
            Some(Ok(node)) => Ok(node),
            _ => self.node(id.to_owned()),
        }
    }

    /// Sets the display name of the node with this id, if such a node exists.
    pub(super) fn title(&mut self, id: &str, title: impl Into<Cow<'a, str>>) {
        if let Some(Ok(node)) = self.ids.get_index_of(id).map(Node::try_from) {
            self.title_of(node, title);
        }
    }

    /// Sets the display name of a node. Line breaks become spaces, and names that are too long are ignored.
    pub(super) fn title_of(&mut self, node: Node, title: impl Into<Cow<'a, str>>) {
        let mut title = title.into();
        if title.contains(char::is_control) || title.trim().len() < title.len() {
            let words = title.split(|letter: char| letter.is_whitespace() || letter.is_control());
            title = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ").into();
        }
        if (1..=NAME_LEN_MAX).contains(&title.len()) {
            self.titles.push((node as usize, title));
        }
    }

    /// Records where the delays come from, for a remark unless the name means a delay or a weight.
    pub(super) fn name_delay(&mut self, name: &str, attribute: Attribute) {
        if self.delay_remark.is_none()
            && !matches!(attribute.evidence, Evidence::Delay | Evidence::Weight)
        {
            let part = if attribute.is_round_trip { "half of " } else { "" };
            let remark = format!("{part}`{}` was taken for the delay", escape(&shortened(name)));
            self.delay_remark = Some(remark);
        }
    }

    /// Records a column or an attribute that is not used.
    pub(super) fn skip(&mut self, describe: impl FnOnce() -> String) {
        if self.skipped.len() <= SKIPPED_MAX {
            self.skipped.insert(describe());
        }
    }

    /// Records a weight that is no delay, so that its link has none.
    pub(super) fn skip_weight(&mut self, weight: &str) {
        self.skipped_weight.get_or_insert_with(|| escape(&shortened(weight)).into_owned());
    }

    /// Takes all remarks, including those on the values that are not used.
    pub(super) fn take_remarks(&mut self) -> Vec<String> {
        let mut remarks = core::mem::take(&mut self.remarks);
        remarks.extend(self.delay_remark.take());
        let mut skipped: Vec<String> = self.skipped.drain(..).collect();
        if let Some(further) = skipped.get_mut(SKIPPED_MAX) {
            "others".clone_into(further);
        }
        match &skipped[..] {
            [] => {}
            [only] => remarks.push(format!("{only} was not used")),
            [first @ .., last] => {
                remarks.push(format!("{} and {last} were not used", first.join(", ")));
            }
        }
        let describe =
            |weight| format!("weights such as `{weight}` are no delays, and were not used");
        remarks.extend(self.skipped_weight.take().map(describe));
        remarks
    }

    /// Reports the first two names that differ only in their capitals: they may be meant as one node.
    pub(super) fn remark_on_case(&mut self) {
        let mut seen = IndexMap::new();
        let mut words = self.ids.iter().filter(|id| id.contains(char::is_alphabetic));
        let pair = words.find_map(|id| Some((seen.insert(id.to_lowercase(), id)?, id)));
        self.remarks.extend(
            pair.map(|(a, b)| {
                format!("`{}` and `{}` were taken for two nodes", escape(a), escape(b))
            }),
        );
    }

    /// Reads `2.0` as `2` if all ids are whole numbers. Spreadsheets and pandas add decimals to a whole column as soon
    /// as one of its cells is empty, but not to the other column.
    pub(super) fn drop_decimals(&mut self) {
        if !self.ids.iter().any(|id| without_decimals(id).len() < id.len()) {
            return;
        }
        let is_integer = |id: &Cow<'_, str>| {
            let digits = without_decimals(id);
            !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
        };
        if !self.ids.iter().all(is_integer) {
            return;
        }
        let mut example = None;
        let mut whole = IndexSet::with_capacity(self.ids.len());
        let mut indices = Vec::with_capacity(self.ids.len());
        for id in core::mem::take(&mut self.ids) {
            let len = without_decimals(&id).len();
            if len < id.len() {
                example.get_or_insert_with(|| id.to_string());
            }
            let id = match id {
                Cow::Borrowed(id) => Cow::Borrowed(&id[..len]),
                Cow::Owned(id) => Cow::Owned(id[..len].to_owned()),
            };
            indices.push(
                Node::try_from(whole.insert_full(id).0).expect("there are no more than before"),
            );
        }
        self.ids = whole;
        for link in &mut self.links {
            link.ends = link.ends.map(|end| indices[end as usize]);
        }
        let links = self.links.len();
        self.links.retain(|link| link.ends[0] != link.ends[1]);
        self.loops += links - self.links.len();
        if let Some(id) = example {
            self.remarks.push(format!(
                "`{id}` was read as `{}`, and others likewise",
                without_decimals(&id)
            ));
        }
    }

    /// Adds an undirected link.
    pub(super) fn link(
        &mut self,
        a: Node,
        b: Node,
        delay: Option<LinkDelay>,
    ) -> Result<(), EdgeListProblem> {
        if a == b {
            self.loops += 1;
            return Ok(());
        }
        if self.links.len() == LINKS_MAX {
            return Err(EdgeListProblem::TooManyLinks);
        }
        self.links.push(Link { ends: [a, b], delay });
        Ok(())
    }
}

/// Removes the decimals of a whole number.
pub(super) fn without_decimals(id: &str) -> &str {
    id.strip_suffix(".0").or_else(|| id.strip_suffix(",0")).unwrap_or(id)
}

/// Removes invisible differences from a name: replaces unusual spaces, and drops zero-width characters and surrounding
/// spaces.
fn plain(name: Cow<'_, str>) -> Cow<'_, str> {
    let is_odd = |letter: char| {
        letter.is_whitespace() && letter != ' ' && !letter.is_control()
            || matches!(letter, '\u{200b}' | '\u{feff}')
    };
    if name.is_ascii() || !name.contains(is_odd) {
        let is_trimmed = name.trim_matches(' ').len() == name.len();
        return match name {
            name if is_trimmed => name,
            Cow::Borrowed(name) => name.trim_matches(' ').into(),
            Cow::Owned(name) => name.trim_matches(' ').to_owned().into(),
        };
    }
    let letters = name.chars().filter(|letter| !is_odd(*letter) || letter.is_whitespace());
    let name: String = letters.map(|letter| if is_odd(letter) { ' ' } else { letter }).collect();
    name.trim_matches(' ').to_owned().into()
}
