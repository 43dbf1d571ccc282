//! Reader for GML: keys and values, with lists in brackets. Supports files by NetworkX, Gephi and the Internet Topology
//! Zoo.

use std::borrow::Cow;

use quick_xml::escape::unescape;

use super::link_attributes::Attributes;
use super::problem::{EdgeListProblem, Found, line_at};
use super::raw::Raw;

const FORM: &str = "GML";

#[derive(Clone, Copy, Debug, PartialEq)]
enum GmlToken<'a> {
    Open,
    Close,
    Word(&'a str),
    Text(&'a str),
}

/// Kind of an open list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum List {
    Graph,
    Node,
    Edge,
    Other,
}

/// Relevant values of a node or a link.
#[derive(Default)]
struct Values<'a> {
    id: Option<&'a str>,
    label: Option<Cow<'a, str>>,
    ends: [Option<&'a str>; 2],
    attributes: Attributes,
}

pub(super) fn read(text: &str) -> Result<Raw<'_>, Found> {
    let mut file = GmlReader {
        text,
        at: 0,
        lists: Vec::new(),
        values: Values::default(),
        raw: Raw::default(),
    };
    while let Some(token) = file.token() {
        let line = file.at;
        file.take(token).map_err(|problem| (line_at(text, line), problem))?;
    }
    let whole = |problem| (None, problem);
    if !file.lists.is_empty() {
        return Err(whole(malformed("it ends too early: is the file whole?")));
    }
    file.raw.check_declared().map_err(whole)?;
    Ok(file.raw)
}

fn malformed(reason: &str) -> EdgeListProblem {
    EdgeListProblem::Malformed { form: FORM, reason: reason.to_owned() }
}

/// State of the reader.
struct GmlReader<'a> {
    text: &'a str,
    at: usize,
    /// Open lists, the innermost last.
    lists: Vec<List>,
    /// Values of the open node or link.
    values: Values<'a>,
    raw: Raw<'a>,
}

impl<'a> GmlReader<'a> {
    fn token(&mut self) -> Option<GmlToken<'a>> {
        let mut rest = self.text[self.at..].trim_start();
        while rest.starts_with('#') {
            rest = rest.find('\n').map_or("", |end| rest[end..].trim_start());
        }
        let ends = |letter: char| letter.is_whitespace() || matches!(letter, '[' | ']' | '"');
        let (token, len) = match rest.bytes().next()? {
            b'[' => (GmlToken::Open, 1),
            b']' => (GmlToken::Close, 1),
            b'"' => {
                let inner = &rest[1..];
                let end = inner.find('"').unwrap_or(inner.len());
                (GmlToken::Text(&inner[..end]), (end + 2).min(rest.len()))
            }
            _ => {
                let end = rest.find(ends).unwrap_or(rest.len());
                (GmlToken::Word(&rest[..end]), end)
            }
        };
        self.at = self.text.len() - rest.len() + len;
        Some(token)
    }

    fn take(&mut self, token: GmlToken<'a>) -> Result<(), EdgeListProblem> {
        let within = self.lists.last().copied();
        match token {
            GmlToken::Close => {
                let list = self.lists.pop().ok_or_else(|| malformed("a `]` has no `[`"))?;
                self.close(list)
            }
            GmlToken::Word(key) => {
                match self.token() {
                    Some(GmlToken::Open) => self.lists.push(List::of(key, within)),
                    Some(GmlToken::Word(value) | GmlToken::Text(value)) => {
                        self.values.take(&mut self.raw, within, key, value);
                    }
                    _ => return Err(malformed(&format!("`{key}` has no value"))),
                }
                Ok(())
            }
            GmlToken::Open | GmlToken::Text(_) => Err(malformed("a value has no key")),
        }
    }

    fn close(&mut self, list: List) -> Result<(), EdgeListProblem> {
        if !matches!(list, List::Node | List::Edge) {
            return Ok(());
        }
        let Values { id, label, ends, attributes } = core::mem::take(&mut self.values);
        if list == List::Node {
            let id = id.ok_or_else(|| malformed("a node lacks its `id`"))?;
            let node = self.raw.declare(id)?;
            if let Some(label) = label {
                self.raw.title_of(node, label);
            }
            return Ok(());
        }
        let [Some(a), Some(b)] = ends else {
            return Err(malformed("an edge lacks its `source` or `target`"));
        };
        let (a, b) = (self.raw.node(a)?, self.raw.node(b)?);
        let delay = attributes.delay(&mut self.raw)?;
        self.raw.link(a, b, delay)
    }
}

impl List {
    fn of(key: &str, within: Option<Self>) -> Self {
        match (within, key) {
            (None, "graph") => Self::Graph,
            (Some(Self::Graph), "node") => Self::Node,
            (Some(Self::Graph), "edge") => Self::Edge,
            _ => Self::Other,
        }
    }
}

impl<'a> Values<'a> {
    fn take(&mut self, raw: &mut Raw<'_>, list: Option<List>, key: &str, value: &'a str) {
        match (list, key) {
            (Some(List::Node), "id") => self.id = Some(value),
            (Some(List::Node), "label") => {
                self.label = Some(unescape(value).unwrap_or(value.into()));
            }
            (Some(List::Edge), "source") => self.ends[0] = Some(value),
            (Some(List::Edge), "target") => self.ends[1] = Some(value),
            (Some(List::Edge), _) => self.attributes.take(raw, key, value),
            _ => {}
        }
    }
}
