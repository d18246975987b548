//! HTML output: one self-contained page that also works without JavaScript.

use std::fmt::Write as _;

use super::{Block, Cell, Document, Style, Table};
use crate::chart::{COLOURS, Chart};

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("script.js");

/// Content Security Policy hash that allows only [`SCRIPT`] to run. Compute it with
/// `openssl dgst -sha256 -binary src/document/script.js | base64`.
const SCRIPT_HASH: &str = "/YULy1zZ61TdmOFXJdrnhBILBC30KAY6gv7PA5kjHEk=";

impl Document {
    /// Renders a page that loads no other resource.
    #[must_use]
    pub fn html(&self) -> String {
        let title = escape(&self.title);
        let verdict = self.verdict.map_or_else(String::new, |verdict| {
            let label = verdict.to_string().to_uppercase();
            format!("<span class=\"verdict {verdict}\">{label}</span>")
        });
        let body: String = self.blocks.iter().map(|it| it.html() + "\n").collect();
        format!(
            "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; \
             style-src 'unsafe-inline'; script-src 'sha256-{SCRIPT_HASH}'; base-uri 'none'; \
             form-action 'none'\">\n<title>{title}</title>\n<style>\n{STYLE}</style>\n</head>\n\
             <body>\n<header><h1>{title}</h1>{verdict}</header>\n{body}\
             <script>{SCRIPT}</script>\n</body>\n</html>\n"
        )
    }
}

impl Block {
    fn html(&self) -> String {
        match self {
            Self::Heading(text) => element("h2", text),
            Self::Paragraph(text) => element("p", text),
            Self::Code(text) => element("pre", text),
            Self::List(items) => list(items),
            Self::Table(table) => table.html(),
            Self::Problems(severity, label, items) => {
                let content = element("b", label) + &list(items);
                format!("<div class=\"box {severity}\" role=\"note\">{content}</div>")
            }
            Self::Tiles(tiles) => {
                let tile = |(label, value): &(&str, String)| {
                    div("tile", [element("b", value), element("span", label)])
                };
                div("tiles", tiles.iter().map(tile))
            }
            Self::Charts(charts) => div("charts", charts.iter().map(Chart::html)),
            Self::Details(summary, table) => {
                let summary = element("summary", summary);
                format!("<details>{summary}\n{}</details>", table.html())
            }
        }
    }
}

impl Table {
    fn html(&self) -> String {
        let mut out = "<table>\n<thead><tr>".to_owned();
        for (column, cell) in self.header.iter().enumerate() {
            let class = if self.is_text(column) { "text" } else { "" };
            let text = escape(&cell.text);
            _ = write!(out, "<th scope=\"col\" class=\"{class}\">{text}</th>");
        }
        out += "</tr></thead>\n<tbody>\n";
        for row in &self.rows {
            let cells = row.iter().enumerate();
            let cells: String = cells.map(|(column, it)| self.cell(column, it)).collect();
            _ = writeln!(out, "<tr>{cells}</tr>");
        }
        div("scroll", [out + "</tbody></table>"])
    }

    fn cell(&self, column: usize, cell: &Cell) -> String {
        let text = escape(&cell.text);
        match cell.style {
            Style::Plain if column == 0 => format!("<th scope=\"row\">{text}</th>"),
            Style::Plain if self.is_text(column) => format!("<td class=\"text\">{text}</td>"),
            Style::Plain => format!("<td>{text}</td>"),
            Style::Error => format!("<td class=\"bad\">{text}</td>"),
            Style::Bar(colour, length) => {
                let (colour, width) = (colour % COLOURS, length * 100.0);
                format!(
                    "<td>{text}<i class=\"bar c{colour}\" style=\"width:{width:.0}px\"></i></td>"
                )
            }
        }
    }
}

fn element(tag: &str, text: &str) -> String {
    format!("<{tag}>{}</{tag}>", escape(text))
}

fn div(class: &str, children: impl IntoIterator<Item = String>) -> String {
    let content: String = children.into_iter().collect();
    format!("<div class=\"{class}\">{content}</div>")
}

fn list(items: &[String]) -> String {
    let content: String = items.iter().map(|item| element("li", item)).collect();
    format!("<ul>{content}</ul>")
}

/// Escapes `text` for HTML content or a quoted attribute.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            '\n' | '\t' => escaped.push(c),
            c if c.is_control() => escaped.push('\u{fffd}'),
            c => escaped.push(c),
        }
    }
    escaped
}
