//! Reader for GraphML. Supports files by NetworkX, igraph, Gephi, yEd and the Internet Topology Zoo.

use std::borrow::Cow;
use std::collections::BTreeMap;

use quick_xml::XmlVersion;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesStart, Event};
use quick_xml::reader::Reader;

use super::delay::LinkDelay;
use super::link_attributes::Attributes;
use super::problem::{EdgeListProblem, Found, line_at};
use super::raw::{Node, Raw};

const FORM: &str = "GraphML";

pub(super) fn read(text: &str) -> Result<Raw<'static>, Found> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let mut document = Document::default();
    loop {
        let line = |offset| line_at(text, usize::try_from(offset).unwrap_or(usize::MAX));
        let before = reader.buffer_position();
        let event = reader.read_event().map_err(|error| {
            let reason = error.to_string();
            (line(reader.error_position()), EdgeListProblem::Malformed { form: FORM, reason })
        })?;
        let is_end = matches!(event, Event::Eof);
        document.take(event).map_err(|problem| (line(before), problem))?;
        if is_end {
            return Ok(document.raw);
        }
    }
}

/// Parsed data, and the position within the document.
#[derive(Default)]
struct Document {
    raw: Raw<'static>,
    /// Names of data by key.
    keys: BTreeMap<String, String>,
    /// Name of the open key, if links can have it.
    link_key: Option<String>,
    /// Default values of the keys of links.
    defaults: Attributes,
    /// Delay of the links that state none.
    default_delay: Option<LinkDelay>,
    /// Number of open elements.
    depth: usize,
    /// Open nodes. A node may contain a graph of its own.
    nodes: Vec<Node>,
    edge: Option<([Node; 2], Attributes)>,
    /// Name and text of the open data element.
    data: Option<(String, String)>,
}

impl Document {
    fn take(&mut self, event: Event<'_>) -> Result<(), EdgeListProblem> {
        match event {
            Event::Start(element) => {
                self.depth += 1;
                self.start(&element)
            }
            Event::End(element) => {
                self.depth = self.depth.saturating_sub(1);
                self.end(element.local_name().as_ref())
            }
            Event::Text(text) => {
                self.text(&text);
                Ok(())
            }
            Event::CData(text) => {
                self.text(&text);
                Ok(())
            }
            Event::GeneralRef(name) => {
                let letter = name.resolve_char_ref().map_err(broken)?;
                let text = letter.map(String::from);
                let text = text.or_else(|| resolve_predefined_entity(&name).map(str::to_owned));
                self.text(&text.unwrap_or_default());
                Ok(())
            }
            Event::Eof if self.depth > 0 => Err(malformed("it ends too early: is the file whole?")),
            Event::Eof => self.raw.check_declared(),
            _ => Ok(()),
        }
    }

    fn start(&mut self, element: &BytesStart<'_>) -> Result<(), EdgeListProblem> {
        match element.local_name().as_ref() {
            "key" => {
                let name = optional(element, "attr.name")?.unwrap_or_default().into_owned();
                let is_of_links =
                    optional(element, "for")?.is_none_or(|it| it == "edge" || it == "all");
                self.link_key = is_of_links.then(|| name.clone());
                self.keys.insert(required(element, "id")?.into_owned(), name);
            }
            "default" => self.data = self.link_key.take().map(|name| (name, String::new())),
            "graph" => {
                let delay = core::mem::take(&mut self.defaults).default_delay(&mut self.raw)?;
                self.default_delay = self.default_delay.or(delay);
            }
            "node" => {
                let id = required(element, "id")?.into_owned();
                self.nodes.push(self.raw.declare(id)?);
            }
            "edge" => {
                let ends = [required(element, "source")?, required(element, "target")?];
                let [a, b] = ends.map(|end| self.raw.known_or_new(&end));
                self.edge = Some(([a?, b?], Attributes::default()));
            }
            "hyperedge" => {
                return Err(EdgeListProblem::NotRead { form: "GraphML with hyperedges" });
            }
            "data" => {
                let key = required(element, "key")?;
                let name = self.keys.get(&*key).cloned().unwrap_or_else(|| key.into_owned());
                self.data = Some((name, String::new()));
            }
            // Text that yEd shows in a node.
            "NodeLabel" => self.data = Some(("label".to_owned(), String::new())),
            _ => {}
        }
        Ok(())
    }

    fn text(&mut self, text: &str) {
        if let Some((_, data)) = &mut self.data {
            data.push_str(text);
        }
    }

    fn end(&mut self, name: &str) -> Result<(), EdgeListProblem> {
        match name {
            "node" => {
                self.nodes.pop();
            }
            "edge" => {
                if let Some(([a, b], attributes)) = self.edge.take() {
                    let delay = attributes.delay(&mut self.raw)?;
                    self.raw.link(a, b, LinkDelay::or_default(delay, self.default_delay))?;
                }
            }
            "default" => {
                if let Some((name, text)) = self.data.take() {
                    self.defaults.take(&mut self.raw, &name, &text);
                }
            }
            "data" | "NodeLabel" => {
                let Some((name, text)) = self.data.take() else { return Ok(()) };
                if let Some((_, attributes)) = &mut self.edge {
                    attributes.take(&mut self.raw, &name, &text);
                } else if let Some(&node) = self.nodes.last()
                    && ["label", "name"].contains(&&*name.to_lowercase())
                {
                    self.raw.title_of(node, text);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn malformed(reason: &str) -> EdgeListProblem {
    EdgeListProblem::Malformed { form: FORM, reason: reason.to_owned() }
}

fn broken(error: impl Into<quick_xml::Error>) -> EdgeListProblem {
    malformed(&error.into().to_string())
}

fn optional<'a>(
    element: &'a BytesStart<'_>,
    name: &str,
) -> Result<Option<Cow<'a, str>>, EdgeListProblem> {
    let attribute = element.try_get_attribute(name).map_err(broken)?;
    let value = attribute.map(|attribute| attribute.normalized_value(XmlVersion::Implicit1_0));
    value.transpose().map_err(broken)
}

fn required<'a>(
    element: &'a BytesStart<'_>,
    name: &'static str,
) -> Result<Cow<'a, str>, EdgeListProblem> {
    let missing = || malformed(&format!("`<{}>` lacks `{name}`", element.local_name().as_ref()));
    optional(element, name)?.ok_or_else(missing)
}
