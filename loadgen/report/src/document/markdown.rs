//! Markdown output.

use super::{Block, Cell, Document, Table, one_line};

impl Document {
    /// Renders Markdown.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut parts = Vec::new();
        if !self.title.is_empty() {
            parts.push(format!("# {}\n", escape(&self.title)));
        }
        for block in &self.blocks {
            parts.push(match block {
                Block::Heading(text) => format!("## {}\n", escape(text)),
                Block::Paragraph(text) => escape(text) + "\n",
                Block::Code(text) => {
                    let longest = text.split(|c| c != '`').map(str::len).fold(2, usize::max);
                    let fence = "`".repeat(longest + 1);
                    format!("{fence}text\n{text}\n{fence}\n")
                }
                Block::List(items) => list(items),
                Block::Table(table) => table.markdown(),
                Block::Problems(_, label, items) => {
                    format!("{}:\n\n{}", escape(label), list(items))
                }
                Block::Tiles(_) | Block::Charts(_) | Block::Details(..) => continue,
            });
        }
        parts.join("\n")
    }
}

impl Table {
    /// Renders a pipe table, which needs a heading for every column.
    #[must_use]
    pub fn markdown(&self) -> String {
        let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
        let row = |cells: &Vec<Cell>| line(cells.iter().map(|cell| escape(&cell.text)).collect());
        let rule = |column| if self.is_text(column) { "---" } else { "---:" }.to_owned();
        let mut out = row(&self.header) + &line((0..self.header.len()).map(rule).collect());
        out.extend(self.rows.iter().map(row));
        out
    }
}

fn list(items: &[String]) -> String {
    let items: Vec<_> = items.iter().map(|item| escape(item)).collect();
    format!("- {}\n", items.join("\n- "))
}

/// Escapes only characters that could open markup, so that the source stays readable.
fn escape(text: &str) -> String {
    let (text, mut out) = (one_line(text), String::new());
    let mut characters = text.trim().chars().peekable();
    while let Some(character) = characters.next() {
        let opens_markup = match character {
            '\\' | '`' | '[' | '<' | '>' | '|' | '&' | '~' => true,
            '*' => out.is_empty() || characters.peek().is_some_and(|next| *next != ' '),
            '_' => !out.ends_with(char::is_alphanumeric),
            '#' | '-' | '+' => out.is_empty() && characters.peek().is_some(),
            _ => false,
        };
        out.extend(opens_markup.then_some('\\'));
        out.push(character);
    }
    out
}
