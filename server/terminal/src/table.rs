//! Tables and paragraphs that fit the width of the terminal.

use std::io;

use comfy_table::{
    Cell, CellAlignment, ColumnConstraint, ContentArrangement, LineStyle, Row, Table, TableStyle,
};
use terminal_size::{Height, Width, terminal_size_of};

/// Style of all tables: no frame, a line below the header, blanks between columns.
pub const STYLE: TableStyle =
    TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─'));

/// Width in columns if standard output is a pipe or a file.
pub const WIDTH: usize = 80;
/// Height in rows if the terminal does not report any.
pub const HEIGHT: usize = 24;
/// Maximum width in columns: longer lines are hard to read.
pub const WIDTH_MAX: usize = 100;
/// Minimum width in columns, whatever the terminal reports.
const WIDTH_MIN: usize = 40;

/// Returns the width of the terminal in columns, between 40 and [`WIDTH_MAX`]; [`WIDTH`] without a terminal.
#[must_use]
pub fn width() -> usize {
    let told = terminal_size_of(io::stdout()).map(|(Width(columns), _)| usize::from(columns));
    // A terminal of unknown size reports 0.
    told.filter(|columns| *columns > 0).unwrap_or(WIDTH).clamp(WIDTH_MIN, WIDTH_MAX)
}

/// Returns the height of the terminal in rows, or [`HEIGHT`].
#[must_use]
pub fn height() -> usize {
    let told = terminal_size_of(io::stdout()).map(|(_, Height(rows))| usize::from(rows));
    told.filter(|rows| *rows > 0).unwrap_or(HEIGHT)
}

/// Wraps a paragraph at `width` columns; longer words are not split. The result ends with a line end.
#[must_use]
pub fn wrapped(paragraph: &str, width: usize) -> String {
    wrapped_after("", paragraph, width, |_, _| false)
}

/// Wraps a paragraph whose first line begins with `start`, and indents the other lines by the length of `start`. No line
/// ends between two words for which `are_tied` is true. The result ends with a line end.
#[must_use]
pub fn wrapped_after(
    start: &str,
    paragraph: &str,
    width: usize,
    are_tied: fn(&str, &str) -> bool,
) -> String {
    const NO_BREAK: &str = "\u{a0}";
    let paragraph = crate::program::rename(paragraph);
    let words: Vec<&str> = paragraph.split_whitespace().collect();
    let gap = |pair: &[&str]| if are_tied(pair[0], pair[1]) { NO_BREAK } else { " " };
    let gaps = words.windows(2).map(gap).chain([""]);
    let text: String = words.iter().zip(gaps).flat_map(|(word, gap)| [word, gap]).collect();
    let indent = " ".repeat(start.len());
    let options = textwrap::Options::new(width)
        .initial_indent(start)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(&text, options).replace(NO_BREAK, " ") + "\n"
}

/// Maximum width of a column that is never wrapped, with the blanks before it.
const UNWRAPPED_MAX: usize = 16;

/// Fills the lines by which the rows of a formatted table are told apart. Cells contain it only escaped.
const ROW_END: char = '\u{1e}';

/// Dash for a missing value.
pub const NONE: &str = "–";

/// Alignment of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alignment {
    /// Aligned to the left, for words.
    Left,
    /// Aligned to the right, for numbers.
    Right,
}

/// Column of a [`Sheet`]. The first column names the subject of each row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Column {
    /// Heading, with `\n` where a second line begins.
    pub name: &'static str,
    /// Number of blanks before the column. Two or more begin a group of columns, which is never split between
    /// blocks. A column without a heading always belongs to the group before it.
    pub blanks: u16,
    /// Value that is not worth showing. If all cells have this value, the column may be dropped.
    pub normal: Option<&'static str>,
    /// Alignment of the cells.
    pub side: Alignment,
}

impl Column {
    /// Creates a column of numbers that is never dropped.
    #[must_use]
    pub const fn new(name: &'static str, blanks: u16) -> Self {
        Self { name, blanks, normal: None, side: Alignment::Right }
    }

    /// Creates a column of words.
    #[must_use]
    pub const fn words(name: &'static str) -> Self {
        Self { name, blanks: 2, normal: None, side: Alignment::Left }
    }

    /// Allows dropping the column if all cells are `normal`.
    #[must_use]
    pub const fn unless(self, normal: &'static str) -> Self {
        Self { normal: Some(normal), ..self }
    }

    /// Returns the heading in one line, with hyphenated words joined.
    #[must_use]
    pub fn title(&self) -> String {
        self.name.trim_start().replace("-\n", "").replace('\n', " ")
    }
}

/// Table that can be split into several narrower blocks.
#[derive(Clone, Debug)]
pub struct Sheet {
    /// Columns from left to right.
    pub columns: Vec<Column>,
    /// Rows, with one cell per column. Cells have a single line.
    pub rows: Vec<Vec<String>>,
    /// Number of leading columns that identify a row and are repeated in each block.
    pub keys: usize,
}

/// Group of columns of a [`Sheet`], formatted as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Lines of the header: headings and the line below them.
    pub head: Vec<String>,
    /// Text of each row: one line, or several if a cell is wrapped.
    pub rows: Vec<String>,
}

impl Sheet {
    /// Creates a table whose first column identifies the rows.
    #[must_use]
    pub fn new(columns: &[Column], rows: Vec<Vec<String>>) -> Self {
        Self { columns: columns.to_vec(), rows, keys: 1 }
    }

    /// Appends the columns of another table with the same rows, except the first column.
    #[must_use]
    pub fn beside(mut self, other: Self) -> Self {
        self.columns.extend(other.columns.into_iter().skip(1));
        for (row, others) in self.rows.iter_mut().zip(other.rows) {
            row.extend(others.into_iter().skip(1));
        }
        self
    }

    /// Removes columns that show nothing of interest. Returns their headings and values, such as `repair 0`.
    pub fn drop_normal(&mut self) -> Vec<String> {
        let is_normal = |index: usize| {
            let normal = self.columns[index].normal;
            let mut cells = self.rows.iter().map(|row| row[index].as_str());
            index >= self.keys
                && cells.all(|cell| cell == NONE || cell.is_empty() || Some(cell) == normal)
        };
        let tells: Vec<bool> = (0..self.columns.len()).map(|index| !is_normal(index)).collect();
        let (mut kept, mut dropped, mut blanks) = (Vec::new(), Vec::new(), 0);
        for (index, column) in self.columns.iter().enumerate() {
            blanks = blanks.max(column.blanks);
            if tells[index] {
                kept.push(Column { blanks, ..*column });
                blanks = 0;
            } else {
                // The next column begins the group instead.
                let cell = self.rows.first().map_or(NONE, |row| &row[index]);
                dropped.push(format!("{} {cell}", column.title()));
            }
        }
        self.columns = kept;
        for row in &mut self.rows {
            let mut tells = tells.iter();
            row.retain(|_| tells.next() == Some(&true));
        }
        dropped
    }

    /// Removes the last column.
    pub fn drop_last(&mut self) {
        self.columns.pop();
        self.rows.iter_mut().for_each(|row| drop(row.pop()));
    }

    /// Whether the table fits into `width` columns of a terminal.
    #[must_use]
    pub fn fits(&self, width: usize) -> bool {
        (0..self.columns.len()).map(|index| self.width_of(index)).sum::<usize>() <= width
    }

    /// Formats the table as one block if it fits into `width` columns, otherwise as several blocks, one below
    /// the other. Each block repeats the columns that identify the rows. Long texts that still do not fit are
    /// wrapped within their column.
    #[must_use]
    pub fn blocks(&self, width: usize) -> Vec<Block> {
        let mut blocks = Vec::new();
        let keys: Vec<usize> = (0..self.keys).collect();
        let keys_width: usize = keys.iter().map(|index| self.width_of(*index)).sum();
        let (mut chosen, mut used) = (keys.clone(), keys_width);
        for group in self.groups() {
            let wanted: usize = group.iter().map(|index| self.width_of(*index)).sum();
            if chosen.len() > self.keys && used + wanted > width {
                blocks.push(self.block(&chosen, width));
                (chosen, used) = (keys.clone(), keys_width);
            }
            chosen.extend(group);
            used += wanted;
        }
        blocks.push(self.block(&chosen, width));
        blocks
    }

    /// Formats the table as text, with an empty line between blocks.
    #[must_use]
    pub fn to_text(&self, width: usize) -> String {
        let blocks =
            self.blocks(width).into_iter().map(|Block { head, rows }| [head, rows].concat());
        let piece = |lines: Vec<String>| lines.iter().map(|line| format!("{line}\n")).collect();
        blocks.map(piece).collect::<Vec<String>>().join("\n")
    }

    /// Indices of the remaining columns, grouped.
    fn groups(&self) -> Vec<Vec<usize>> {
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for (index, &Column { name, blanks, .. }) in self.columns.iter().enumerate().skip(self.keys)
        {
            match groups.last_mut() {
                Some(group) if blanks < 2 || name.is_empty() => group.push(index),
                _ => groups.push(vec![index]),
            }
        }
        groups
    }

    fn width_of(&self, index: usize) -> usize {
        let len = |text: &str| text.chars().count();
        let name = self.columns[index].name.lines().map(len).max().unwrap_or_default();
        let cells = self.rows.iter().map(|row| len(&row[index])).max().unwrap_or_default();
        usize::from(self.columns[index].blanks) + name.max(cells)
    }

    fn block(&self, chosen: &[usize], width: usize) -> Block {
        let names = chosen.iter().map(|index| Cell::new(self.columns[*index].name));
        let cells = |row: &Vec<String>| {
            Row::from(chosen.iter().map(|index| &row[*index]).collect::<Vec<_>>())
        };
        let mut table = Table::new();
        let style = STYLE.row_separator(LineStyle::none().fill(ROW_END).junction(ROW_END));
        table.load_style(style).set_header(names).add_rows(self.rows.iter().map(cells));
        for (position, column) in table.column_iter_mut().enumerate() {
            let blanks = self.columns[chosen[position]].blanks;
            // The style already adds one blank between columns.
            column.set_padding((if position == 0 { blanks } else { blanks.saturating_sub(1) }, 0));
            if self.columns[chosen[position]].side == Alignment::Right {
                column.set_cell_alignment(CellAlignment::Right);
            }
            let is_number = self.columns[chosen[position]].side == Alignment::Right;
            if is_number || self.width_of(chosen[position]) <= UNWRAPPED_MAX {
                column.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        let width = u16::try_from(width).unwrap_or(u16::MAX);
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
        let mut lines = table.lines().map(|line| line.trim_end().to_owned());
        let head_len = table.lines().position(|line| line.starts_with('─')).map_or(0, |it| it + 1);
        let head = lines.by_ref().take(head_len).collect();
        let lines: Vec<String> = lines.collect();
        let rows = lines.split(|line| line.starts_with(ROW_END)).filter(|row| !row.is_empty());
        Block { head, rows: rows.map(|row| row.join("\n")).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: [Column; 5] = [
        Column { blanks: 1, ..Column::words("mode") },
        Column::new("time\nms", 2),
        Column::new("missed", 1).unless("0"),
        Column::new("re-\npair", 2).unless("0"),
        Column::new("bytes", 1),
    ];

    fn sheet() -> Sheet {
        let rows = [["classic", "9", "0", "0", "7"], ["matching", "1049", "0", "0", "12345"]];
        Sheet::new(&COLUMNS, rows.map(|row| row.map(str::to_owned).to_vec()).to_vec())
    }

    #[test]
    fn a_table_that_fits_is_in_one_piece() {
        assert!(sheet().fits(34) && !sheet().fits(33));
        let blocks = sheet().blocks(34);
        let [Block { head, rows }] = &blocks[..] else { panic!("{blocks:?}") };
        assert_eq!(
            head[..2],
            [" mode      time missed   re- bytes", "             ms         pair"]
        );
        assert_eq!(rows[1], " matching  1049      0     0 12345");
    }

    #[test]
    fn a_wide_table_is_split_and_repeats_its_first_column() {
        let blocks = sheet().blocks(33);
        let second: Vec<&str> = blocks[1].rows.iter().map(String::as_str).collect();
        assert_eq!(second, [" classic      0     7", " matching     0 12345"]);
        assert_eq!((blocks.len(), sheet().blocks(1).len()), (2, 2), "groups stay together");
    }

    #[test]
    fn long_texts_are_wrapped_and_nothing_is_lost() {
        let columns = [COLUMNS[0], COLUMNS[1], Column::words("tags")];
        for (name, tags) in
            [("n".repeat(90), "z"), ("n".into(), &*"z".repeat(300)), ("図".repeat(20), "z z")]
        {
            let row = vec![name.clone(), "12345".to_owned(), tags.to_owned()];
            let sheet = Sheet::new(&columns, vec![row.clone(), row]);
            let text = sheet.to_text(40);
            let width = |line: &str| line.chars().count() + line.matches('図').count();
            assert!(text.lines().all(|line| width(line) <= 40), "{text}");
            assert_eq!(text.matches('z').count(), 2 * tags.matches('z').count(), "{text}");
            assert_eq!(text.matches("12345").count(), 2, "{text}");
            assert!(sheet.blocks(40).iter().all(|block| block.rows.len() == 2), "{text}");
        }
    }

    #[test]
    fn columns_with_normal_values_can_be_dropped_and_are_named() {
        let mut sheet = sheet();
        assert_eq!(sheet.drop_normal(), ["missed 0", "repair 0"]);
        assert_eq!(sheet.blocks(80)[0].rows[1], " matching  1049  12345");
    }

    #[test]
    fn paragraphs_break_between_words() {
        assert_eq!(wrapped("one two\nthree  four", 9), "one two\nthree\nfour\n");
        assert_eq!(wrapped("extraordinary words", 5), "extraordinary\nwords\n");
        let item = wrapped_after("- ", "takes 5 ms in-memory", 9, |_, word| word == "ms");
        assert_eq!(item, "- takes\n  5 ms\n  in-memory\n");
    }
}
