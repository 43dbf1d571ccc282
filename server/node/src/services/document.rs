//! Parses JSON, HCL and TOML into one kind of tree, which knows the line of each value.
//!
//! HCL is version 1, as in Consul: `service { name = "web" }`, with here-documents and comments. The same parser reads
//! JSON, and so tolerates comments and trailing commas there.

use serde_json::Value;
use toml::de::{DeTable, DeValue};

/// Maximum depth of lists and objects in each other.
const DEPTH_MAX: usize = 32;

/// Format of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// JSON and HCL.
    Braces,
    Toml,
}

/// A value of a document.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Item {
    /// Line where the value begins, from 1; 0 for a value that comes from no file.
    pub(super) line: usize,
    pub(super) data: ItemData,
}

/// Content of an [`Item`].
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ItemData {
    Null,
    Flag(bool),
    /// A number as it was written, in decimal digits.
    Number(String),
    Text(String),
    List(Vec<Item>),
    /// Fields in the order of the document. A name may occur several times.
    Object(Vec<(String, Item)>),
}

impl Item {
    /// Parses a document.
    ///
    /// # Errors
    ///
    /// Line number and reason, in one line.
    pub(super) fn parse(text: &str, format: Format) -> Result<Self, String> {
        match format {
            Format::Braces => Parser { rest: text, line: 1, depth: 0 }.document(),
            Format::Toml => from_toml(text),
        }
    }

    /// Error message about this value, with its line number if it comes from a file.
    pub(super) fn error(&self, reason: impl core::fmt::Display) -> String {
        at_line(self.line, reason)
    }
}

pub(super) fn at_line(line: usize, reason: impl core::fmt::Display) -> String {
    if line == 0 { reason.to_string() } else { format!("line {line}: {reason}") }
}

impl From<Value> for Item {
    fn from(value: Value) -> Self {
        let data = match value {
            Value::Null => ItemData::Null,
            Value::Bool(flag) => ItemData::Flag(flag),
            Value::Number(number) => ItemData::Number(number.to_string()),
            Value::String(text) => ItemData::Text(text),
            Value::Array(items) => ItemData::List(items.into_iter().map(Self::from).collect()),
            Value::Object(fields) => ItemData::Object(
                fields.into_iter().map(|(name, value)| (name, value.into())).collect(),
            ),
        };
        Self { line: 0, data }
    }
}

// ── TOML ────────────────────────────────────────────────────────────────────────────────────────────

fn from_toml(text: &str) -> Result<Item, String> {
    let ends: Vec<usize> = text.match_indices('\n').map(|(end, _)| end).collect();
    let line = |offset: usize| ends.partition_point(|&end| end < offset) + 1;
    let table = DeTable::parse(text).map_err(|error| {
        let line = error.span().map_or(0, |span| line(span.start));
        at_line(line, error.message())
    })?;
    let fields = table.into_inner();
    Ok(Item { line: 1, data: toml_fields(fields, &line)? })
}

fn toml_fields(table: DeTable<'_>, line: &impl Fn(usize) -> usize) -> Result<ItemData, String> {
    let fields = table.into_iter().map(|(name, value)| {
        let at = line(value.span().start);
        let data = match value.into_inner() {
            DeValue::Table(table) => toml_fields(table, line)?,
            other => toml_value(other, line)?,
        };
        Ok((name.into_inner().into_owned(), Item { line: at, data }))
    });
    fields.collect::<Result<_, String>>().map(ItemData::Object)
}

fn toml_value(value: DeValue<'_>, line: &impl Fn(usize) -> usize) -> Result<ItemData, String> {
    Ok(match value {
        DeValue::String(text) => ItemData::Text(text.into_owned()),
        DeValue::Integer(number) => {
            let digits = i64::from_str_radix(number.as_str(), number.radix());
            ItemData::Number(digits.map_err(|error| error.to_string())?.to_string())
        }
        DeValue::Float(number) => ItemData::Number(number.as_str().to_owned()),
        DeValue::Boolean(flag) => ItemData::Flag(flag),
        DeValue::Datetime(time) => ItemData::Text(time.to_string()),
        DeValue::Table(table) => toml_fields(table, line)?,
        DeValue::Array(items) => {
            let items = items.into_iter().map(|item| {
                let at = line(item.span().start);
                Ok(Item { line: at, data: toml_value(item.into_inner(), line)? })
            });
            ItemData::List(items.collect::<Result<_, String>>()?)
        }
    })
}

// ── JSON and HCL ────────────────────────────────────────────────────────────────────────────────────

struct Parser<'a> {
    rest: &'a str,
    /// Line number at which the rest begins.
    line: usize,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn document(&mut self) -> Result<Item, String> {
        self.skip_blanks(false)?;
        let item = if self.rest.starts_with(['{', '[']) {
            self.parse_value()?
        } else {
            let line = self.line;
            Item { line, data: self.object_fields(None)? }
        };
        self.skip_blanks(true)?;
        match self.rest.chars().next() {
            Some(ch) => Err(self.error(format!("unexpected `{ch}` after the end"))),
            None => Ok(item),
        }
    }

    /// Parses the fields of an object up to `end`, or up to the end of the document.
    fn object_fields(&mut self, end: Option<char>) -> Result<ItemData, String> {
        let began = self.line;
        let mut fields = Vec::new();
        loop {
            self.skip_blanks(true)?;
            match (self.rest.chars().next(), end) {
                (None, None) => return Ok(ItemData::Object(fields)),
                (None, Some(end)) => {
                    return Err(at_line(
                        began,
                        format!("the block that begins here has no closing `{end}`"),
                    ));
                }
                (Some(ch), Some(end)) if ch == end => {
                    self.advance(1);
                    return Ok(ItemData::Object(fields));
                }
                _ => {}
            }
            let name = self.field_name()?;
            self.skip_blanks(false)?;
            let has_sign = self.rest.starts_with(['=', ':']);
            if has_sign {
                self.advance(1);
                self.skip_blanks(false)?;
            } else if !self.rest.starts_with('{') {
                return Err(self.error(format!("`{name}` has no value: write {name} = …")));
            }
            fields.push((name, self.parse_value()?));
        }
    }

    fn field_name(&mut self) -> Result<String, String> {
        if self.rest.starts_with('"') {
            return self.quoted();
        }
        let word = self.word();
        if word.is_empty() {
            let ch = self.rest.chars().next().unwrap_or_default();
            return Err(self.error(format!("expected a name, found `{ch}`")));
        }
        Ok(word.to_owned())
    }

    fn parse_value(&mut self) -> Result<Item, String> {
        let line = self.line;
        let data = match self.rest.chars().next() {
            Some(open @ ('{' | '[')) => {
                self.depth += 1;
                if self.depth > DEPTH_MAX {
                    return Err(self.error("lists and objects are nested too deep"));
                }
                self.advance(1);
                let data =
                    if open == '{' { self.object_fields(Some('}')) } else { self.list_items(line) };
                self.depth -= 1;
                data?
            }
            Some('"') => ItemData::Text(self.quoted()?),
            Some('<') => ItemData::Text(self.here_document()?),
            _ => self.unquoted()?,
        };
        Ok(Item { line, data })
    }

    fn list_items(&mut self, began: usize) -> Result<ItemData, String> {
        let mut items = Vec::new();
        loop {
            self.skip_blanks(true)?;
            if self.rest.is_empty() {
                return Err(at_line(began, "the list that begins here has no closing `]`"));
            }
            if self.rest.starts_with(']') {
                self.advance(1);
                return Ok(ItemData::List(items));
            }
            items.push(self.parse_value()?);
        }
    }

    /// Parses a number, `true`, `false` or `null`.
    fn unquoted(&mut self) -> Result<ItemData, String> {
        let line = self.line;
        let word = self.word();
        Ok(match word {
            "true" => ItemData::Flag(true),
            "false" => ItemData::Flag(false),
            "null" => ItemData::Null,
            "" => {
                let ch = self.rest.chars().next();
                let what = ch.map_or("the end".to_owned(), |ch| format!("`{ch}`"));
                return Err(at_line(line, format!("expected a value, found {what}")));
            }
            _ => match decimal(word) {
                Some(digits) => ItemData::Number(digits),
                None => return Err(at_line(line, format!("write \"{word}\", with quotes"))),
            },
        })
    }

    fn word(&mut self) -> &'a str {
        let is_part = |ch: char| ch.is_alphanumeric() || "_-+.".contains(ch);
        let len = self.rest.find(|ch| !is_part(ch)).unwrap_or(self.rest.len());
        self.advance(len)
    }

    fn quoted(&mut self) -> Result<String, String> {
        let line = self.line;
        let no_end = || at_line(line, "the string that begins here has no closing `\"`");
        self.advance(1);
        let mut text = String::new();
        loop {
            let plain = self.rest.find(['"', '\\', '\n']).ok_or_else(no_end)?;
            text.push_str(self.advance(plain));
            match self.advance(1) {
                "\"" => return Ok(text),
                "\n" => return Err(no_end()),
                _ => text.push(self.escaped().ok_or_else(|| {
                    at_line(line, "a `\\` in this string begins no escape sequence")
                })?),
            }
        }
    }

    /// Parses the rest of an escape sequence, behind its `\`.
    fn escaped(&mut self) -> Option<char> {
        let ch = self.rest.chars().next()?;
        self.advance(ch.len_utf8());
        match ch {
            'n' => Some('\n'),
            't' => Some('\t'),
            'r' => Some('\r'),
            'b' => Some('\u{8}'),
            'f' => Some('\u{c}'),
            '"' | '\\' | '/' => Some(ch),
            'U' => char::from_u32(self.hex(8)?),
            'u' => match self.hex(4)? {
                // JSON writes characters beyond 16 bits as a surrogate pair.
                high @ 0xd800..=0xdbff => {
                    self.rest.strip_prefix("\\u")?;
                    self.advance(2);
                    let low = self.hex(4)?.checked_sub(0xdc00).filter(|&low| low < 0x400)?;
                    char::from_u32(0x1_0000 + ((high - 0xd800) << 10) + low)
                }
                code => char::from_u32(code),
            },
            _ => None,
        }
    }

    fn hex(&mut self, len: usize) -> Option<u32> {
        let digits =
            self.rest.get(..len).filter(|it| it.bytes().all(|it| it.is_ascii_hexdigit()))?;
        self.advance(len);
        u32::from_str_radix(digits, 16).ok()
    }

    /// Parses the lines between `<<END` and `END`. `<<-END` removes their common indentation.
    fn here_document(&mut self) -> Result<String, String> {
        let line = self.line;
        let wrong =
            || at_line(line, "a text of several lines begins with <<END, and ends with a line END");
        let (opening, rest) = self
            .rest
            .strip_prefix("<<")
            .and_then(|rest| rest.split_once('\n'))
            .ok_or_else(wrong)?;
        let (end, is_indented) = match opening.trim().strip_prefix('-') {
            Some(end) => (end, true),
            None => (opening.trim(), false),
        };
        let mut len = 0;
        let mut lines: Vec<&str> = Vec::new();
        for line in rest.split_inclusive('\n') {
            if line.trim() == end && !end.is_empty() {
                let indent = |line: &&str| line.len() - line.trim_start_matches([' ', '\t']).len();
                let blanks = lines.iter().filter(|line| !line.trim().is_empty()).map(indent).min();
                let blanks = blanks.filter(|_| is_indented).unwrap_or_default();
                let text = lines.iter().map(|line| line.get(blanks..).unwrap_or("\n")).collect();
                let last = line.trim_end_matches(['\r', '\n']).len();
                self.advance(self.rest.len() - rest.len() + len + last);
                return Ok(text);
            }
            lines.push(line);
            len += line.len();
        }
        Err(wrong())
    }

    /// Skips white space and comments, and with `has_commas` also commas.
    fn skip_blanks(&mut self, has_commas: bool) -> Result<(), String> {
        loop {
            let is_skipped = |ch: char| ch.is_whitespace() || has_commas && ch == ',';
            self.advance(self.rest.len() - self.rest.trim_start_matches(is_skipped).len());
            if self.rest.starts_with('#') || self.rest.starts_with("//") {
                self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
            } else if self.rest.starts_with("/*") {
                let len = self.rest.find("*/");
                let len =
                    len.ok_or_else(|| self.error("the comment that begins here has no end"))?;
                self.advance(len + 2);
            } else {
                return Ok(());
            }
        }
    }

    fn advance(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        self.line += taken.matches('\n').count();
        taken
    }

    fn error(&self, reason: impl core::fmt::Display) -> String {
        at_line(self.line, reason)
    }
}

/// Converts a number to decimal digits. `None`: the word is not a number.
fn decimal(word: &str) -> Option<String> {
    if let Some(digits) = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
        return u64::from_str_radix(digits, 16).ok().map(|number| number.to_string());
    }
    let begins = word.trim_start_matches(['-', '+']).starts_with(|ch: char| ch.is_ascii_digit());
    (begins && word.parse::<f64>().is_ok()).then(|| word.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn plain(item: &Item) -> Value {
        match &item.data {
            ItemData::Null => Value::Null,
            ItemData::Flag(flag) => json!(flag),
            ItemData::Number(digits) => json!(digits.parse::<f64>().unwrap()),
            ItemData::Text(text) => json!(text),
            ItemData::List(items) => items.iter().map(plain).collect(),
            ItemData::Object(fields) => {
                fields.iter().map(|(name, item)| (name.clone(), plain(item))).collect()
            }
        }
    }

    #[test]
    fn all_formats_give_the_same_tree() {
        let tree = json!({"service": {
            "name": "web \u{1f600}", "port": 80.0, "tags": ["a", "b"], "meta": {"x": "1\n"}, "on": true,
        }});
        for (text, format) in [
            (
                r#"{"service": {"name": "web \ud83d\ude00", "port": 80, "tags": ["a", "b",],
                   "meta": {"x": "1\n"}, "on": true,}, } // the end"#,
                Format::Braces,
            ),
            (
                "service {\n  name = \"web \u{1f600}\"\n  \"port\" = 0x50, tags = [\"a\", \"b\"]\n # more\n\
                 meta { x = <<-END\n    1\n    END\n  }\n  /* and */ on = true\n}\n",
                Format::Braces,
            ),
            (
                "[service]\nname = \"web \u{1f600}\"\nport = 80\ntags = [\"a\", \"b\"]\nmeta.x = \"1\\n\"\non = true",
                Format::Toml,
            ),
        ] {
            let item = Item::parse(text, format);
            assert_eq!(item.map(|item| plain(&item)), Ok(tree.clone()), "{text}");
        }
    }

    #[test]
    fn values_have_line_numbers_and_names_may_repeat() {
        for (text, format) in [
            ("service {\n  port = 1\n}\n\nservice {\n\n  port = 2\n}", Format::Braces),
            ("[[service]]\nport = 1\n\n\n[[service]]\n\nport = 2", Format::Toml),
        ] {
            let ItemData::Object(fields) = Item::parse(text, format).unwrap().data else {
                panic!()
            };
            let items = fields.into_iter().flat_map(|(_, item)| match item.data {
                ItemData::List(items) => items,
                _ => vec![item],
            });
            let lines = items.map(|item| match item.data {
                ItemData::Object(fields) => fields[0].1.line,
                _ => 0,
            });
            assert_eq!(lines.collect::<Vec<_>>(), [2, 7]);
        }
    }

    #[test]
    fn errors_name_the_line() {
        for (text, format, error) in [
            (
                "{\n\"a\": 1",
                Format::Braces,
                "line 1: the block that begins here has no closing `}`",
            ),
            ("a = [\n1", Format::Braces, "line 1: the list that begins here"),
            ("a = 1\nb = 10s", Format::Braces, "line 2: write \"10s\", with quotes"),
            ("a = 1\nb = \"x\n", Format::Braces, "line 2: the string that begins here"),
            ("a = \"\\q\"", Format::Braces, "line 1: a `\\`"),
            ("a \"web\" {}", Format::Braces, "line 1: `a` has no value"),
            ("{}\n}", Format::Braces, "line 2: unexpected `}` after the end"),
            ("a = <<END\n1\n", Format::Braces, "line 1: a text of several lines"),
            ("/* a", Format::Braces, "line 1: the comment"),
            ("a = 1\nb = ", Format::Toml, "line 2: "),
            ("a = 1\na = 2", Format::Toml, "line 2: duplicate key"),
        ] {
            let why = Item::parse(text, format).unwrap_err();
            assert!(why.starts_with(error), "{text}: {why}");
        }
        let deep = "[".repeat(100_000);
        assert!(Item::parse(&deep, Format::Braces).unwrap_err().contains("too deep"));
    }

    proptest::proptest! {
        /// Pieces of all formats in any order, as in a half-written file.
        #[test]
        fn arbitrary_input_never_panics(
            pieces in proptest::collection::vec(
                proptest::sample::select(&[
                    "{", "}", "[", "]", "=", ":", ",", "\"", "\\", "\\u", "d83d", "<<", "<<-", "END", "\n", "#", "/*",
                    "*/", "//", "a", "é", "\u{1f600}", "1", "0x", "-", ".", "true", " ", "\r",
                ][..]),
                0..24,
            ),
        ) {
            let text = pieces.concat();
            let _ = Item::parse(&text, Format::Braces);
            let _ = Item::parse(&text, Format::Toml);
        }
    }
}
