//! `skein bans`: manages the bans of a running broker.

use std::io::{self, Write};

use broker_access::{BannedBy, Cells, Column, RuleError, Table};
use serde_json::{Deserializer, Map, Value, json};

use crate::broker::{Broker, CliError, encoded, outcome};
use crate::import_file::ImportFile;
use crate::{BansCommand, Outcome};

const PATH: &str = "/api/v5/banned";

const BULK: &str = "/api/v5/banned/bulk";

/// The columns of a CSV import.
const COLUMNS: [Column; 6] = [
    Column::new("as", Cells::Keyword),
    Column::new("who", Cells::Text),
    Column::new("until", Cells::Trimmed),
    Column::new("reason", Cells::Text),
    Column::new("by", Cells::Text),
    Column::new("at", Cells::Trimmed),
];

/// Runs `skein bans`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn bans(
    command: &BansCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        BansCommand::Add {
            kind,
            who,
            until,
            reason,
            broker,
        } => {
            let ban = json!({"as": kind.name(), "who": who, "until": until, "reason": reason});
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| broker.request("POST", PATH, &ban.to_string()).map(drop))
        }
        BansCommand::Delete { kind, who, broker } => {
            let path = format!("{PATH}/{}/{}", kind.name(), encoded(who));
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| broker.request("DELETE", &path, "").map(drop))
        }
        BansCommand::Import { file, broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| import(&broker, &ImportFile::read(file)?, json, out, errors))
        }
        BansCommand::List { broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| list(&broker, json, out))
        }
    };
    outcome(done, errors)
}

fn import(
    broker: &Broker,
    file: &ImportFile<'_>,
    json: bool,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let (bans, warnings) = read(&file.text).map_err(|why| CliError::Failed(file.message(why)))?;
    file.check_count(bans.len(), "bans")?;
    file.warn(warnings, errors)?;
    let response = broker.request("POST", BULK, &Value::from(bans).to_string());
    let response = response.map_err(|error| file.add_path(error))?;
    if json {
        return Ok(writeln!(out, "{response}")?);
    }
    let response: Value = serde_json::from_str(&response).unwrap_or_default();
    let added = response["added"].as_u64().unwrap_or_default();
    Ok(writeln!(out, "{added} added")?)
}

/// Parses bans from CSV, a JSON array or concatenated JSON objects. Also returns warnings.
fn read(text: &str) -> Result<(Vec<Value>, Vec<RuleError>), String> {
    if !text.trim().is_empty() && !text.trim_start().starts_with(['[', '{']) {
        return parse_csv(text).map_err(|error| error.to_string());
    }
    let parts = Deserializer::from_str(text).into_iter::<Value>();
    let parts = parts.collect::<Result<Vec<_>, _>>();
    let parts = parts.map_err(|error| error.to_string())?;
    let bans = parts.into_iter().flat_map(|part| match part {
        Value::Array(bans) => bans,
        ban @ (Value::Null
        | Value::Bool(_)
        | Value::Number(_)
        | Value::String(_)
        | Value::Object(_)) => vec![ban],
    });
    Ok((bans.collect(), Vec::new()))
}

fn parse_csv(text: &str) -> Result<(Vec<Value>, Vec<RuleError>), RuleError> {
    let mut table = Table::open(text, &COLUMNS, &["as", "who"])?;
    let bans = table.by_ref().map(|row| {
        let row = row?;
        let problem = if BannedBy::named(row.value("as")).is_none() {
            let kinds = BannedBy::ALL.map(BannedBy::name).join(", ");
            Some(format!("`as` must be one of {kinds}"))
        } else {
            row.value("who")
                .is_empty()
                .then(|| "`who` is empty".to_owned())
        };
        if let Some(message) = problem {
            let line = row.line;
            return Err(RuleError { line, message });
        }
        let fields = row.fields.into_iter().filter(|(_, text)| !text.is_empty());
        let fields = fields.map(|(name, text)| (name.to_owned(), Value::from(text)));
        Ok(Value::Object(fields.collect::<Map<_, _>>()))
    });
    Ok((bans.collect::<Result<_, _>>()?, table.into_warnings()))
}

fn list(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let bans = broker.read(PATH)?;
    if !json {
        writeln!(out, "{:<13} {:<21} WHO", "BY", "UNTIL")?;
    }
    for ban in bans["data"].as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{ban}")?;
            continue;
        }
        let text = |name: &str| ban[name].as_str().unwrap_or("-");
        let (by, until, who) = (text("as"), text("until"), text("who"));
        match text("reason") {
            "" | "-" => writeln!(out, "{by:<13} {until:<21} {who}")?,
            reason => writeln!(out, "{by:<13} {until:<21} {who}  ({reason})")?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_and_json_yield_the_same_bans() {
        let table = "as,who,until,reason\r\nclientid,c,,\"it said \"\"no\"\",\ntwice\"\r\n\nusername,\"a,b\",infinity,\n";
        let bans = [
            json!({"as": "clientid", "who": "c", "reason": "it said \"no\",\ntwice"}),
            json!({"as": "username", "who": "a,b", "until": "infinity"}),
        ];
        let lines = format!("{}\n{}\n", bans[0], bans[1]);
        let list = Value::from(bans.to_vec()).to_string();
        for text in [table, &lines, &list] {
            assert_eq!(read(text), Ok((bans.to_vec(), Vec::new())), "{text}");
        }
        assert_eq!(read(""), Ok((Vec::new(), Vec::new())));
    }

    #[test]
    fn errors_include_the_line_number() {
        for (text, expected) in [
            ("as,name\n", "line 1: there is no column `who`"),
            ("as,who\nemail,a", "line 2: `as` must be one of clientid"),
            ("as,who\nclientid,", "line 2: `who` is empty"),
            (
                "as,who\nclientid",
                "line 2: there are 1 values for 2 columns",
            ),
            ("as,who\nclientid,\"c\n\n", "line 2: a quote is not closed"),
            ("as,who\n\nclientid,c\"d\"", "line 3: a value with a quote"),
            ("[{]", "line 1 column 3"),
        ] {
            let error = read(text).expect_err("there is a mistake");
            assert!(error.contains(expected), "{error}");
        }
    }
}
