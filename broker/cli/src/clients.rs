//! `skein clients` and `skein subscriptions`.

use std::io::{self, IsTerminal as _, Write};

use serde_json::Value;

use crate::broker::{Broker, CliError, Query, encoded, outcome};
use crate::escape::one_line;
use crate::{ClientState, ClientsCommand, Outcome, SubscriptionsCommand};

/// The rows of `--longest` without a limit.
const LONGEST_ROWS: usize = 20;

/// Runs `skein clients`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn clients(
    command: &ClientsCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        ClientsCommand::Disconnect { client, broker } => {
            let path = format!("/api/v5/clients/{}/disconnect", encoded(client));
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| broker.request("POST", &path, "").map(drop))
        }
        ClientsCommand::Kick {
            client,
            yes,
            broker,
        } => Broker::of(broker, environment).and_then(|it| kick(&it, client, *yes, errors)),
        ClientsCommand::List { .. } => list(command, environment, out),
        ClientsCommand::Queue {
            client,
            withdraw,
            broker,
        } => Broker::of(broker, environment).and_then(|api| {
            let path = format!("/api/v5/clients/{}/mqueue_messages", encoded(client));
            match withdraw {
                Some(id) => api
                    .request("DELETE", &format!("{path}/{}", encoded(id)), "")
                    .map(drop),
                None => list_queue(&api, &path, broker.json, out),
            }
        }),
        ClientsCommand::Show { client, broker } => {
            let path = format!("/api/v5/clients/{}", encoded(client));
            Broker::of(broker, environment)
                .and_then(|api| api.read(&path))
                .and_then(|client| Ok(show(&client, broker.json, out)?))
        }
    };
    outcome(done, errors)
}

/// Writes a line for each queued message, in delivery order.
fn list_queue(
    broker: &Broker,
    path: &str,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    if !json {
        writeln!(out, "{:<32} {:<29} {:>7} TOPIC", "ID", "PUBLISHED", "BYTES")?;
    }
    broker.rows(path, &Query::default(), usize::MAX, |message| {
        if json {
            return writeln!(out, "{message}");
        }
        let text = |name: &str| one_line(message[name].as_str().unwrap_or("-"));
        let (id, at, topic) = (text("msgid"), text("publish_at"), text("topic"));
        let bytes = message["payload_size"].as_u64().unwrap_or_default();
        writeln!(out, "{id:<32} {at:<29} {bytes:>7} {topic}")
    })
}

/// Ends a session. On a terminal, it asks first if that discards messages.
fn kick(broker: &Broker, client: &str, yes: bool, errors: &mut dyn Write) -> Result<(), CliError> {
    let path = format!("/api/v5/clients/{}", encoded(client));
    if !yes && io::stdin().is_terminal() && io::stderr().is_terminal() {
        let session = broker.read(&path)?;
        let count = |name: &str| session[name].as_u64().unwrap_or_default();
        let messages = count("mqueue_len") + count("inflight_cnt");
        if messages > 0 {
            let question = "End the session and discard them? [y/N] ";
            write!(errors, "Queued messages: {messages}. {question}")?;
            errors.flush()?;
            let mut answer = String::new();
            io::stdin().read_line(&mut answer)?;
            if !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
                let why = "nothing has changed; `skein clients disconnect` keeps the session";
                return Err(CliError::Refused(why.to_owned()));
            }
        }
    }
    broker.request("DELETE", &path, "").map(drop)
}

fn list(
    command: &ClientsCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let ClientsCommand::List {
        part,
        user,
        address,
        listener,
        state,
        longest,
        limit,
        broker,
    } = command
    else {
        return Ok(());
    };
    let mut query = Query::default();
    query.add("like_clientid", part.as_deref());
    query.add("username", user.as_deref());
    query.add("ip_address", address.map(|it| it.to_string()).as_deref());
    query.add("listener", listener.as_deref());
    query.add("conn_state", state.map(ClientState::name));
    query.add("sort", longest.then_some("mqueue_len"));
    let limit = if *longest && *limit == usize::MAX {
        LONGEST_ROWS
    } else {
        *limit
    };
    let json = broker.json;
    let broker = Broker::of(broker, environment)?;
    let mut line = |cells: [&str; 6]| {
        let [client, user, address, listener, queued, since] = cells;
        let line =
            format!("{client:<24} {user:<16} {address:<22} {listener:<16} {queued:>7}  {since}");
        writeln!(out, "{}", line.trim_end())
    };
    if !json {
        line(["CLIENT", "USER", "ADDRESS", "LISTENER", "WAITING", "SINCE"])?;
    }
    broker.rows("/api/v5/clients", &query, limit, |client| {
        let text = |name: &str| one_line(client[name].as_str().unwrap_or("-"));
        let (address, at) = if client["connected"] == true {
            let address = format!("{}:{}", text("ip_address"), client["port"]);
            (address, text("connected_at"))
        } else {
            ("away".to_owned(), text("disconnected_at"))
        };
        if json {
            return line([&client.to_string(), "", "", "", "", ""]);
        }
        line([
            &text("clientid"),
            &text("username"),
            &address,
            &text("listener"),
            &client["mqueue_len"].to_string(),
            &at,
        ])
    })
}

/// Prints a client, one field per line.
fn show(client: &Value, json: bool, out: &mut dyn Write) -> io::Result<()> {
    if json {
        return writeln!(out, "{client:#}");
    }
    for (name, value) in client.as_object().into_iter().flatten() {
        let text = value.as_str().map_or_else(|| value.to_string(), one_line);
        writeln!(out, "{name:<18} {text}")?;
    }
    Ok(())
}

/// Runs `skein subscriptions`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn subscriptions(
    command: &SubscriptionsCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let SubscriptionsCommand::List {
        client,
        topic,
        limit,
        broker,
    } = command;
    let mut query = Query::default();
    query.add("clientid", client.as_deref());
    query.add("topic", topic.as_deref());
    let list = || {
        let json = broker.json;
        let broker = Broker::of(broker, environment)?;
        if !json {
            writeln!(out, "{:<24} QOS  TOPIC", "CLIENT")?;
        }
        broker.rows("/api/v5/subscriptions", &query, *limit, |row| {
            if json {
                return writeln!(out, "{row}");
            }
            let text = |name: &str| one_line(row[name].as_str().unwrap_or("-"));
            let (client, topic) = (text("clientid"), text("topic"));
            writeln!(out, "{client:<24} {:<4} {topic}", row["qos"])
        })
    };
    let done = list();
    outcome(done, errors)
}
