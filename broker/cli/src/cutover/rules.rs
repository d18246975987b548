//! Keeps EMQX's rules from processing what Skein's rules have processed.

use serde_json::json;

use super::{Report, text};
use crate::broker::{CliError, encoded};
use crate::emqx::Emqx;

/// Reports the enabled rules that do not exclude `client_ids`, or with `update` changes them.
pub(super) fn exclude(
    emqx: &Emqx,
    client_ids: &[String],
    update: bool,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    let tests: Vec<_> = client_ids
        .iter()
        .map(|id| format!("clientid <> '{id}'"))
        .collect();
    // In EMQX, a comparison with a missing column is false, and the inputs of sources lack this one.
    let condition = format!("(is_null(clientid) OR ({}))", tests.join(" AND "));
    for rule in emqx.list("/rules", &["id"])? {
        let (id, sql) = (text(&rule["id"]), text(&rule["sql"]));
        if rule["enable"] == false || tests.iter().all(|test| sql.contains(test)) {
            continue;
        }
        match with_condition(sql, &condition) {
            None => report.problem("Rules of EMQX whose `AS clientid` hides the publisher; rename that column", id),
            Some(sql) if update => {
                emqx.put(&format!("/rules/{}", encoded(id)), &json!({"sql": sql}))?;
                report.progress(format!("Updated EMQX's rule {id}"))?;
            }
            Some(_) => report.problem(
                &format!("Rules of EMQX that would repeat Skein's; `start --update-rules` adds `WHERE {condition}`"),
                id,
            ),
        }
    }
    Ok(())
}

/// Adds to the statement's `WHERE` clause. `None` if an alias gives `clientid` another meaning.
fn with_condition(sql: &str, condition: &str) -> Option<String> {
    let tokens = tokens(sql);
    if hides_client_id(&tokens) {
        return None;
    }
    // The line breaks end a trailing comment.
    Some(
        match tokens
            .iter()
            .find(|token| token.1.eq_ignore_ascii_case("where"))
        {
            Some((start, word)) => {
                let (head, tail) = sql.split_at(start + word.len());
                format!("{head} {condition} AND ({tail}\n)")
            }
            None => format!("{sql}\nWHERE {condition}"),
        },
    )
}

/// Whether another expression has the alias `clientid`, with or without `AS`.
fn hides_client_id(tokens: &[(usize, &str)]) -> bool {
    let (mut field, mut depth) = (Vec::new(), 0_i32);
    for (_, token) in tokens.iter().skip(1) {
        match token.to_ascii_lowercase().as_str() {
            "(" | "[" => depth += 1,
            ")" | "]" => depth -= 1,
            "as" => {}
            end @ ("," | "from" | "do" | "incase") if depth == 0 => {
                let is_hidden =
                    field.last() == Some(&"clientid") && field.iter().any(|it| *it != "clientid");
                if is_hidden || end != "," {
                    return is_hidden;
                }
                field.clear();
            }
            _ => field.push(token.trim_matches(['"', '\''])),
        }
    }
    false
}

/// The words, paths, quoted texts and symbols of a statement, with their offsets.
fn tokens(sql: &str) -> Vec<(usize, &str)> {
    let is_word = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.');
    let (mut tokens, mut start) = (Vec::new(), 0);
    while let Some(first) = sql[start..].chars().next() {
        let rest = &sql[start..];
        let is_comment = rest.starts_with("--");
        let length = match first {
            '\'' | '"' => rest[1..].find(first).map(|end| end + 2),
            _ if is_comment => rest.find('\n'),
            _ if is_word(first) => rest.find(|it| !is_word(it)),
            _ => Some(first.len_utf8()),
        };
        let length = length.unwrap_or(rest.len());
        if !is_comment && !first.is_whitespace() {
            tokens.push((start, &rest[..length]));
        }
        start += length;
    }
    tokens
}
