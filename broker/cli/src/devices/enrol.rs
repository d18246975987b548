//! `skein devices enrol`.

use std::fs;
use std::io::{self, BufWriter, Write};

use broker_access::table_record;
use serde_json::{Value, json};

use super::PATH;
use crate::broker::{Broker, CliError, in_tenant};
use crate::users::generate::names;
use crate::{EnrolArguments, private};

/// Devices per request.
const BATCH: usize = 1000;

const COLUMNS: [&str; 3] = ["clientid", "username", "password"];

/// Enrols the devices. The output file is created first, so that no secret is made that can't be kept.
pub(super) fn enrol(
    broker: &Broker,
    arguments: &EnrolArguments,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let ids = if let Some(count) = arguments.count {
        let numbers = (0..count).map(|index| u64::from(arguments.first) + u64::from(index));
        numbers
            .map(|number| format!("{}{number}", arguments.prefix))
            .collect()
    } else if let Some(file) = &arguments.names {
        names(file, arguments.encoding, errors)?
    } else {
        arguments.ids.clone()
    };
    let Some(path) = &arguments.output else {
        return enrol_batches(broker, arguments, &ids, out, errors);
    };
    let name = path.display();
    let file = private::new_file(path)
        .map_err(|error| CliError::Refused(format!("can't create {name}: {error}")))?;
    let enrolled = enrol_batches(broker, arguments, &ids, &mut BufWriter::new(&file), errors);
    if file.metadata().is_ok_and(|it| it.len() == 0) {
        // It would be in the way of the next attempt.
        _ = fs::remove_file(path);
    }
    enrolled.and(file.sync_all().map_err(|error| lost(&error)))?;
    match ids.len() {
        1 => writeln!(out, "Enrolled 1 device. Its secret is in {name}.")?,
        count => writeln!(
            out,
            "Enrolled {count} devices. Their secrets are in {name}."
        )?,
    }
    Ok(())
}

/// Each batch is written before the next is requested, so a refusal loses no secret.
fn enrol_batches(
    broker: &Broker,
    arguments: &EnrolArguments,
    ids: &[String],
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let path = in_tenant(PATH, arguments.tenant.as_deref());
    for (index, batch) in ids.chunks(BATCH).enumerate() {
        let request = json!({ "ids": batch, "replace": arguments.replace });
        let response = broker.post_idempotent(&path, &request.to_string());
        if response.is_err() && index > 0 {
            let done = index * BATCH;
            writeln!(
                errors,
                "skein: the first {done} devices are enrolled; keep their secrets"
            )?;
        }
        let response: Value = serde_json::from_str(&response?).unwrap_or_default();
        let devices = response["data"]
            .as_array()
            .filter(|it| it.len() == batch.len());
        let devices = devices.ok_or_else(|| lost(&"the broker's response is incomplete"))?;
        print(devices, (index == 0, arguments.broker.json), out).map_err(|error| lost(&error))?;
        if index == 0 {
            print_notes(&response, errors)?;
        }
    }
    Ok(())
}

fn lost(why: &dyn core::fmt::Display) -> CliError {
    CliError::Failed(format!(
        "{why}; secrets were lost, so enrol the devices again with --replace"
    ))
}

fn print(devices: &[Value], (is_first, json): (bool, bool), out: &mut dyn Write) -> io::Result<()> {
    if is_first && !json {
        writeln!(out, "{}", table_record(&COLUMNS))?;
    }
    for device in devices {
        if json {
            writeln!(out, "{device}")?;
        } else {
            let cells = COLUMNS.map(|name| device[name].as_str().unwrap_or_default());
            writeln!(out, "{}", table_record(&cells))?;
        }
    }
    out.flush()
}

fn print_notes(response: &Value, errors: &mut dyn Write) -> io::Result<()> {
    if response["authenticator_added"] == true {
        writeln!(
            errors,
            "Added the built-in database to `authentication`. By default, every client now needs credentials."
        )?;
    }
    let listeners = response["unbound_listeners"]
        .as_array()
        .into_iter()
        .flatten();
    for listener in listeners.filter_map(Value::as_str) {
        writeln!(
            errors,
            "skein: warning: on the listener {listener}, a certificate works with any client ID; set `peer_cert_as_clientid`"
        )?;
    }
    Ok(())
}
