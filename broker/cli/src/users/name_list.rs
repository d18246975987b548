//! A file with one name per line, which may have been saved by a spreadsheet.
//!
//! A line that may be something other than a name is refused. Quotes, as in CSV, mark it as a name.

use std::collections::BTreeSet;

use broker_access::is_valid_username;

/// A column header consists of these words, and of punctuation.
const HEADER_WORDS: &str = "address client code device identifier id imei login mac name no number nr serial sn thing user \
    设备 客户端 用户 序列 终端 名称 名 编号 编码 标识 序号 号";

/// The longest line that may be a column header.
const HEADER_BYTES_MAX: usize = 64;

/// The names of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NameList {
    pub(super) names: Vec<String>,
    /// About a first line that may be an unknown header.
    pub(super) warning: Option<String>,
}

impl NameList {
    /// Parses decoded text. An error names the line, the cause and the remedy.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let lines = (1_usize..).zip(text.lines().map(str::trim));
        let lines: Vec<_> = lines
            .filter(|(_, it)| !matches!(*it, "" | "\"\""))
            .collect();
        let has_spaces = |text: &str| text.contains(char::is_whitespace);
        let are_spaces_usual = lines.iter().all(|(_, it)| has_spaces(it));
        let (mut names, mut seen) = (Vec::new(), BTreeSet::new());
        for &(line, text) in &lines {
            let quoted = unquoted(text);
            let name = quoted.as_deref().unwrap_or(text);
            // Some programs quote every cell, including the header.
            let doubt = if is_header(name) && (quoted.is_none() || names.is_empty()) {
                Some("is a column header; remove it")
            } else if quoted.is_some() {
                None
            } else if has_spaces(name) && !are_spaces_usual {
                doubt_about(name).or(Some(
                    "may be a title or a comment; remove it, or put the name in quotes",
                ))
            } else {
                doubt_about(name)
            };
            if let Some(doubt) = doubt {
                // A table's other columns may hold passwords.
                let first = name.split(DELIMITERS).next().unwrap_or_default();
                let shown: String = first.chars().take(40).collect();
                return Err(format!("line {line} ({shown:?}) {doubt}"));
            }
            if !is_valid_username(name) {
                let why = "a name must be text of 1 to 65535 bytes, without control characters";
                return Err(format!("line {line}: {why}"));
            }
            if !seen.insert(name.to_owned()) {
                return Err(format!("line {line}: duplicate user"));
            }
            names.push(name.to_owned());
        }
        let (first, others) = names.split_first().ok_or("no names found")?;
        let has_digit = |name: &String| name.contains(|it: char| it.is_ascii_digit());
        let warning = (!has_digit(first) && !others.is_empty() && others.iter().all(has_digit))
            .then(|| format!("{first:?} is taken as a name, but may be a column header"));
        Ok(Self { names, warning })
    }
}

/// What separates the cells of a row.
const DELIMITERS: [char; 5] = [',', ';', '\t', '，', '；'];

/// The content of a line that is one quoted cell.
fn unquoted(text: &str) -> Option<String> {
    let inner = text.strip_prefix('"')?.strip_suffix('"')?;
    let is_one_cell = !inner.replace("\"\"", "").contains('"');
    is_one_cell.then(|| inner.replace("\"\"", "\""))
}

fn is_header(name: &str) -> bool {
    if name.len() > HEADER_BYTES_MAX || !name.starts_with(char::is_alphabetic) {
        return false;
    }
    let letters = name
        .to_lowercase()
        .replace([' ', '_', '-', '.', ':', '#'], "");
    let mut rest = letters.as_str();
    while let Some(after) = HEADER_WORDS
        .split_whitespace()
        .find_map(|it| rest.strip_prefix(it))
    {
        rest = after;
    }
    rest.is_empty() || rest == "s" && rest != letters
}

/// Why a line without quotes may not be a name.
fn doubt_about(text: &str) -> Option<&'static str> {
    let is_rounded = text.contains("E+") && text.parse::<f64>().is_ok();
    if text.contains(DELIMITERS) {
        Some("has several columns; keep only that of the names, or put the name in quotes")
    } else if text.contains(['"', '`', '“', '”']) || text.starts_with('\'') {
        Some("has a stray quote; remove it, or put the name in quotes and double those within it")
    } else if text.starts_with('#') {
        Some("may be a comment; remove it, or put the name in quotes")
    } else if text.contains(['\u{200b}', '\u{200e}', '\u{200f}', '\u{feff}']) {
        Some("has an invisible character; remove it")
    } else if is_rounded {
        Some("is a number that a spreadsheet has rounded; format the column as text")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_and_quoted_names_are_read() {
        for (text, names) in [
            (" a1 \r\n\r\n00:1a\r\n", ["a1", "00:1a"]),
            ("\"a1\"\n\"\"\n\"CN=a,O=\"\"b\"\"\"", ["a1", "CN=a,O=\"b\""]),
            ("device-1\n\"user\"", ["device-1", "user"]),
            ("Ada King\nAlan Turing", ["Ada King", "Alan Turing"]),
            ("s\nida", ["s", "ida"]),
        ] {
            let (names, warning) = (names.map(String::from).into(), None);
            assert_eq!(NameList::parse(text), Ok(NameList { names, warning }));
        }
    }

    #[test]
    fn the_other_parts_of_a_table_are_refused() {
        for (text, cause) in [
            ("clientid\na1", "line 1 (\"clientid\") is a column header"),
            ("\"Serial No.\"\n\"a1\"", "column header"),
            ("Fleet\n\nDevice IDs\na1", "line 3"),
            ("设备编号\na1", "column header"),
            ("a1\na2,secret", "line 2 (\"a2\") has several columns"),
            ("\"a1\";\"x\"", "several columns"),
            ("a1\tx", "several columns"),
            ("\"a1\na2", "stray quote"),
            ("'007", "stray quote"),
            ("```csv\na1\n```", "stray quote"),
            ("Plant 7\na1", "title"),
            ("#old\na1", "comment"),
            ("a1\n\u{feff}a2", "invisible"),
            ("8.61234E+14", "rounded"),
        ] {
            let error = NameList::parse(text).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn an_unknown_header_gets_a_warning() {
        let warning = NameList::parse("Seriennummer\na1\na2").unwrap().warning;
        assert!(warning.unwrap().contains("Seriennummer"));
    }
}
