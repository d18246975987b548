//! Rules as a file: JSON, or a table with a rule in each line.

use std::vec;

use broker_access::{
    Cells, Column, DynamicAcl, DynamicAclError, DynamicRule, RuleScope, Table, TableRow,
    table_record,
};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::record::{OwnRules, RuleRecord};

/// Mistakes that are told at once. More: what follows is not looked at.
const MISTAKES_MAX: usize = 10;

/// Bytes behind which a part of a file ends.
const PART_BYTES: usize = 256 << 10;

/// What a table can say. The first two say whose rule it is: everybody's if both are empty.
const COLUMNS: [Column; 12] = [
    Column::new("clientid", Cells::Text).or(&["client"]),
    Column::new("username", Cells::Text).or(&["user", "user_id"]),
    Column::new("permission", Cells::Keyword),
    Column::new("action", Cells::Keyword),
    Column::new("topic", Cells::Text),
    Column::new("qos", Cells::Trimmed),
    Column::new("retain", Cells::Keyword),
    Column::new("clientid_re", Cells::Text),
    Column::new("username_re", Cells::Text),
    Column::new("ipaddr", Cells::Trimmed).or(&["ipaddress", "peerhost"]),
    Column::new("zone_re", Cells::Text),
    Column::new("listener_re", Cells::Text),
];

const NULL_OWNER: &str = "`username` or `clientid` is null: name the owner, or leave the field out \
    if the rules are for all clients";

/// Those without which there is no rule.
const REQUIRED: [&str; 3] = ["permission", "action", "topic"];

/// The format of a file of ACL rules
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileForm {
    /// CSV, with one rule per row
    Csv,
    /// A list of clients and users with their rules
    #[default]
    Json,
}

/// What has been read of a file.
#[derive(Debug, Default)]
struct Reading {
    lists: Vec<OwnRules>,
    /// See [`DynamicRule::weight`].
    weight: usize,
    /// Each with its line.
    mistakes: Vec<String>,
    warnings: Vec<String>,
}

/// A client, a user, or all, with rules that nobody has looked at.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    #[serde(default, deserialize_with = "present")]
    username: Option<Name>,
    #[serde(default, deserialize_with = "present")]
    clientid: Option<Name>,
    #[serde(borrow)]
    rules: Vec<&'a RawValue>,
}

/// The value of a field that may be `null`.
type Name = Option<String>;

/// Tells a field that is `null` from one that is absent.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Name>, D::Error> {
    Name::deserialize(from).map(Some)
}

/// Whether decoded text is a table of rules.
#[must_use]
pub fn is_rules_table(text: &str) -> bool {
    Table::has_header(text, &COLUMNS)
}

/// Whose rules a file has, in its order, and warnings with their lines. An owner may be there several times.
///
/// # Errors
///
/// The first mistakes, each with its line and what is wrong there.
pub(super) fn read(form: FileForm, bytes: &[u8]) -> Result<(Vec<OwnRules>, Vec<String>), String> {
    let text = wire_text::decode(bytes).map_err(|error| error.to_string())?;
    let mut reading = Reading::default();
    match form {
        FileForm::Csv => reading.table(&text),
        FileForm::Json => reading.json(&text),
    }
    if reading.mistakes.is_empty() {
        Ok((reading.lists, reading.warnings))
    } else {
        Err(reading.mistakes.join("; "))
    }
}

impl Reading {
    fn table(&mut self, text: &str) {
        let mut table = match Table::open(text, &COLUMNS, &REQUIRED) {
            Ok(table) => table,
            Err(error) => return self.note(error.line, &error.message),
        };
        // With one such column only, an empty cell is more likely a missing name.
        let has_one_owner = table.has("clientid") != table.has("username");
        while !self.is_over()
            && let Some(row) = table.next()
        {
            let row = match row {
                Ok(row) => row,
                Err(error) => {
                    self.note(error.line, &error.message);
                    continue;
                }
            };
            if has_one_owner && row.value("clientid").is_empty() && row.value("username").is_empty()
            {
                table.warn(
                    row.line,
                    "the name is empty, so this rule is for all clients",
                );
            }
            match rule(&row) {
                Ok((own, weight)) => {
                    self.lists.push(own);
                    self.weigh(weight, || row.line);
                }
                Err(why) => self.note(row.line, &why),
            }
        }
        let warnings = table.into_warnings();
        self.warnings = warnings.iter().map(ToString::to_string).collect();
    }

    fn json(&mut self, text: &str) {
        let entries = if text.trim_start().starts_with('[') {
            serde_json::from_str::<Vec<&RawValue>>(text)
        } else {
            // One a line, or one alone.
            let entries = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
            entries.collect()
        };
        let entries = match entries {
            Ok(entries) => entries,
            Err(error) => return self.note(error.line(), &reason(&error)),
        };
        for entry in entries {
            if self.is_over() {
                break;
            }
            match serde_json::from_str::<Entry<'_>>(entry.get()) {
                Ok(read) => {
                    let rules = self.rules(text, &read.rules);
                    let own = match (read.username, read.clientid) {
                        (Some(None), None | Some(None)) | (None, Some(None)) => {
                            Err(NULL_OWNER.to_owned())
                        }
                        (user, client) => OwnRules::of(user.flatten(), client.flatten(), rules),
                    };
                    match own {
                        Ok(own) => self.lists.push(own),
                        Err(why) => self.note(line_of(text, entry), &why),
                    }
                }
                Err(error) => {
                    let line = line_of(text, entry) + error.line().saturating_sub(1);
                    self.note(line, &reason(&error));
                }
            }
        }
    }

    /// The rules of one entry, as far as they are some.
    fn rules(&mut self, text: &str, records: &[&RawValue]) -> Vec<DynamicRule> {
        let mut rules = Vec::with_capacity(records.len());
        for record in records {
            if self.is_over() {
                break;
            }
            let read = serde_json::from_str::<Value>(record.get());
            let read = read.map_err(|error| reason(&error));
            match read.and_then(|record| DynamicRule::of_record(&record)) {
                Ok(rule) => {
                    self.weigh(rule.weight(), || line_of(text, record));
                    rules.push(rule);
                }
                Err(why) => self.note(line_of(text, record), &why),
            }
        }
        rules
    }

    /// Counts a rule, so that no file takes more memory than all rules may.
    fn weigh(&mut self, weight: usize, line: impl FnOnce() -> usize) {
        self.weight += weight;
        if self.weight > DynamicAcl::RULES_MAX {
            self.note(line(), &DynamicAclError::Full.to_string());
        }
    }

    fn note(&mut self, line: usize, why: &str) {
        self.mistakes.push(format!("line {line}: {why}"));
    }

    const fn is_over(&self) -> bool {
        self.mistakes.len() >= MISTAKES_MAX || self.weight > DynamicAcl::RULES_MAX
    }
}

/// A rule with whose it is, and its weight.
fn rule(row: &TableRow) -> Result<(OwnRules, usize), String> {
    let fields = row.fields.iter().map(|(name, text)| (*name, text.as_str()));
    let rule =
        DynamicRule::of_texts(fields.filter(|(name, _)| !["clientid", "username"].contains(name)))?;
    let weight = rule.weight();
    let owner = |column| Some(row.value(column).to_owned()).filter(|name| !name.is_empty());
    let own = OwnRules::of(owner("username"), owner("clientid"), vec![rule])?;
    Ok((own, weight))
}

/// What a parser has against a text, without the place.
fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let place = format!(" at line {} column {}", error.line(), error.column());
    text.strip_suffix(&place).unwrap_or(&text).to_owned()
}

/// The line in which a part of a text begins.
fn line_of(text: &str, part: &RawValue) -> usize {
    let place = part.get().as_ptr().addr() - text.as_ptr().addr();
    text[..place].matches('\n').count() + 1
}

/// All rules of a dynamic ACL as a file, made a part at a time.
#[derive(Debug)]
pub(super) struct RulesFile {
    form: FileForm,
    acl: DynamicAcl,
    names: vec::IntoIter<(RuleScope, Box<str>)>,
    /// What stands before the next one.
    before: String,
    /// What stands behind the last one.
    end: &'static str,
}

impl RulesFile {
    pub(super) fn new(form: FileForm, acl: DynamicAcl) -> Self {
        let names = acl.names().map(|(scope, name)| (scope, name.into()));
        let mut names: Vec<(RuleScope, Box<str>)> = names.collect();
        names.sort_unstable();
        let (before, end) = match form {
            FileForm::Csv => (COLUMNS.map(|it| it.name).join(",") + "\n", ""),
            FileForm::Json => ("[\n".to_owned(), "\n]\n"),
        };
        Self {
            form,
            names: names.into_iter(),
            acl,
            before,
            end,
        }
    }

    /// The next part; empty: that was all.
    pub(super) fn part(&mut self) -> String {
        let mut part = String::new();
        while part.len() < PART_BYTES {
            part += &core::mem::take(&mut self.before);
            let Some((scope, name)) = self.names.next() else {
                part += core::mem::take(&mut self.end);
                break;
            };
            let rules = self.acl.rules(scope, &name);
            match self.form {
                FileForm::Csv => {
                    let lines = rules.iter().map(|rule| line(scope, &name, rule));
                    part.extend(lines);
                }
                FileForm::Json => {
                    let own = OwnRules::new(scope, &name, rules);
                    part += &serde_json::to_string(&own).unwrap_or_default();
                    if !self.names.as_slice().is_empty() {
                        ",\n".clone_into(&mut self.before);
                    }
                }
            }
        }
        part
    }
}

/// A rule as a line of a table.
fn line(scope: RuleScope, name: &str, rule: &DynamicRule) -> String {
    let record = serde_json::to_value(RuleRecord::from(rule)).unwrap_or_default();
    let values = COLUMNS.map(|Column { name: column, .. }| match (column, scope) {
        ("clientid", RuleScope::Client) | ("username", RuleScope::User) => name.to_owned(),
        _ => text(&record[column]),
    });
    table_record(&values.each_ref().map(String::as_str)) + "\n"
}

/// A value of a record in a table.
fn text(value: &Value) -> String {
    match value {
        Value::Array(values) => values.iter().map(text).collect::<Vec<_>>().join(","),
        Value::Null | Value::Object(_) => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests;
