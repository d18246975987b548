//! Plain text output for terminals.

use std::fmt::Write as _;

use super::{Block, Document, Table, one_line};

impl Document {
    /// Renders plain text without the title. The content of sections is indented.
    #[must_use]
    pub fn text(&self) -> String {
        let (mut out, mut indent) = (String::new(), "");
        for block in &self.blocks {
            let lines = match block {
                Block::Heading(text) => {
                    _ = writeln!(out, "{}", one_line(text));
                    indent = "  ";
                    continue;
                }
                Block::Paragraph(text) => vec![text.clone()],
                Block::Code(text) => text.lines().map(str::to_owned).collect(),
                Block::List(items) => items.clone(),
                Block::Table(table) => table.text().lines().map(str::to_owned).collect(),
                Block::Problems(_, label, items) => {
                    items.iter().map(|it| format!("{label}: {it}")).collect()
                }
                Block::Tiles(_) | Block::Charts(_) | Block::Details(..) => continue,
            };
            for line in lines {
                _ = writeln!(out, "{indent}{}", one_line(&line));
            }
        }
        out
    }
}

impl Table {
    /// Renders aligned columns, assuming single-width characters.
    #[must_use]
    pub fn text(&self) -> String {
        let rows = || [&self.header].into_iter().chain(&self.rows);
        let mut widths = vec![0; rows().map(Vec::len).max().unwrap_or(0)];
        for (column, cell) in rows().flat_map(|row| row.iter().enumerate()) {
            widths[column] = cell.text.chars().count().max(widths[column]);
        }
        let mut out = String::new();
        for row in rows().filter(|row| !row.is_empty()) {
            let mut line = String::new();
            for (column, cell) in row.iter().enumerate() {
                let text = one_line(&cell.text);
                let padding = " ".repeat(widths[column] - text.chars().count());
                if self.is_text(column) {
                    _ = write!(line, "{text}{padding}  ");
                } else {
                    _ = write!(line, "{padding}{text}  ");
                }
            }
            _ = writeln!(out, "{}", line.trim_end());
        }
        out
    }
}
