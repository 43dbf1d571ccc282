//! Reader for DOT, the language of Graphviz. Of the default attributes, only the delay of links counts.

use std::borrow::Cow;
use std::ops::Range;

use super::delay::LinkDelay;
use super::link_attributes::Attributes;
use super::problem::{EdgeListProblem, Found, line_at};
use super::raw::{Node, Raw};

const FORM: &str = "DOT";
/// Minimum limit of links between groups. Long files have a higher limit, because they name more nodes.
const GROUP_LINKS_MIN: usize = 1 << 12;

#[derive(Clone, Debug, PartialEq)]
enum DotToken<'a> {
    /// Name without quotes, or a keyword.
    Word(&'a str),
    /// Name in quotes.
    Text(Cow<'a, str>),
    /// Formatted text in angle brackets.
    Html,
    /// `--` or `->`.
    Link,
    /// One of `{}[]=;,:+`.
    Mark(u8),
}

/// The name and the value of an attribute.
type DotAttribute<'a> = (Cow<'a, str>, Cow<'a, str>);

pub(super) fn read(text: &str) -> Result<Raw<'_>, Found> {
    let mut file = DotReader {
        tokens: Tokens { text, at: 0 },
        raw: Raw::default(),
        mentioned: Vec::new(),
        defaults: Vec::new(),
        group_links_left: GROUP_LINKS_MIN.max(text.len() / 2),
    };
    file.read().map_err(|problem| (line_at(text, file.tokens.at), problem))?;
    let mut links = &mut file.raw.links[..];
    for &(start, default) in file.defaults.iter().rev() {
        let (earlier, later) = links.split_at_mut(start);
        later.iter_mut().for_each(|link| link.delay = LinkDelay::or_default(link.delay, default));
        links = earlier;
    }
    Ok(file.raw)
}

fn malformed(reason: &str) -> EdgeListProblem {
    EdgeListProblem::Malformed { form: FORM, reason: reason.to_owned() }
}

struct DotReader<'a> {
    tokens: Tokens<'a>,
    raw: Raw<'a>,
    /// Every mention of a node, so that a group is a range of this list.
    mentioned: Vec<Node>,
    /// Each change of the default delay, with the index of the first link to which the new default applies.
    defaults: Vec<(usize, Option<LinkDelay>)>,
    group_links_left: usize,
}

/// Open `{`, with the current statement in it.
#[derive(Default)]
struct Block {
    /// Index of its first node in `mentioned`.
    start: usize,
    /// Left side of the next link: a node or a group.
    last: Option<Range<usize>>,
    /// Whether an arrow followed the left side.
    is_linking: bool,
    /// Index of the first link of the current statement.
    links: usize,
    /// Delay from the last `edge [...]` of this block or of the blocks around it.
    default_delay: Option<LinkDelay>,
}

impl<'a> DotReader<'a> {
    fn read(&mut self) -> Result<(), EdgeListProblem> {
        while self.tokens.next()?.ok_or_else(|| malformed("it has no `{`"))? != DotToken::Mark(b'{')
        {
        }
        let mut blocks = vec![Block::default()];
        while let Some(block) = blocks.last_mut() {
            let token = self.tokens.next()?;
            let token = token.ok_or_else(|| malformed("it ends too early: is the file whole?"))?;
            match token {
                DotToken::Mark(b'{') => {
                    let start = self.mentioned.len();
                    let (links, default_delay) = (self.raw.links.len(), block.default_delay);
                    blocks.push(Block { start, links, default_delay, ..Block::default() });
                }
                DotToken::Mark(b'}') => {
                    let group = block.start..self.mentioned.len();
                    blocks.pop();
                    if let Some(block) = blocks.last_mut() {
                        self.set_default(block.default_delay);
                        self.end(block, group)?;
                    }
                }
                DotToken::Mark(b'[') => self.attributes(block)?,
                DotToken::Mark(b';' | b',') => self.begin(block),
                DotToken::Link if block.last.is_some() && !block.is_linking => {
                    block.is_linking = true;
                }
                DotToken::Word(word) => self.word(block, word)?,
                DotToken::Text(name) => self.node(block, name)?,
                _ => return Err(malformed("a link or a bracket stands where a node should")),
            }
        }
        match self.tokens.next()? {
            None => Ok(()),
            Some(_) => Err(EdgeListProblem::NotRead { form: "DOT with several graphs" }),
        }
    }

    /// Starts a new statement.
    const fn begin(&self, block: &mut Block) {
        *block = Block {
            start: block.start,
            last: None,
            is_linking: false,
            links: self.raw.links.len(),
            default_delay: block.default_delay,
        };
    }

    /// Sets the delay of the following links that state none.
    fn set_default(&mut self, delay: Option<LinkDelay>) {
        if self.defaults.last().and_then(|(_, delay)| *delay) != delay {
            self.defaults.push((self.raw.links.len(), delay));
        }
    }

    fn word(&mut self, block: &mut Block, word: &'a str) -> Result<(), EdgeListProblem> {
        let next = self.tokens.peek()?;
        let is_keyword = |keyword: &str| word.eq_ignore_ascii_case(keyword);
        if is_keyword("subgraph") {
            // Skip the optional name before the block.
            if matches!(next, Some(DotToken::Word(_) | DotToken::Text(_))) {
                self.tokens.next()?;
            }
            let is_whole = self.tokens.peek()? == Some(DotToken::Mark(b'{'));
            return if is_whole { Ok(()) } else { Err(malformed("a subgraph has no `{`")) };
        }
        if ["node", "edge", "graph"].into_iter().any(is_keyword) {
            // The following attributes are defaults.
            self.begin(block);
            if is_keyword("edge") && next == Some(DotToken::Mark(b'[')) {
                self.tokens.next()?;
                let delay = self.link_attributes()?.default_delay(&mut self.raw)?;
                block.default_delay = delay.or(block.default_delay);
                self.set_default(block.default_delay);
            }
            return Ok(());
        }
        self.node(block, word.into())
    }

    /// Reads a node, or an attribute of the graph.
    fn node(&mut self, block: &mut Block, name: Cow<'a, str>) -> Result<(), EdgeListProblem> {
        if self.tokens.peek()? == Some(DotToken::Mark(b'=')) {
            self.tokens.next()?;
            return self.tokens.next().map(drop);
        }
        // A colon is followed by the port of the node.
        while self.tokens.peek()? == Some(DotToken::Mark(b':')) {
            self.tokens.next()?;
            self.tokens.next()?;
        }
        let index = self.mentioned.len();
        self.mentioned.push(self.raw.node(name)?);
        self.end(block, index..index + 1)
    }

    /// Handles a complete node or group, which ends a link or begins a statement.
    fn end(&mut self, block: &mut Block, group: Range<usize>) -> Result<(), EdgeListProblem> {
        if core::mem::take(&mut block.is_linking) {
            self.link(block.last.clone().unwrap_or_default(), group.clone())?;
        } else {
            block.links = self.raw.links.len();
        }
        block.last = Some(group);
        Ok(())
    }

    /// Links each node of one group with each node of the other.
    fn link(&mut self, from: Range<usize>, to: Range<usize>) -> Result<(), EdgeListProblem> {
        if from.len().max(to.len()) > 1 {
            let links = from.len().saturating_mul(to.len());
            let left = self.group_links_left.checked_sub(links);
            self.group_links_left = left.ok_or_else(|| {
                malformed("its groups have too many links: write them one by one")
            })?;
        }
        for a in from {
            for b in to.clone() {
                self.raw.link(self.mentioned[a], self.mentioned[b], None)?;
            }
        }
        Ok(())
    }

    /// Reads the attributes after a statement, which belong to its links or to its node.
    fn attributes(&mut self, block: &Block) -> Result<(), EdgeListProblem> {
        if self.raw.links.len() > block.links {
            let delay = self.link_attributes()?.delay(&mut self.raw)?;
            for link in &mut self.raw.links[block.links..] {
                link.delay = LinkDelay::or_default(link.delay, delay);
            }
            return Ok(());
        }
        while let Some((name, value)) = self.next_attribute()? {
            if let ("label", Some(node)) = (&*name, &block.last) {
                self.title(node, &value);
            }
        }
        Ok(())
    }

    /// Reads the attributes of links up to the closing bracket.
    fn link_attributes(&mut self) -> Result<Attributes, EdgeListProblem> {
        let mut attributes = Attributes::default();
        while let Some((name, value)) = self.next_attribute()? {
            attributes.take(&mut self.raw, &name, &value);
        }
        Ok(attributes)
    }

    /// Reads the name and the value of the next attribute. `None` at the closing bracket.
    fn next_attribute(&mut self) -> Result<Option<DotAttribute<'a>>, EdgeListProblem> {
        loop {
            let name = match self.tokens.next()?.ok_or_else(|| malformed("a `[` has no `]`"))? {
                DotToken::Mark(b']') => return Ok(None),
                DotToken::Word(name) => name.into(),
                DotToken::Text(name) => name,
                _ => continue,
            };
            if self.tokens.peek()? == Some(DotToken::Mark(b'=')) {
                self.tokens.next()?;
                match self.tokens.next()? {
                    Some(DotToken::Word(value)) => return Ok(Some((name, value.into()))),
                    Some(DotToken::Text(value)) => return Ok(Some((name, value))),
                    _ => {}
                }
            }
        }
    }

    fn title(&mut self, node: &Range<usize>, label: &str) {
        // `\N` stands for the name of the node, and the other escapes for line breaks.
        let label = ["\\n", "\\l", "\\r"]
            .into_iter()
            .fold(label.to_owned(), |it, end| it.replace(end, " "));
        if let (1, false) = (node.len(), label.contains("\\N")) {
            self.raw.title_of(self.mentioned[node.start], label);
        }
    }
}

#[derive(Clone, Copy)]
struct Tokens<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Tokens<'a> {
    fn peek(&self) -> Result<Option<DotToken<'a>>, EdgeListProblem> {
        let mut ahead = *self;
        ahead.next()
    }

    fn next(&mut self) -> Result<Option<DotToken<'a>>, EdgeListProblem> {
        let rest = self.after_comments();
        self.at = self.text.len() - rest.len();
        let Some(first) = rest.bytes().next() else { return Ok(None) };
        let (token, len) = match first {
            b'-' if rest.starts_with("--") || rest.starts_with("->") => (DotToken::Link, 2),
            b'{' | b'}' | b'[' | b']' | b'=' | b';' | b',' | b':' | b'+' => {
                (DotToken::Mark(first), 1)
            }
            b'"' => quoted(rest)?,
            b'<' => (DotToken::Html, html_len(rest)?),
            _ => {
                let len = word_len(rest);
                (DotToken::Word(&rest[..len]), len)
            }
        };
        self.at += len;
        Ok(Some(token))
    }

    fn after_comments(&self) -> &'a str {
        let mut rest = &self.text[self.at..];
        loop {
            rest = rest.trim_start();
            let end = match rest.as_bytes() {
                [b'#', ..] | [b'/', b'/', ..] => rest.find('\n'),
                [b'/', b'*', ..] => rest[2..].find("*/").map(|end| end + 4),
                _ => return rest,
            };
            rest = end.map_or("", |end| &rest[end..]);
        }
    }
}

/// Length of a word, which ends at whitespace and at special characters. A hyphen is special only in an arrow.
fn word_len(text: &str) -> usize {
    let ends = |(index, letter): (usize, char)| {
        let is_mark = letter.is_whitespace() || "{}[]=;,:+\"<>".contains(letter);
        let is_arrow = letter == '-' && text[index + 1..].starts_with(['-', '>']);
        (index > 0 && (is_mark || is_arrow)).then_some(index)
    };
    text.char_indices().find_map(ends).unwrap_or(text.len())
}

/// Reads a name in quotes. A backslash escapes a quotation mark.
fn quoted(text: &str) -> Result<(DotToken<'_>, usize), EdgeListProblem> {
    let inner = &text[1..];
    let mut is_kept = false;
    let end = inner.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_kept;
        is_kept = byte == b'\\' && !is_kept;
        is_end
    });
    let end = end.ok_or_else(|| malformed("a quote is not closed"))?;
    let name = &inner[..end];
    let name = if name.contains("\\\"") { name.replace("\\\"", "\"").into() } else { name.into() };
    Ok((DotToken::Text(name), end + 2))
}

fn html_len(text: &str) -> Result<usize, EdgeListProblem> {
    let mut depth = 0_usize;
    let end = text.bytes().position(|byte| {
        depth = match byte {
            b'<' => depth + 1,
            b'>' => depth - 1,
            _ => depth,
        };
        depth == 0
    });
    end.map(|end| end + 1).ok_or_else(|| malformed("a `<` has no `>`"))
}
