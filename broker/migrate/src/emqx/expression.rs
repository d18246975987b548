//! EMQX's conditions on clients, in the syntax of Skein's preconditions.

use serde_json::Value;

use crate::limits::DEPTH_MAX;
use crate::section::text;

/// The variables that both brokers have.
const VARIABLES: [&str; 6] = [
    "cert_common_name",
    "cert_subject",
    "clientid",
    "listener",
    "peerhost",
    "username",
];

const UNSUPPORTED: &str = "only `str_eq`, `str_neq`, `regex_match`, `is_empty_val` and `not`, \
    on properties of the client and quoted texts, can be translated";

/// Translates one condition, or a list of conditions that must all hold.
pub(super) fn translate(written: &Value) -> Result<String, String> {
    let all = written.as_array();
    let all = all.map_or(core::slice::from_ref(written), Vec::as_slice);
    let one = |written: &Value| {
        let written = text(written);
        let mut rest = written.as_str();
        condition(&mut rest, 0).filter(|_| rest.trim().is_empty())
    };
    let all: Option<Vec<_>> = all.iter().map(one).collect();
    Ok(all.ok_or(UNSUPPORTED)?.join(" and "))
}

/// Wraps a regular expression so that it matches a substring, as in EMQX. Skein's match the whole text.
pub(crate) fn unanchored(pattern: &str) -> String {
    format!("(?s:.*)(?:{pattern})(?s:.*)")
}

fn condition(rest: &mut &str, depth: usize) -> Option<String> {
    let (function, arguments) = rest.split_once('(').filter(|_| depth < DEPTH_MAX)?;
    *rest = arguments;
    let translated = match function.trim() {
        "not" => format!("not ({})", condition(rest, depth + 1)?),
        "is_empty_val" => format!("{} == ''", variable(rest)?),
        "regex_match" => {
            let name = variable(rest)?;
            expect_char(rest, ',')?;
            let (quote, pattern) = quoted(rest)?;
            format!("{name} ~ {quote}{}{quote}", unanchored(pattern))
        }
        "str_eq" => equality(rest)?,
        "str_neq" => format!("not ({})", equality(rest)?),
        _ => return None,
    };
    expect_char(rest, ')').map(|()| translated)
}

fn equality(rest: &mut &str) -> Option<String> {
    let left = variable(rest)?;
    expect_char(rest, ',')?;
    if let Some((quote, text)) = quoted(rest) {
        return Some(format!("{left} == {quote}{text}{quote}"));
    }
    // In Skein, two empty properties are not equal.
    let right = variable(rest)?;
    Some(format!(
        "({left} == {right} or ({left} == '' and {right} == ''))"
    ))
}

fn expect_char(rest: &mut &str, expected: char) -> Option<()> {
    *rest = rest.trim_start().strip_prefix(expected)?;
    Some(())
}

fn variable<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let name;
    (name, *rest) = rest.split_at(rest.find([',', ')'])?);
    let name = name.trim();
    let is_word = |text: &str| {
        text.chars()
            .all(|it| it.is_ascii_alphanumeric() || "_-".contains(it))
    };
    let is_attribute = name.strip_prefix("client_attrs.").is_some_and(is_word);
    (is_attribute || VARIABLES.contains(&name)).then_some(name)
}

fn quoted<'a>(rest: &mut &'a str) -> Option<(char, &'a str)> {
    let start = rest.trim_start();
    let quote = start.chars().next().filter(|it| ['\'', '"'].contains(it))?;
    let text;
    (text, *rest) = start[1..].split_once(quote)?;
    Some((quote, text))
}
