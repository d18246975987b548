//! `skein users generate`: users with random secrets.

use std::io::{self, Write};
use std::path::Path;

use broker_access::table_record;
use serde_json::{Value, json};
use wire_text::Encoding;

use super::name_list::NameList;
use super::running::{CHUNK, PATH};
use crate::broker::{Broker, CliError};
use crate::import_file::ImportFile;

/// The names in a file.
pub(crate) fn names(
    path: &Path,
    encoding: Option<Encoding>,
    errors: &mut dyn Write,
) -> Result<Vec<String>, CliError> {
    let file = ImportFile::read(path, encoding)?;
    let list = NameList::parse(&file.text).map_err(|why| file.refused(why))?;
    file.warn(list.warning, errors)?;
    Ok(list.names)
}

/// Creates the users in batches. Each is printed before the next is requested, so a refusal loses no secret.
pub(super) fn generate(
    broker: &Broker,
    names: &[String],
    (replace, json): (bool, bool),
    out: &mut impl Write,
) -> Result<(), CliError> {
    let path = format!("{PATH}/generate_users");
    let lost = |why: String| {
        CliError::Failed(format!(
            "{why}; secrets were lost, so generate them again with --replace"
        ))
    };
    for (index, batch) in names.chunks(CHUNK).enumerate() {
        let request = json!({ "user_ids": batch, "replace": replace });
        let response = broker.request("POST", &path, &request.to_string())?;
        let response: Value = serde_json::from_str(&response).unwrap_or_default();
        let users = response["data"]
            .as_array()
            .filter(|users| users.len() == batch.len());
        let users = users.ok_or_else(|| lost("the broker's response is incomplete".to_owned()))?;
        print(users, (index == 0, json), out)
            .map_err(|error| lost(format!("write the output: {error}")))?;
    }
    Ok(())
}

fn print(users: &[Value], (is_first, json): (bool, bool), out: &mut impl Write) -> io::Result<()> {
    if is_first && !json {
        writeln!(out, "user_id,password")?;
    }
    for user in users {
        if json {
            writeln!(out, "{user}")?;
        } else {
            let cells = ["user_id", "password"].map(|name| user[name].as_str().unwrap_or_default());
            writeln!(out, "{}", table_record(&cells))?;
        }
    }
    out.flush()
}
