//! ACL rule files: JSON, or CSV with one rule per row.

use broker_access::{
    Cells, Column, DynamicRule, ImportWarnings, RuleScope, Table, TableRow, table_record,
};
use broker_control::MemoryAllowance;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::record::{OwnRules, RuleRecord};

/// The number of errors after which parsing stops.
const ERRORS_MAX: usize = 10;

/// The weight of rules after which memory is measured again.
const CHECK_WEIGHT: usize = 1024;

/// Approximate chunk size of an export.
const CHUNK_BYTES: usize = 256 << 10;

/// The CSV columns. The first two name the owner; if both are empty, the rule is for all clients.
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

/// Columns that can't restrict a rule, and may be ignored in a table that has an owner column.
const ANNOTATIONS: [&str; 12] = [
    "comment",
    "comments",
    "created",
    "created_at",
    "description",
    "id",
    "note",
    "notes",
    "remark",
    "remarks",
    "updated_at",
    "备注",
];

const NULL_OWNER: &str = "`username` or `clientid` is null: name the owner, or leave the field out \
    if the rules are for all clients";

/// The mandatory columns.
const REQUIRED: [&str; 3] = ["permission", "action", "topic"];

/// The format of a file of ACL rules
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileFormat {
    /// CSV, with one rule per row
    Csv,
    /// A list of clients and users with their rules
    #[default]
    Json,
}

/// Takes the rule lists of a file, in file order. An owner may occur more than once. An error ends the parsing.
type Sink<'a> = &'a mut dyn FnMut(OwnRules) -> Result<(), String>;

/// The results of parsing a file so far.
struct Parser<'a> {
    sink: Sink<'a>,
    spaces: ImportWarnings,
    /// The approximate memory use of the rules; see [`DynamicRule::weight`].
    weight: usize,
    allowance: MemoryAllowance,
    has_stopped: bool,
    /// Messages with their line numbers.
    errors: Vec<String>,
    warnings: Vec<String>,
}

/// An owner and its unparsed rules.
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

/// Whether decoded text is a CSV file of rules, judging by its header row.
#[must_use]
pub fn is_rules_table(text: &str) -> bool {
    Table::has_header(text, &COLUMNS)
}

/// Passes the rule lists of a file to `sink`, and returns warnings.
///
/// # Errors
///
/// The first errors, each with its line number.
pub(super) fn read(format: FileFormat, text: &str, sink: Sink<'_>) -> Result<Vec<String>, String> {
    let mut parser = Parser {
        sink,
        spaces: ImportWarnings::default(),
        weight: 0,
        allowance: MemoryAllowance::default(),
        has_stopped: false,
        errors: Vec::new(),
        warnings: Vec::new(),
    };
    match format {
        FileFormat::Csv => parser.parse_csv(text),
        FileFormat::Json => parser.parse_json(text),
    }
    if parser.errors.is_empty() {
        Ok([parser.warnings, parser.spaces.into_messages()].concat())
    } else {
        Err(parser.errors.join("; "))
    }
}

impl Parser<'_> {
    fn parse_csv(&mut self, text: &str) {
        let mut table = match Table::open(text, &COLUMNS, &REQUIRED) {
            Ok(table) => table,
            Err(error) => return self.add_error(error.line, &error.message),
        };
        if let Err(why) = check_unknown_columns(&table) {
            return self.add_error(table.header_line(), &why);
        }
        // If only one owner column exists, an empty cell in it is probably a mistake.
        let has_one_owner = table.has("clientid") != table.has("username");
        while !self.should_stop()
            && let Some(row) = table.next()
        {
            let row = match row {
                Ok(row) => row,
                Err(error) => {
                    self.add_error(error.line, &error.message);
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
                    self.add_list(own);
                    self.add_weight(weight, || row.line);
                }
                Err(why) => self.add_error(row.line, &why),
            }
        }
        let warnings = table.into_warnings();
        self.warnings = warnings.iter().map(ToString::to_string).collect();
    }

    fn parse_json(&mut self, text: &str) {
        // What is allocated before, or without, any rule: a slice per element.
        let slices = text.matches([',', '\n']).count() * size_of::<&RawValue>();
        if let Err(error) = MemoryAllowance::admit(slices) {
            return self.errors.push(error.to_string());
        }
        let entries = if text.trim_start().starts_with('[') {
            serde_json::from_str::<Vec<&RawValue>>(text)
        } else {
            // One object per line, or a single object.
            let entries = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
            entries.collect()
        };
        let entries = match entries {
            Ok(entries) => entries,
            Err(error) => return self.add_error(error.line(), &reason(&error)),
        };
        for entry in entries {
            if self.should_stop() {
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
                        Ok(own) => {
                            self.add_list(own);
                            self.add_weight(1, || line_of(text, entry));
                        }
                        Err(why) => self.add_error(line_of(text, entry), &why),
                    }
                }
                Err(error) => {
                    let line = line_of(text, entry) + error.line().saturating_sub(1);
                    self.add_error(line, &reason(&error));
                }
            }
        }
    }

    /// Returns the valid rules of an entry, and records errors for the others.
    fn rules(&mut self, text: &str, records: &[&RawValue]) -> Vec<DynamicRule> {
        let mut rules = Vec::with_capacity(records.len());
        for record in records {
            if self.should_stop() {
                break;
            }
            let read = serde_json::from_str::<Value>(record.get());
            let read = read.map_err(|error| reason(&error));
            match read.and_then(|record| DynamicRule::of_record(&record)) {
                Ok(rule) => {
                    self.add_weight(rule.weight(), || line_of(text, record));
                    rules.push(rule);
                }
                Err(why) => self.add_error(line_of(text, record), &why),
            }
        }
        rules
    }

    fn add_list(&mut self, own: OwnRules) {
        // A rule whose owner or topic has surrounding spaces would deny nothing.
        if let Ok((_, name, rules)) = own.read() {
            self.spaces.check_spaces(name);
            for rule in rules {
                self.spaces.check_spaces(&rule.topic.to_string());
            }
        }
        if let Err(why) = (self.sink)(own) {
            self.has_stopped = true;
            self.errors.push(why);
        }
    }

    /// Counts a rule towards the memory budget.
    fn add_weight(&mut self, weight: usize, line: impl FnOnce() -> usize) {
        self.weight += weight;
        if self.weight % CHECK_WEIGHT < weight
            && let Err(error) = self.allowance.check()
        {
            self.has_stopped = true;
            self.add_error(line(), &error.to_string());
        }
    }

    fn add_error(&mut self, line: usize, why: &str) {
        self.errors.push(format!("line {line}: {why}"));
    }

    const fn should_stop(&self) -> bool {
        self.has_stopped || self.errors.len() >= ERRORS_MAX
    }
}

/// Refuses a column that may be an owner or a condition, because ignoring it would widen the rules.
fn check_unknown_columns(table: &Table<'_>) -> Result<(), String> {
    let has_owner = table.has("clientid") || table.has("username");
    let is_harmless = |name: &str| has_owner && ANNOTATIONS.contains(&name.to_lowercase().as_str());
    let Some(name) = table.unknown_columns().find(|name| !is_harmless(name)) else {
        return Ok(());
    };
    let advice = if has_owner {
        "it may be a condition; remove it, or rename it to `comment`"
    } else {
        "without it, the rules would apply to all clients; rename it to `username` or `clientid`, or remove it"
    };
    Err(format!("unknown column `{name}`: {advice}"))
}

/// Parses a row into a rule with its owner, and its weight.
fn rule(row: &TableRow) -> Result<(OwnRules, usize), String> {
    let fields = row.fields.iter().map(|(name, text)| (*name, text.as_str()));
    let rule =
        DynamicRule::of_texts(fields.filter(|(name, _)| !["clientid", "username"].contains(name)))?;
    let weight = rule.weight();
    let owner = |column| Some(row.value(column).to_owned()).filter(|name| !name.is_empty());
    let own = OwnRules::of(owner("username"), owner("clientid"), vec![rule])?;
    Ok((own, weight))
}

/// The message of a JSON error, without its position.
fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    text.strip_suffix(&position).unwrap_or(&text).to_owned()
}

/// The line on which `part`, a slice of `text`, starts.
fn line_of(text: &str, part: &RawValue) -> usize {
    let position = part.get().as_ptr().addr() - text.as_ptr().addr();
    text[..position].matches('\n').count() + 1
}

/// Formats an export in chunks.
#[derive(Debug)]
pub(super) struct RulesFile {
    format: FileFormat,
    chunk: String,
    /// What precedes the next JSON entry.
    separator: &'static str,
}

impl RulesFile {
    pub(super) fn new(format: FileFormat) -> Self {
        let chunk = match format {
            FileFormat::Csv => COLUMNS.map(|it| it.name).join(",") + "\n",
            FileFormat::Json => "[\n".to_owned(),
        };
        Self {
            format,
            chunk,
            separator: "",
        }
    }

    /// Adds an owner's rules, and returns a chunk if one is complete.
    pub(super) fn push(
        &mut self,
        scope: RuleScope,
        name: &str,
        rules: &[DynamicRule],
    ) -> Option<String> {
        match self.format {
            FileFormat::Csv => self
                .chunk
                .extend(rules.iter().map(|it| line(scope, name, it))),
            FileFormat::Json => {
                let own = OwnRules::new(scope, name, rules);
                self.chunk += core::mem::replace(&mut self.separator, ",\n");
                self.chunk += &serde_json::to_string(&own).unwrap_or_default();
            }
        }
        (self.chunk.len() >= CHUNK_BYTES).then(|| core::mem::take(&mut self.chunk))
    }

    /// The last chunk.
    pub(super) fn finish(self) -> String {
        match self.format {
            FileFormat::Csv => self.chunk,
            FileFormat::Json => self.chunk + "\n]\n",
        }
    }
}

/// Formats a rule as a CSV row.
fn line(scope: RuleScope, name: &str, rule: &DynamicRule) -> String {
    let record = serde_json::to_value(RuleRecord::from(rule)).unwrap_or_default();
    let values = COLUMNS.map(|Column { name: column, .. }| match (column, scope) {
        ("clientid", RuleScope::Client) | ("username", RuleScope::User) => name.to_owned(),
        _ => text(&record[column]),
    });
    table_record(&values.each_ref().map(String::as_str)) + "\n"
}

/// Formats a JSON value as a CSV cell.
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
