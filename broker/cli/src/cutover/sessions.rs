//! Copies and compares EMQX's persistent sessions.
//!
//! Connected clients get a copy too: it queues what is published while they move.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use serde_json::{Value, json};

use super::{Cutover, Report, emqx_items, items, message, rows, text, unix_ms};
use crate::broker::{Broker, CliError, encoded, parse_response};
use crate::emqx::Emqx;

/// Sessions that are copied at once. Full: the others wait.
const CONCURRENCY: usize = 32;

/// Messages of one session. Full: the session is reported, and not copied.
const QUEUE_MAX: usize = 1_000_000;

/// Messages per request, so that a response has room for payloads of 1 MB. Full: the next page is requested.
const PAGE_MESSAGES: usize = 40;

/// The shortest life of a connected client's copy, which must last until the client moves.
const CONNECTED_EXPIRY_S: u64 = 86_400;

pub(super) fn copy(
    cutover: &Cutover,
    emqx: &Emqx,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    let mut sessions = old_clients(cutover, emqx)?;
    sessions.retain(is_persistent);
    report.count("persistent_sessions", sessions.len());
    // What EMQX still queues for a client that has moved has reached it through the bridge.
    let new = new_clients(&cutover.skein)?;
    sessions.retain(|it| new.get(id(it)).is_none_or(|new| follows_emqx(it, new)));
    for (index, batch) in sessions.chunks(CONCURRENCY).enumerate() {
        if index % 16 == 0 {
            report.progress(format!(
                "Copying sessions: {} of {}",
                index * CONCURRENCY,
                sessions.len()
            ))?;
        }
        let results: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = batch
                .iter()
                .map(|it| scope.spawn(|| copy_one(cutover, emqx, it, new.get(id(it)))))
                .collect();
            threads
                .into_iter()
                .map(|it| it.join().expect("a copy does not panic"))
                .collect()
        });
        for (session, result) in batch.iter().zip(results) {
            match result {
                // It has ended since it was listed.
                Err(CliError::Refused(_)) if emqx.find(&client_path(session))?.is_none() => {}
                Err(CliError::Refused(why)) => report.problem(
                    "Sessions that were not copied",
                    format!("{}: {why}", id(session)),
                ),
                other => other?,
            }
        }
    }
    Ok(())
}

pub(super) fn compare(
    cutover: &Cutover,
    emqx: &Emqx,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    report.progress("Comparing sessions")?;
    let (old, new) = (
        by_id(old_clients(cutover, emqx)?),
        new_clients(&cutover.skein)?,
    );
    report.count(
        "connected_to_emqx",
        old.values().filter(|it| is_connected(it)).count(),
    );
    report.count(
        "connected_to_skein",
        new.values().filter(|it| is_connected(it)).count(),
    );
    report.count(
        "persistent_sessions",
        old.values().filter(|it| is_persistent(it)).count(),
    );
    for client in old
        .values()
        .filter(|it| is_persistent(it) && !new.contains_key(id(it)))
    {
        report.problem("Sessions that Skein lacks; `start` copies them", id(client));
    }
    let ours = rows(&cutover.skein, "/subscriptions", &[])?;
    let active = ours
        .iter()
        .filter(|row| new.get(id(row)).is_some_and(is_connected));
    let mut groups: BTreeSet<_> = active
        .map(filter)
        .filter(|it| it.starts_with("$share/"))
        .collect();
    let ours: BTreeSet<_> = ours.iter().map(|row| (id(row), filter(row))).collect();
    for row in emqx.list("/subscriptions", &["clientid", "topic"])? {
        let Some(client) = old.get(id(&row)) else {
            continue;
        };
        let key = (id(&row), filter(&row));
        if is_persistent(client)
            && new.get(key.0).is_some_and(|new| follows_emqx(client, new))
            && !ours.contains(&key)
        {
            report.problem(
                "Subscriptions that Skein lacks; `start` copies them",
                format!("{}: {}", key.0, key.1),
            );
        }
        if is_connected(client) && groups.remove(&key.1) {
            report.problem("Shared subscriptions that get each message in both brokers; move their members together", key.1);
        }
    }
    Ok(())
}

pub(super) fn report_connected(
    cutover: &Cutover,
    emqx: &Emqx,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    for client in old_clients(cutover, emqx)?
        .iter()
        .filter(|it| is_connected(it))
    {
        report.problem("Clients that are still connected to EMQX", id(client));
    }
    Ok(())
}

fn copy_one(
    cutover: &Cutover,
    emqx: &Emqx,
    client: &Value,
    earlier: Option<&Value>,
) -> Result<(), CliError> {
    let path = client_path(client);
    let list = format!("{path}/subscriptions");
    let subscriptions = emqx.read(&list)?;
    let subscriptions = emqx_items(&subscriptions, &list)?
        .iter()
        .map(|it| pick(it, &["topic", "qos", "nl", "rap", "rh"]));
    if earlier.is_some_and(|it| !is_copy(it)) {
        return add_subscriptions(&cutover.skein, client, subscriptions);
    }
    let mut session = pick(
        client,
        &[
            "username",
            "mountpoint",
            "expiry_interval",
            "disconnected_at",
        ],
    );
    session["subscriptions"] = subscriptions.collect();
    if let Some(earlier) = earlier.filter(|_| client["mqueue_dropped"].as_u64() > Some(0)) {
        // Only the earlier copy still has what EMQX has dropped. Its time keeps it.
        for name in ["disconnected_at", "expiry_interval"] {
            session[name] = earlier[name].clone();
        }
    } else if is_connected(client) {
        // A new time replaces an earlier copy, whose messages the client has received from EMQX.
        session["disconnected_at"] = json!(format!("{:.3}", jiff::Timestamp::now()));
        session["expiry_interval"] = json!(
            client["expiry_interval"]
                .as_u64()
                .max(Some(CONNECTED_EXPIRY_S))
        );
    }
    // Returns whether the client has a session of its own in Skein.
    let mut store = |queue: &[Value]| {
        session["messages"] = queue.iter().map(message).collect();
        let path = format!("/api/v5{path}/session");
        let response =
            parse_response(&cutover.skein.request("PUT", &path, &session.to_string())?)?;
        let (count, filters) = (
            &response["messages_refused"],
            &response["subscriptions_refused"],
        );
        if count.as_u64() > Some(0) || !items(filters).is_empty() {
            return Err(CliError::Refused(format!(
                "Skein's limits refuse {count} messages and the subscriptions {filters}"
            )));
        }
        Ok(response["result"] == "kept")
    };
    let first = queue(emqx, &path)?;
    if store(&first)? {
        return Ok(());
    }
    // What was published between the read and the copy is only in EMQX's queue.
    cutover.bridge.flush()?;
    let second = queue(emqx, &path)?;
    if !second.is_empty() && second != first && store(&second)? {
        let why =
            "the client moved during the copy, and may lack messages that are in EMQX's queue";
        return Err(CliError::Refused(why.to_owned()));
    }
    Ok(())
}

/// Adds what a client has subscribed to since it moved back. Its queue in Skein stays.
fn add_subscriptions(
    skein: &Broker,
    client: &Value,
    subscriptions: impl Iterator<Item = Value>,
) -> Result<(), CliError> {
    let path = format!("/api/v5/clients/{}", encoded(id(client)));
    let present = skein.read(&format!("{path}/subscriptions"))?;
    let present: BTreeSet<_> = items(&present).iter().map(filter).collect();
    for mut row in subscriptions.filter(|it| !present.contains(&filter(it))) {
        // The request adds the mount point, and EMQX has sent the retained messages.
        let topic = text(&row["topic"]).replacen(text(&client["mountpoint"]), "", 1);
        (row["topic"], row["rh"]) = (json!(topic), json!(2));
        skein.request("POST", &format!("{path}/subscribe"), &row.to_string())?;
    }
    Ok(())
}

/// The unacknowledged messages of a session, oldest first.
fn queue(emqx: &Emqx, path: &str) -> Result<Vec<Value>, CliError> {
    // In this order, a message that moves from one list to the other is not missed.
    let queued = messages(emqx, &format!("{path}/mqueue_messages"))?;
    let mut all = messages(emqx, &format!("{path}/inflight_messages"))?;
    all.extend(queued);
    let mut seen = BTreeSet::new();
    all.retain(|it| it["qos"] != 0 && seen.insert(it["msgid"].to_string()));
    Ok(all)
}

fn messages(emqx: &Emqx, path: &str) -> Result<Vec<Value>, CliError> {
    // EMQX's position skips what `max_payload_bytes` cuts off, so that limit must not be reached.
    let path = format!("{path}?payload=base64&limit={PAGE_MESSAGES}&max_payload_bytes=1024MB");
    let (mut all, mut position) = (Vec::new(), String::new());
    loop {
        let page = emqx.read(&format!("{path}{position}"))?;
        let rows = emqx_items(&page["data"], &path)?;
        if rows.is_empty() {
            break;
        }
        all.extend_from_slice(rows);
        let next = format!("&position={}", encoded(text(&page["meta"]["position"])));
        if next == position || all.len() > QUEUE_MAX {
            return Err(CliError::Refused(format!(
                "EMQX repeats a page, or queues more than {QUEUE_MAX} messages"
            )));
        }
        if rows.len() < PAGE_MESSAGES {
            break;
        }
        position = next;
    }
    Ok(all)
}

fn old_clients(cutover: &Cutover, emqx: &Emqx) -> Result<Vec<Value>, CliError> {
    let own = cutover.bridge.client_ids();
    let mut clients = emqx.list("/clients", &["clientid"])?;
    clients.retain(|client| !own.iter().any(|it| it == id(client)));
    Ok(clients)
}

fn new_clients(skein: &Broker) -> Result<BTreeMap<String, Value>, CliError> {
    rows(skein, "/clients", &[]).map(by_id)
}

fn by_id(clients: Vec<Value>) -> BTreeMap<String, Value> {
    clients
        .into_iter()
        .map(|it| (id(&it).to_owned(), it))
        .collect()
}

fn client_path(client: &Value) -> String {
    format!("/clients/{}", encoded(id(client)))
}

fn id(row: &Value) -> &str {
    text(&row["clientid"])
}

/// A subscription's filter, with one spelling for the group `$queue`.
fn filter(row: &Value) -> String {
    let filter = text(&row["topic"]);
    let prefix = if filter.starts_with("$queue/") {
        "$share/"
    } else {
        ""
    };
    format!("{prefix}{filter}")
}

fn is_connected(client: &Value) -> bool {
    client["connected"] == true
}

fn is_persistent(client: &Value) -> bool {
    client["expiry_interval"].as_u64() > Some(0)
}

/// Whether this session of Skein is a copy that no client has resumed.
fn is_copy(client: &Value) -> bool {
    client["imported"] == true
}

/// Whether EMQX has the client's current session: the client has not moved, or has moved back.
fn follows_emqx(old: &Value, new: &Value) -> bool {
    let last_seen = unix_ms(&new["connected_at"]).or_else(|| unix_ms(&new["disconnected_at"]));
    is_copy(new) || (!is_connected(new) && unix_ms(&old["connected_at"]) > last_seen)
}

/// An object with those of `names` that `row` has.
fn pick(row: &Value, names: &[&str]) -> Value {
    let names = names.iter().filter(|name| !row[**name].is_null());
    names.map(|name| (*name, row[*name].clone())).collect()
}
