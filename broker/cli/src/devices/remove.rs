//! `skein devices remove`.

use std::io::{self, Write};

use serde_json::{Value, json};

use super::PATH;
use crate::RemoveArguments;
use crate::broker::{Broker, CliError, Query, parse_response};
use crate::escape::one_line;
use crate::users::generate::names;

/// Device IDs per request.
const BATCH: usize = 1000;

/// The counts of a response, with their labels.
const COUNTS: [(&str, &str); 8] = [
    ("devices", "Devices:"),
    ("credentials", "Credentials:"),
    ("sessions", "Sessions:"),
    ("connected", "  connected:"),
    ("queued_messages", "Queued messages:"),
    ("delayed_messages", "Delayed messages:"),
    ("acl_rules", "ACL rules:"),
    ("retained_messages", "Retained messages:"),
];

/// Removes the devices, or only shows what that would remove.
pub(super) fn remove(
    broker: &Broker,
    arguments: &RemoveArguments,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let mut query = Query::default();
    query.add("dry_run", Some(&(!arguments.yes).to_string()));
    let within = arguments.tenant.as_deref();
    query.add(
        "tenant",
        within.filter(|_| whole_tenant(arguments).is_none()),
    );
    let path = query.append_to(&format!("{PATH}/remove/bulk"));
    let (mut total, mut unknown) = (Value::Null, Vec::<Value>::new());
    let broker = broker.clone().if_match(arguments.if_match.as_deref());
    let mut confirmation = "--yes".to_owned();
    for request in requests(arguments, errors)? {
        let (report, bound) = broker.request_for_update("POST", &path, &request.to_string())?;
        // A list of IDs cannot grow after its preview.
        if let Some(tag) = bound.tag().filter(|_| request["ids"].is_null()) {
            confirmation = format!("--yes --if-match {tag}");
        }
        let report = parse_response(&report)?;
        unknown.extend(report["unknown"].as_array().into_iter().flatten().cloned());
        if total.is_null() {
            total = report;
        } else {
            for (name, _) in COUNTS {
                total[name] = (count(&total, name) + count(&report, name)).into();
            }
        }
    }
    let has_skipped = !unknown.is_empty() && !arguments.ban_unknown;
    total["unknown"] = unknown.into();
    if arguments.broker.json {
        writeln!(out, "{total}")?;
    } else {
        print(&total, out)?;
    }
    let is_empty = count(&total, "devices") + count(&total, "sessions") == 0;
    if is_empty && !arguments.broker.json {
        writeln!(out, "No device matches.")?;
    }
    if !arguments.yes {
        let why = format!("nothing has changed; add {confirmation} to remove this and ban the IDs");
        return Err(CliError::Refused(why));
    }
    if !arguments.broker.json {
        if !is_empty {
            writeln!(out, "Removed. The IDs are banned.")?;
        } else if whole_tenant(arguments).is_some() {
            writeln!(out, "With tenants.isolate, the tenant is banned.")?;
        }
    }
    if has_skipped {
        let why = "the unknown IDs were skipped; correct them, or add --ban-unknown";
        return Err(CliError::Refused(why.to_owned()));
    }
    Ok(())
}

/// The tenant, if nothing selects among its devices.
fn whole_tenant(arguments: &RemoveArguments) -> Option<&str> {
    let is_whole =
        arguments.ids.is_empty() && arguments.names.is_none() && arguments.prefix.is_none();
    arguments.tenant.as_deref().filter(|_| is_whole)
}

fn requests(arguments: &RemoveArguments, errors: &mut dyn Write) -> Result<Vec<Value>, CliError> {
    let ids = match &arguments.names {
        Some(file) => names(file, arguments.encoding, errors)?,
        None => arguments.ids.clone(),
    };
    let (prefix, tenant, retained) = (
        &arguments.prefix,
        whole_tenant(arguments),
        &arguments.retained,
    );
    if ids.is_empty() {
        return Ok(vec![
            json!({"prefix": prefix, "tenant": tenant, "retained": retained}),
        ]);
    }
    let requests = ids.chunks(BATCH).map(|batch| {
        let mut request = json!({"ids": batch, "retained": retained});
        if arguments.ban_unknown {
            request["ban_unknown"] = true.into();
        }
        request
    });
    Ok(requests.collect())
}

fn count(report: &Value, name: &str) -> u64 {
    report[name].as_u64().unwrap_or_default()
}

/// Prints the counts of a removal.
pub(crate) fn print(report: &Value, out: &mut dyn Write) -> io::Result<()> {
    let names = report["names"].as_array().into_iter().flatten();
    let mut names: Vec<_> = names.filter_map(Value::as_str).map(one_line).collect();
    if count(report, "devices") > names.len() as u64 {
        names.push("...".into());
    }
    for (name, label) in COUNTS {
        write!(out, "{label:<19} {}", count(report, name))?;
        if name == "devices" && !names.is_empty() {
            write!(out, " ({})", names.join(", "))?;
        }
        writeln!(out)?;
    }
    let unknown = report["unknown"].as_array().into_iter().flatten();
    for id in unknown.filter_map(Value::as_str) {
        writeln!(out, "{:<19} {}", "Unknown ID:", one_line(id))?;
    }
    Ok(())
}
