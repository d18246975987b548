//! Finds users, bans, ACL rules and rules that only EMQX has, and sources that run twice.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Report, emqx_items, items, rows, text};
use crate::broker::{Broker, CliError};
use crate::emqx::Emqx;

/// What a list holds, its path in both brokers, the field that names a row, and the command that copies it.
const LISTS: [[&str; 4]; 5] = [
    [
        "Users",
        "/authentication/password_based%3Abuilt_in_database/users",
        "user_id",
        "users import",
    ],
    [
        "ACL rules of users",
        "/authorization/sources/built_in_database/rules/users",
        "username",
        "data import",
    ],
    [
        "ACL rules of clients",
        "/authorization/sources/built_in_database/rules/clients",
        "clientid",
        "data import",
    ],
    ["Bans", "/banned", "who", "data import"],
    ["Rules", "/rules", "id", "data import"],
];

pub(super) fn compare(
    emqx: &Emqx,
    skein: &Broker,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    report.progress("Comparing users, bans, ACL rules and rules")?;
    for [what, path, field, command] in LISTS {
        // Only a built-in database may be absent.
        let is_optional = path.contains("built_in_database");
        if is_optional && emqx.find(&format!("{path}?page=1&limit=1"))?.is_none() {
            continue;
        }
        let mut theirs = emqx.list(path, &[field])?;
        // The import rewrites regular expressions.
        theirs.retain(|row| !text(&row["as"]).ends_with("_re"));
        if theirs.is_empty() {
            continue;
        }
        let ours = rows(skein, path, &[])?;
        let ours: BTreeSet<_> = ours.iter().map(|row| text(&row[field])).collect();
        for name in theirs
            .iter()
            .map(|row| text(&row[field]))
            .filter(|name| !ours.contains(name))
        {
            report.problem(
                &format!("{what} that Skein lacks; run `skein {command}`"),
                name,
            );
        }
    }
    let theirs = enabled(emqx_items(&emqx.read("/sources")?, "/sources")?);
    for id in theirs.intersection(&enabled(items(&skein.read("/api/v5/sources")?))) {
        report.problem("Sources that run in both brokers; disable them in EMQX", id);
    }
    Ok(())
}

fn enabled(sources: &[Value]) -> BTreeSet<String> {
    let sources = sources.iter().filter(|it| it["enable"] != false);
    sources
        .map(|it| format!("{}:{}", text(&it["type"]), text(&it["name"])))
        .collect()
}
