//! A report as a sequence of blocks, rendered as plain text, Markdown or HTML.
//!
//! All content is plain text, which each format escapes.

mod html;
mod markdown;
mod text;

use crate::chart::Chart;
use crate::report::Verdict;

pub(crate) use html::escape;

/// A report in a form that is independent of the output format.
#[derive(Debug, Default)]
pub struct Document {
    title: String,
    /// Shown beside the title in HTML.
    pub(crate) verdict: Option<Verdict>,
    blocks: Vec<Block>,
}

#[derive(Debug)]
pub(crate) enum Block {
    Heading(String),
    Paragraph(String),
    Code(String),
    List(Vec<String>),
    Table(Table),
    /// Severity, label and messages.
    Problems(Verdict, &'static str, Vec<String>),
    /// Key figures as label and value; HTML only.
    Tiles(Vec<(&'static str, String)>),
    /// HTML only.
    Charts(Vec<Chart>),
    /// A summary line that expands to a table; HTML only.
    Details(String, Table),
}

/// A table whose first column labels the rows. Other columns are right-aligned by default.
#[derive(Debug, Default)]
pub struct Table {
    header: Vec<Cell>,
    rows: Vec<Vec<Cell>>,
    text_columns: &'static [usize],
}

/// A table cell.
#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    style: Style,
}

/// The decoration of a cell in HTML.
#[derive(Clone, Copy, Debug)]
pub enum Style {
    /// No decoration.
    Plain,
    /// Highlighted as an error.
    Error,
    /// Underlined by a bar, given as palette index and length from 0 to 1.
    Bar(usize, f64),
}

impl Document {
    /// An empty document with a title.
    #[must_use]
    pub fn new(title: &str) -> Self {
        Self {
            title: title.to_owned(),
            ..Self::default()
        }
    }

    /// Starts a section.
    pub fn heading(&mut self, text: impl Into<String>) {
        self.push(Block::Heading(text.into()));
    }

    /// Appends a paragraph.
    pub fn paragraph(&mut self, text: impl Into<String>) {
        self.push(Block::Paragraph(text.into()));
    }

    /// Appends preformatted text.
    pub fn code(&mut self, text: impl Into<String>) {
        self.push(Block::Code(text.into()));
    }

    /// Appends a bulleted list.
    pub fn list(&mut self, items: impl IntoIterator<Item: Into<String>>) {
        self.push(Block::List(items.into_iter().map(Into::into).collect()));
    }

    /// Appends a table.
    pub fn table(&mut self, table: Table) {
        self.push(Block::Table(table));
    }

    /// Appends a block, unless it is empty.
    pub(crate) fn push(&mut self, block: Block) {
        let is_empty = match &block {
            Block::Heading(text) | Block::Paragraph(text) | Block::Code(text) => text.is_empty(),
            Block::List(items) | Block::Problems(_, _, items) => items.is_empty(),
            Block::Table(table) | Block::Details(_, table) => table.rows.is_empty(),
            Block::Tiles(tiles) => tiles.is_empty(),
            Block::Charts(charts) => charts.is_empty(),
        };
        if !is_empty {
            self.blocks.push(block);
        }
    }
}

impl Table {
    /// A table with constant column headings, separated by `|`.
    #[must_use]
    pub fn new(header: &'static str) -> Self {
        Self::default().columns(header.split('|'))
    }

    /// Appends column headings.
    #[must_use]
    pub fn columns(mut self, headings: impl IntoIterator<Item: Into<Cell>>) -> Self {
        self.header.extend(headings.into_iter().map(Into::into));
        self
    }

    /// Left-aligns these columns, and lets them wrap in HTML.
    #[must_use]
    pub fn text_columns(mut self, columns: &'static [usize]) -> Self {
        self.text_columns = columns;
        self
    }

    /// Appends a row.
    pub fn row(&mut self, label: impl Into<Cell>, cells: impl IntoIterator<Item: Into<Cell>>) {
        let mut row: Vec<Cell> = vec![label.into()];
        row.extend(cells.into_iter().map(Into::into));
        self.rows.push(row);
    }

    fn is_text(&self, column: usize) -> bool {
        column == 0 || self.text_columns.contains(&column)
    }
}

impl Cell {
    /// A decorated cell.
    #[must_use]
    pub fn new(text: String, style: Style) -> Self {
        Self { text, style }
    }
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::new(text.into(), Style::Plain)
    }
}

/// Replaces line breaks and other control characters with spaces.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_escapes_every_block() {
        let markup = "</title><script>alert(1)</script>\"'&\u{0}";
        let table = || {
            let mut table = Table::default().columns([markup]);
            table.row(markup, [markup]);
            table
        };
        let mut document = Document::new(markup);
        document.heading(markup);
        document.paragraph(markup);
        document.code(markup);
        document.list([markup]);
        document.table(table());
        document.push(Block::Tiles(vec![(markup, markup.to_owned())]));
        document.push(Block::Problems(
            Verdict::Violated,
            markup,
            vec![markup.to_owned()],
        ));
        document.push(Block::Details(markup.to_owned(), table()));
        let html = document.html();
        assert_eq!(html.matches("<script>").count(), 1, "only the page's own");
        assert_eq!(html.matches("&lt;script&gt;alert(1)").count(), 17);
        assert_eq!(escape("a\"'&\u{0}\n"), "a&quot;&#39;&amp;\u{fffd}\n");
    }

    #[test]
    fn markdown_escapes_markup_and_code_fences() {
        let mut table = Table::new("a|b");
        table.row("<i>|\n[x]", ["5* *a* b_c _d"]);
        let mut document = Document::default();
        document.table(table);
        document.paragraph("# a");
        document.code("```");
        let expected = "| a | b |\n| --- | ---: |\n| \\<i\\>\\| \\[x] | 5* \\*a* b_c \\_d |\n\n\
                        \\# a\n\n````text\n```\n````\n";
        assert_eq!(document.markdown(), expected);
    }

    #[test]
    fn text_aligns_columns_by_characters_and_drops_control_characters() {
        let mut table = Table::new("|p50|p99");
        table.row("sent", ["1 µs", "12.5 ms"]);
        table.row("a\u{1b}b", [""]);
        assert_eq!(
            table.text(),
            "       p50      p99\nsent  1 µs  12.5 ms\na b\n"
        );
    }

    #[test]
    fn empty_blocks_are_omitted() {
        let mut document = Document::new("a");
        document.table(Table::new("a"));
        document.push(Block::Details("more".to_owned(), Table::default()));
        document.push(Block::Problems(Verdict::Spoiled, "warnings", Vec::new()));
        document.push(Block::Charts(Vec::new()));
        assert!(document.blocks.is_empty());
    }
}
