//! The rules of a running broker.

use std::collections::BTreeMap;
use std::io::Write;

use broker_access::{DynamicRule, Effect, Pattern, RuleScope, parse_rules};
use broker_api::{OwnRules, is_rules_table};
use serde_json::Value;

use crate::broker::{Broker, CliError, JSON, Query, encoded};
use crate::import_file::ImportFile;
use crate::{RulesCommand, RulesOf};

const PATH: &str = "/api/v5/authorization/sources/built_in_database/rules";
const EXPORT: &str = "/api/v5/authorization/sources/built_in_database/export_rules";
const IMPORT: &str = "/api/v5/authorization/sources/built_in_database/import_rules";

/// Rules grouped by scope and by client ID or user name.
type Lists = BTreeMap<(RuleScope, Box<str>), Vec<DynamicRule>>;

/// Changes or lists rules.
pub(super) fn rules(
    command: &RulesCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut impl Write,
    errors: &mut impl Write,
) -> Result<(), CliError> {
    match command {
        RulesCommand::Add { rules, broker } => {
            let (lists, _) = parse_acl(&rules.join("\n"))?;
            let broker = Broker::of(broker, environment)?;
            let mut query = Query::default();
            query.add("existing", Some("extend"));
            send(&broker, &lists, &query).map(drop)
        }
        RulesCommand::ClearCache { client, broker } => {
            let path = match client {
                Some(client) => {
                    format!("/api/v5/clients/{}/authorization/cache", encoded(client))
                }
                None => "/api/v5/authorization/cache".to_owned(),
            };
            let broker = Broker::of(broker, environment)?;
            broker.request("DELETE", &path, "").map(drop)
        }
        RulesCommand::Delete {
            whose: scope,
            name,
            broker,
        } => {
            let name = name.as_deref();
            let path = match (scope, name) {
                (RulesOf::Client, Some(name)) => format!("{PATH}/clients/{}", encoded(name)),
                (RulesOf::User, Some(name)) => format!("{PATH}/users/{}", encoded(name)),
                // `All` selects the rules that apply to all clients; `Everybody` selects every
                // rule.
                (RulesOf::All, None) => format!("{PATH}/all"),
                (RulesOf::Everybody, None) => PATH.to_owned(),
                _ => {
                    return Err(refused(
                        "a name is required with `client` and `user`, and not allowed otherwise",
                    ));
                }
            };
            let broker = Broker::of(broker, environment)?;
            broker.request("DELETE", &path, "").map(drop)
        }
        RulesCommand::Export { csv, broker } => {
            let (csv, json) = (*csv, broker.json);
            let broker = Broker::of(broker, environment)?;
            match (csv, json) {
                (true, _) => export(&broker, "csv", out),
                (false, true) => export(&broker, "json", out),
                (false, false) => export_text(&broker, out),
            }
        }
        RulesCommand::Import {
            file: Some(file),
            encoding,
            dry_run,
            broker,
            ..
        } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment)?;
            let file = ImportFile::read(file, *encoding)?;
            let response = import(&broker, &file, *dry_run, errors)?;
            print_summary(&response, (*dry_run, json), out)
        }
        // Translation is offline, and handled by the caller.
        RulesCommand::Import { file: None, .. } => Ok(()),
        RulesCommand::List { broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment)?;
            list(&broker, json, out)
        }
    }
}

fn refused(why: impl Into<String>) -> CliError {
    CliError::Refused(why.into())
}

/// Prints the rules of all clients and users, then those that apply to everyone.
fn list(broker: &Broker, json: bool, out: &mut impl Write) -> Result<(), CliError> {
    let mut parse_error = None;
    let mut show = |row: &Value| {
        if json {
            return writeln!(out, "{row}");
        }
        let own = serde_json::from_value::<OwnRules>(row.clone());
        let own = own.map_err(|error| error.to_string());
        match own.as_ref().map_err(Clone::clone).and_then(OwnRules::read) {
            Ok((scope, name, rules)) => {
                let mut lines = rules.iter().map(|rule| rule.line(scope, name));
                lines.try_for_each(|line| writeln!(out, "{line}"))
            }
            Err(why) => {
                parse_error = Some(why);
                Ok(())
            }
        }
    };
    for kind in ["clients", "users"] {
        let path = format!("{PATH}/{kind}");
        broker.rows(&path, &Query::default(), usize::MAX, &mut show)?;
    }
    let common = broker.read(&format!("{PATH}/all"))?;
    if common["rules"]
        .as_array()
        .is_some_and(|rules| !rules.is_empty())
    {
        show(&common)?;
    }
    match parse_error {
        Some(why) => Err(CliError::Failed(format!(
            "invalid response from the broker: {why}"
        ))),
        None => Ok(()),
    }
}

/// Prints the broker's export of all rules.
fn export(broker: &Broker, format: &str, out: &mut impl Write) -> Result<(), CliError> {
    let mut query = Query::default();
    query.add("format", Some(format));
    let file = broker.request("GET", &query.append_to(EXPORT), "")?;
    Ok(out.write_all(file.as_bytes())?)
}

/// Prints the same export in ACL file syntax.
fn export_text(broker: &Broker, out: &mut impl Write) -> Result<(), CliError> {
    let invalid =
        |why: String| CliError::Failed(format!("invalid response from the broker: {why}"));
    let all = serde_json::from_str::<Vec<OwnRules>>(&broker.request("GET", EXPORT, "")?);
    for own in all.map_err(|error| invalid(error.to_string()))? {
        let (scope, name, rules) = own.read().map_err(invalid)?;
        for rule in rules {
            writeln!(out, "{}", rule.line(scope, name))?;
        }
    }
    Ok(())
}

/// Imports a file in ACL, CSV or JSON format, and returns the broker's response.
fn import(
    broker: &Broker,
    file: &ImportFile<'_>,
    dry_run: bool,
    errors: &mut impl Write,
) -> Result<String, CliError> {
    let mut query = Query::default();
    query.add("dry_run", dry_run.then_some("true"));
    let response = if let Some(kind) = content_type(&file.text) {
        broker.send("POST", &query.append_to(IMPORT), (kind, &file.text))
    } else {
        let (lists, warnings) = parse_acl(&file.text).map_err(|error| file.add_path(error))?;
        file.check_count(lists.len(), "rules")?;
        file.warn(warnings, errors)?;
        send(broker, &lists, &query)
    };
    let response = response.map_err(|error| file.add_path(error))?;
    let reply: Value = serde_json::from_str(&response).unwrap_or_default();
    let warnings = reply["warnings"].as_array().into_iter().flatten();
    file.warn(warnings.filter_map(Value::as_str), errors)?;
    Ok(response)
}

/// The content type of a JSON or CSV file. `None` for ACL syntax, which is parsed locally.
fn content_type(text: &str) -> Option<&'static str> {
    if text.trim_start().starts_with(['[', '{']) {
        return Some(JSON);
    }
    let (_, first) = wire_text::lines(text).next()?;
    let is_rule = matches!(first.split_whitespace().next(), Some("allow" | "deny"));
    (!is_rule && is_rules_table(text)).then_some("text/csv")
}

/// Imports the rules atomically.
fn send(broker: &Broker, lists: &Lists, query: &Query) -> Result<String, CliError> {
    let lists = lists.iter();
    let lists = lists.map(|((scope, name), rules)| OwnRules::new(*scope, name, rules));
    let body = serde_json::to_string(&lists.collect::<Vec<_>>());
    let body = body.map_err(|error| refused(error.to_string()))?;
    broker.request("POST", &query.append_to(IMPORT), &body)
}

/// Prints how many rules an import changed, or would change.
fn print_summary(
    response: &str,
    (dry_run, json): (bool, bool),
    out: &mut impl Write,
) -> Result<(), CliError> {
    if json {
        return Ok(writeln!(out, "{response}")?);
    }
    let response: Value = serde_json::from_str(response).unwrap_or_default();
    let [total, added, removed] =
        ["total", "added", "removed"].map(|name| response[name].as_u64().unwrap_or_default());
    let would = if dry_run { "would be " } else { "" };
    let line = format!("{total} rules: {added} {would}added, {removed} {would}removed");
    Ok(writeln!(out, "{line}")?)
}

/// Parses ACL file syntax. Warns about each rule that the built-in database would evaluate before
/// an earlier rule with the opposite effect.
fn parse_acl(text: &str) -> Result<(Lists, Vec<String>), CliError> {
    let rules = parse_rules(text).map_err(|errors| {
        let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        refused(errors.join("; "))
    })?;
    let (mut lists, mut warnings) = (Lists::new(), Vec::new());
    // The last line of each combination of scope and effect.
    let mut last = BTreeMap::new();
    for rule in rules {
        let line = rule.origin.as_ref().map_or(0, |origin| origin.line);
        let of = DynamicRule::of(&rule).map_err(|why| refused(format!("line {line}: {why}")))?;
        if let Some((scope, ..)) = of.first() {
            let denies = rule.effect == Effect::Deny;
            let mut earlier = last.iter();
            let overtaken = earlier.find(|((other, denied), _)| other > scope && *denied != denies);
            warnings.extend(overtaken.map(|(_, earlier)| {
                format!(
                    "line {line}: where both match, this rule wins over line {earlier}: the built-in \
                     database evaluates the rules of clients, then of users, then of all"
                )
            }));
            last.insert((*scope, denies), line);
        }
        for (scope, name, rules) in of {
            // The API would read the `eq ` prefix as a literal match.
            let is_ambiguous = |rule: &DynamicRule| {
                matches!(&rule.topic, Pattern::Filter(_))
                    && rule.topic.to_string().starts_with("eq ")
            };
            if rules.iter().any(is_ambiguous) {
                return Err(refused(format!(
                    "line {line}: topics that begin with `eq ` are supported only in an ACL file"
                )));
            }
            lists.entry((scope, name)).or_default().extend(rules);
        }
    }
    Ok((lists, warnings))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(lists: &Lists) -> Vec<String> {
        let lines = lists
            .iter()
            .flat_map(|((scope, name), rules)| rules.iter().map(|rule| rule.line(*scope, name)));
        lines.collect()
    }

    #[test]
    fn rules_are_grouped_by_owner() {
        let text = "# ours\nallow all subscribe news\nallow user a,b publish x, y\n\ndeny user a publish z";
        let (lists, warnings) = parse_acl(text)
            .map_err(CliError::into_reason)
            .expect("valid");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].starts_with("line 5: where both match, this rule wins over line 2"));
        let expected = [
            "allow user a publish x",
            "allow user a publish y",
            "deny user a publish z",
            "allow user b publish x",
            "allow user b publish y",
            "allow all subscribe news",
        ];
        assert_eq!(shown(&lists), expected);
        let again = parse_acl(&expected.join("\n")).map_err(CliError::into_reason);
        assert_eq!(again.ok(), Some((lists, Vec::new())));
    }

    #[test]
    fn the_file_format_is_detected() {
        for (text, kind) in [
            ("\n [{\"rules\": []}]", Some(JSON)),
            ("{\"rules\": []}\n{}", Some(JSON)),
            (
                "\u{feff}topic, action,permission\r\na b,all,allow",
                Some("text/csv"),
            ),
            ("Our rules\nUsername;Topic", Some("text/csv")),
            ("allow user a,b publish x,topic", None),
            ("# a,b\nallow all", None),
            ("", None),
        ] {
            assert_eq!(content_type(text), kind, "{text}");
        }
    }

    #[test]
    fn the_import_summary_has_counts() {
        let response = r#"{"total": 3, "added": 2, "removed": 1}"#;
        for (dry_run, expected) in [
            (false, "3 rules: 2 added, 1 removed\n"),
            (true, "3 rules: 2 would be added, 1 would be removed\n"),
        ] {
            let mut out = Vec::new();
            let done =
                print_summary(response, (dry_run, false), &mut out).map_err(CliError::into_reason);
            assert_eq!((done, out), (Ok(()), expected.into()));
        }
    }

    #[test]
    fn invalid_rules_are_reported_with_their_line() {
        for (text, expected) in [
            (
                "allow all publish a\npermit b",
                "line 2: a rule must begin with",
            ),
            (
                "\nallow anonymous publish a",
                "line 2: rules for attributes",
            ),
        ] {
            let problem = parse_acl(text).map(drop).map_err(CliError::into_reason);
            assert!(
                problem.is_err_and(|problem| problem.starts_with(expected)),
                "{text}"
            );
        }
    }
}
