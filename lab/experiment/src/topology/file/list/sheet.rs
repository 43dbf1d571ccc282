//! Splitting of text into rows of fields, with detection of the separator.

use core::iter::once;
use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::topology::file::attribute::Attribute;
use crate::topology::file::delay;
use crate::topology::file::fields::{Fields, between, is_rule, quoted, unquoted, words};
use crate::topology::file::problem::EdgeListProblem;
use crate::topology::file::records::{SEPARATORS, records};

/// Number of lines examined to detect the separator.
const SAMPLE_LINES: usize = 1_000;
/// Maximum number of differing lines in the sample, such as titles and headers.
const OTHERS_MAX: usize = 3;
/// Number of words behind a link that are examined for a decimal comma.
const VALUES_MAX: usize = 4;
/// Signs between the two nodes of a link. Longer ones come first.
const ARROWS: [&str; 9] = ["<->", "-->", "->", "--", "=>", "→", " – ", " — ", " - "];

/// A text as rows of fields.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sheet<'a> {
    text: &'a str,
    style: Style,
    brackets: Brackets,
    /// Whether a number and a unit behind a link are one value: `12 ms`.
    has_units: bool,
}

/// A row of fields, usually a single line.
#[derive(Clone, Debug)]
pub(super) struct Row<'a> {
    /// Number of its first line, from 1.
    pub(super) line: usize,
    /// At least one field. The last one is not empty.
    pub(super) fields: Fields<'a>,
    /// Whether a name starts with a quotation mark without a closing one.
    pub(super) is_open: bool,
}

impl Row<'_> {
    fn has_empty_field(&self) -> bool {
        self.fields.iter().any(|field| field.is_empty())
    }
}

/// Separator of fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    /// Any number of spaces.
    Blanks,
    /// Spaces and separators alike, if they mean the same between numbers.
    Any,
    /// A single separator, optionally surrounded by spaces.
    Mark(char),
    /// An arrow after the first field, and separators between the others.
    Arrow(&'static str),
    /// A colon after the first field, and a separator or spaces between the others.
    Colon(Option<char>),
}

/// Signs around each line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Brackets {
    None,
    /// Round or square brackets, as programs print pairs.
    Around,
    /// Bars, as in tables of Markdown.
    Bars,
}

impl Brackets {
    fn of(sample: &[&str]) -> Self {
        let are_usual =
            |brackets: &Self| is_usual(sample, |line| brackets.contents(line).is_some());
        [Self::Around, Self::Bars].into_iter().find(are_usual).unwrap_or(Self::None)
    }

    /// Text between the brackets. `None` if there are none.
    fn contents(self, line: &str) -> Option<&str> {
        match self {
            Self::None => None,
            Self::Around => without_brackets(line),
            Self::Bars => Some(line.strip_prefix('|')?.strip_suffix('|')?.trim()),
        }
    }
}

impl<'a> Sheet<'a> {
    pub(super) fn new(text: &'a str) -> Result<Self, EdgeListProblem> {
        let lines = records(text).filter_map(|(_, row)| content(row)).take(SAMPLE_LINES);
        let lines: Vec<String> =
            lines.map(|line| without_quoted(without_attributes(line))).collect();
        let mut sample: Vec<&str> = lines.iter().map(String::as_str).collect();
        let brackets = Brackets::of(&sample);
        sample.iter_mut().for_each(|line| *line = brackets.contents(line).unwrap_or(line));
        let style = Style::of(&sample)?;
        let rows = sample.iter().map(|line| style.fields(style.bare(line)));
        // A title or a header has no values, and so no units either.
        let rows = rows.skip_while(|fields| !fields.iter().any(|field| delay::is_value(field)));
        let has_units = matches!(style, Style::Blanks | Style::Any)
            && rows.filter(|fields| fields.len() > 3).all(|fields| has_unit(&fields));
        Ok(Self { text, style, brackets, has_units })
    }

    /// Reads a text with commas as fields between blanks instead, as in `Dale,+XB22 Hill,+XB21 7`.
    ///
    /// `None` unless that gives two names and a number in every row.
    pub(super) fn with_commas_in_names(self) -> Option<Self> {
        let is_name = |field: &str| !field.starts_with(',') && !field.ends_with(',');
        let is_link = |row: Row<'_>| matches!(&row.fields[..], [a, b, number] if is_name(a) && is_name(b) && number.parse::<f64>().is_ok());
        let sheet = Self { style: Style::Blanks, ..self };
        (self.style == Style::Mark(',') && sheet.rows().all(is_link)).then_some(sheet)
    }

    /// Returns whether commas separate the fields, although blanks split the lines into regular columns too, as they do in
    /// `192.0.2.7,5001 192.0.2.7,5002,1`. Blanks beside a comma, within quotes or before a unit split nothing.
    pub(super) fn has_rival_blanks(self) -> bool {
        if self.style != Style::Mark(',') {
            return false;
        }
        let lines = records(self.text).filter_map(|(_, row)| content(row)).take(SAMPLE_LINES);
        let lines = lines.map(|line| self.brackets.contents(line).unwrap_or(line));
        // A title or a count above the links has no comma.
        let lines = lines.skip_while(|line| !line.contains(','));
        let lines: Vec<_> = lines.map(|line| without_quoted(without_attributes(line))).collect();
        let is_unit = |word: &str| word.split(',').next().and_then(delay::length_of).is_some();
        let (mut widths, mut are_all_tuples) = (BTreeSet::new(), true);
        for line in &lines {
            let words = words(line, char::is_whitespace);
            let touches_comma =
                words.iter().any(|word| word.starts_with(',') || word.ends_with(','));
            if words.len() < 2 || touches_comma || words[1..].iter().any(|word| is_unit(word)) {
                return false;
            }
            widths.insert((words.len(), self.style.fields(line).len()));
            // Lists of neighbours differ in length, but each neighbour has the same form.
            are_all_tuples &= words.iter().all(|word| word.contains(','));
        }
        lines.len() > 1 && (widths.len() == 1 || are_all_tuples)
    }

    /// Reads tabs as blanks if they only align the rows below a header such as `from   to   weight`.
    ///
    /// Two tabs in a row usually enclose an empty cell. So this returns `None` unless the header has no tabs, and every
    /// row has exactly one value for each of its columns.
    pub(super) fn with_aligning_tabs(self) -> Option<Self> {
        if self.style != Style::Mark('\t') || self.rows().next()?.fields.len() > 1 {
            return None;
        }
        let aligned = Self { style: Style::Blanks, ..self };
        let header = aligned.rows().next()?.fields;
        let is_full = |(cells, words): (Row<'a>, Row<'a>)| {
            words.fields.len() == header.len()
                && cells.fields.iter().filter(|cell| !cell.is_empty()).eq(&words.fields)
        };
        let is_aligned = super::names_ends(&header)
            && self.rows().any(|row| row.has_empty_field())
            && self.rows().zip(aligned.rows()).skip(1).all(is_full);
        is_aligned.then_some(aligned)
    }

    /// Returns whether the line with this number has an empty cell between two tabs.
    pub(super) fn has_double_tab(self, line: usize) -> bool {
        self.style == Style::Mark('\t')
            && self.rows().any(|row| row.line == line && row.has_empty_field())
    }

    pub(super) fn is_separated_by(self, mark: char) -> bool {
        self.style == Style::Mark(mark)
    }

    /// Returns whether the line with this number and the next one begin with a quote, and no comma or semicolon separates
    /// the cells. R's `write.table` writes its header and its row names so.
    pub(super) fn is_quoted_as_by_r(self, line: usize) -> bool {
        matches!(self.style, Style::Blanks | Style::Mark('\t'))
            && self.text.lines().skip(line - 1).take(2).all(|line| line.starts_with('"'))
    }

    /// Returns whether each line contains a node with all its neighbours.
    pub(super) fn has_heads(&self) -> bool {
        matches!(self.style, Style::Colon(_))
    }

    /// Splits the last comment above the line with this number as if it were a row. A label such as `Columns:` is dropped.
    pub(super) fn comment_above(self, line: usize) -> Option<Row<'a>> {
        let above = records(self.text).take_while(|(number, _)| *number < line);
        let comments =
            above.filter(|(_, text)| content(text).is_none()).filter_map(|(line, text)| {
                Some((line, content(text.trim_start().trim_start_matches(['#', '%', '/']))?))
            });
        let (line, text) = comments.last()?;
        let text = text.split_once(": ").map_or(text, |(_, headings)| headings);
        Some(Row { line, fields: self.style.fields(text), is_open: false })
    }

    /// All rows except empty ones and comments.
    pub(super) fn rows(self) -> impl Iterator<Item = Row<'a>> {
        records(self.text).filter_map(move |(line, text)| {
            let text = content(text)?;
            let text = self.style.bare(self.brackets.contents(text).unwrap_or(text));
            let mut fields = self.style.fields(text);
            if self.has_units && fields.len() > 3 {
                fields = join_units(fields);
            }
            let is_open = fields.iter().any(|field| field.starts_with('"'))
                && text.matches('"').count() % 2 == 1;
            (!fields.is_empty()).then_some(Row { line, fields, is_open })
        })
    }
}

impl Style {
    fn of(sample: &[&str]) -> Result<Self, EdgeListProblem> {
        let is_headed = |line: &str| line.ends_with(':') || behind(line, ": ").is_some();
        if is_usual(sample, is_headed) {
            let has_mark = |mark: &char| {
                sample
                    .iter()
                    .filter_map(|line| behind(line, ": "))
                    .any(|others| others.contains(*mark))
            };
            return Ok(Self::Colon(SEPARATORS.into_iter().find(has_mark)));
        }
        let is_arrow =
            |arrow: &&'static str| is_usual(sample, |line| behind(line, arrow).is_some());
        if let Some(arrow) = ARROWS.into_iter().find(is_arrow) {
            return Ok(Self::Arrow(arrow));
        }
        // Pairs of numbers can be the nodes of a grid.
        if is_usual(sample, |line| line.starts_with('(') && line.contains(") (")) {
            return Ok(Self::Blanks);
        }
        let separates = |mark: &char| {
            let rows = sample.iter().filter(|line| Self::Mark(*mark).fields(line).len() > 1);
            // Lists of neighbours may have many lines with a single node.
            let may_be_decimal =
                || *mark != '\t' && is_usual(sample, |line| is_decimal(line, *mark));
            rows.count() * 2 > sample.len() && !may_be_decimal()
        };
        let Some(mark) = SEPARATORS.into_iter().find(separates) else { return Ok(Self::Blanks) };
        // Numbers separated by spaces are several fields: `1 2, 5` is a link with a value. But `1 2, 2 3` and `1,2 2,3`
        // may be two links, or one link between nodes with unusual names.
        let several = |line: &&str| {
            let fields = Self::Mark(mark).fields(line);
            let several = fields.iter().take(2).filter(|field| are_numbers(field)).count();
            (several > 0).then_some(several == 1 && fields.len() == 2)
        };
        match sample.iter().filter_map(several).reduce(|all, one| all && one) {
            None => Ok(Self::Mark(mark)),
            Some(true) => Ok(Self::Any),
            Some(false) => Err(EdgeListProblem::Unclear),
        }
    }

    /// Removes comments that are recognisable only if spaces separate all fields: `a b#x`, `a b %x`.
    fn bare(self, line: &str) -> &str {
        if self != Self::Blanks || line.contains('"') {
            return line;
        }
        let line = line.split_once('#').map_or(line, |(line, _)| line);
        let is_behind_link = |(index, _): &(usize, &str)| {
            let before = &line[..*index];
            before.ends_with(char::is_whitespace) && before.split_whitespace().nth(1).is_some()
        };
        line.match_indices('%').find(is_behind_link).map_or(line, |(index, _)| &line[..index])
    }

    fn fields(self, line: &str) -> Fields<'_> {
        let is_any = |letter: char| letter.is_whitespace() || SEPARATORS.contains(&letter);
        let mut fields = match self {
            Self::Blanks => join_heading_units(words(line, char::is_whitespace)),
            Self::Any => words(line, is_any),
            Self::Mark(mark) => between(line, mark),
            Self::Arrow(arrow) => {
                let (head, others) = headed(line, arrow);
                let mark = SEPARATORS.into_iter().find(|mark| others.contains(*mark));
                match split_off_time(others).filter(|_| mark.is_none()) {
                    Some((node, time)) => {
                        once(head).chain(between(node, '\t')).chain([time.into()]).collect()
                    }
                    None => once(head).chain(between(others, mark.unwrap_or('\t'))).collect(),
                }
            }
            Self::Colon(mark) => {
                let (head, others) = headed(line, ":");
                let others = without_brackets(others).unwrap_or(others);
                let by_blanks = || words(others, char::is_whitespace);
                once(head)
                    .chain(mark.map_or_else(by_blanks, |mark| between(others, mark)))
                    .collect()
            }
        };
        while fields.last().is_some_and(|field| field.is_empty()) {
            fields.pop();
        }
        fields
    }
}

/// Returns whether a line has a value with a unit behind its link, with or without a space between the two.
fn has_unit(fields: &Fields<'_>) -> bool {
    fields[2..].iter().any(|field| delay::is_quantity(field))
        || fields[2..].windows(2).any(|pair| delay::is_apart(&pair[0], &pair[1]))
}

/// Joins each number behind a link with the unit that follows it.
fn join_units(fields: Fields<'_>) -> Fields<'_> {
    let mut joined = Fields::new();
    for field in fields {
        match &mut joined[..] {
            [_, _, .., number] if delay::is_apart(number, &field) => {
                number.to_mut().push_str(&field);
            }
            _ => joined.push(field),
        }
    }
    joined
}

/// Joins each heading of a delay with the unit in brackets that follows it, as in `delay (us)`.
fn join_heading_units(mut fields: Fields<'_>) -> Fields<'_> {
    for at in (1..fields.len()).rev() {
        if without_brackets(&fields[at]).and_then(delay::length_of).is_some()
            && Attribute::of(&fields[at - 1]).is_some()
        {
            let unit = fields.remove(at);
            fields[at - 1] = format!("{} {unit}", fields[at - 1]).into();
        }
    }
    fields
}

/// Splits a text such as `New York 40 ms` into a name and the time at its end.
fn split_off_time(text: &str) -> Option<(&str, &str)> {
    let mut parts = text.rmatch_indices(' ').take(2).map(|(at, _)| text.split_at(at));
    parts.find(|(_, time)| delay::is_time(time)).map(|(name, time)| (name, time.trim()))
}

/// Returns whether a field consists of several numbers.
fn are_numbers(field: &str) -> bool {
    let mut words = field.split_whitespace();
    field.contains(char::is_whitespace) && words.all(|word| word.parse::<f64>().is_ok())
}

/// Text after a sign that follows the first node. `None` if a separator comes first.
fn behind<'a>(line: &'a str, sign: &str) -> Option<&'a str> {
    let (first, others) = line.split_once(sign)?;
    (!first.contains(SEPARATORS)).then_some(others.trim())
}

/// Returns whether a condition holds for all lines with few exceptions.
fn is_usual(sample: &[&str], is_so: impl Fn(&str) -> bool) -> bool {
    let others = sample.iter().filter(|line| !is_so(line)).count();
    others <= OTHERS_MAX && others * 2 < sample.len()
}

/// Contents of a line without comments and trailing separators. `None` if empty.
fn content(line: &str) -> Option<&str> {
    let line = line.trim();
    let is_comment = line.starts_with(['#', '%']) || line.starts_with("//");
    if is_comment || line.starts_with("```") || is_rule(line) {
        return None;
    }
    let line = without_comment(line).trim_end_matches([';', ',', ' ', '\t']);
    (!line.is_empty()).then_some(line)
}

/// Removes a comment after a `#` or `%` between spaces, or after `//` preceded by a space, outside of quotes. `Room #5`
/// is a name.
fn without_comment(line: &str) -> &str {
    let Some(first) = line.bytes().position(|byte| matches!(byte, b'#' | b'%' | b'/')) else {
        return line;
    };
    let is_blank = |byte: Option<&u8>| byte.is_none_or(u8::is_ascii_whitespace);
    let bytes = line.as_bytes();
    let mut is_quoted = bytes[..first].iter().filter(|byte| **byte == b'"').count() % 2 == 1;
    let begins = |index: &usize| {
        is_quoted ^= bytes[*index] == b'"';
        let is_mark = match bytes[*index] {
            b'#' | b'%' => is_blank(bytes.get(index + 1)),
            b'/' => bytes.get(index + 1) == Some(&b'/'),
            _ => false,
        };
        is_mark && !is_quoted && is_blank(index.checked_sub(1).and_then(|index| bytes.get(index)))
    };
    (first..bytes.len()).find(begins).map_or(line, |index| &line[..index])
}

/// Removes brackets around the whole text. `None` if there are none.
fn without_brackets(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    let inner = inner.or_else(|| text.strip_prefix('[')?.strip_suffix(']'))?;
    (!inner.contains(['(', ')', '[', ']'])).then_some(inner.trim())
}

/// Removes attributes as printed by Python.
fn without_attributes(line: &str) -> &str {
    line.split_once('{')
        .filter(|_| line.ends_with('}'))
        .map_or(line, |(line, _)| line.trim_end_matches([';', ',', ' ', '\t']))
}

/// Returns whether a separator is a decimal comma or similar in the words behind a link: `a b 0,5` or `a b 0,5 ms`.
fn is_decimal(line: &str, mark: char) -> bool {
    let words: Vec<_> = line.split_whitespace().take(VALUES_MAX + 2).collect();
    let [a, b, values @ ..] = &words[..] else { return false };
    let has_unit = values.iter().any(|value| delay::is_quantity(value))
        || values.windows(2).any(|pair| delay::is_apart(pair[0], pair[1]));
    let are_values = || values.iter().all(|value| !value.contains(mark) || delay::is_value(value));
    !a.contains(mark) && !b.contains(mark) && (values.len() == 1 || has_unit && are_values())
}

/// Replaces all quoted names by the same word, so that their contents do not count as separators.
fn without_quoted(line: &str) -> String {
    line.split('"').step_by(2).collect::<Vec<_>>().join("\"q\"")
}

/// Splits a line at the sign after the first node. A colon within a name is not followed by a space.
fn headed<'a>(line: &'a str, sign: &str) -> (Cow<'a, str>, &'a str) {
    let follows = |rest: &str| rest.trim_start().starts_with(sign.trim_start());
    if let Some((head, rest)) = quoted(line, follows) {
        return (head, rest.split_once(sign).map_or("", |(_, others)| others).trim());
    }
    let is_end = |(index, _): &(usize, &str)| {
        sign != ":" || line[index + 1..].chars().next().is_none_or(char::is_whitespace)
    };
    let index = line.match_indices(sign).find(is_end).map_or(line.len(), |(index, _)| index);
    (unquoted(line[..index].trim()), line.get(index + sign.len()..).unwrap_or_default().trim())
}
