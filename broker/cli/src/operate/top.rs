//! `skein top`: live statistics.

mod scrape;
mod screen;
mod terminal;
mod traffic;
mod usage;

use core::time::Duration;
use std::io::Write;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use serde_json::Value;

use crate::TopArguments;
use crate::broker::{Broker, CliError, Query};

use scrape::Scrape;
use screen::Screen;
use terminal::Terminal;
use traffic::Traffic;

/// Time between screen updates.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Pause between one-second packet samples, which cost the broker CPU time.
const SAMPLE_PAUSE: Duration = Duration::from_secs(4);

/// Maximum rows in the subscriber, client and topic tables.
const ROWS_MAX: usize = 8;

/// The broker's statistics at one moment.
#[derive(Default)]
struct Snapshot {
    scrape: Scrape,
    /// Subscribers that do not keep up.
    slow: Vec<Value>,
    /// The nodes of the cluster; empty if the API key may not list them.
    nodes: Vec<Value>,
    /// Whether the first snapshot could list the nodes.
    may_list: bool,
}

impl Snapshot {
    /// A key that was refused the nodes in the first snapshot does not try again.
    fn take(broker: &Broker, before: Option<&Self>) -> Result<Self, CliError> {
        let scrape = Scrape::parse(&broker.request("GET", "/metrics", "")?);
        let mut query = Query::default();
        query.add("limit", Some(&ROWS_MAX.to_string()));
        let mut slow = broker.read(&query.append_to("/api/v5/slow_subscriptions"))?;
        let slow = slow["data"].as_array_mut().map(core::mem::take);
        let may_list = before.is_none_or(|it| it.may_list);
        let nodes = match may_list.then(|| broker.read("/api/v5/nodes")) {
            Some(Ok(Value::Array(nodes))) => nodes,
            None | Some(Ok(_) | Err(CliError::Refused(_))) => Vec::new(),
            Some(Err(error)) => return Err(error),
        };
        Ok(Self {
            may_list: before.map_or(!nodes.is_empty(), |it| it.may_list),
            nodes,
            scrape,
            slow: slow.unwrap_or_default(),
        })
    }
}

/// Shows live statistics until the user quits, or prints one snapshot.
pub(super) fn top(
    broker: &Broker,
    arguments: &TopArguments,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    if arguments.once {
        return once(broker, arguments.no_packets, out);
    }
    let traffic = (!arguments.no_packets).then(|| watch(broker.clone()));
    let mut terminal = Terminal::open(out)?;
    let shown = live(broker, traffic.as_ref(), &mut terminal);
    terminal.close()?;
    shown
}

fn live(
    broker: &Broker,
    watched: Option<&Receiver<Traffic>>,
    terminal: &mut Terminal<'_>,
) -> Result<(), CliError> {
    let (mut before, mut traffic) = (Snapshot::take(broker, None)?, None);
    loop {
        if let Some(seen) = watched.and_then(|watched| watched.try_iter().last()) {
            traffic = Some(seen);
        }
        let now = Snapshot::take(broker, Some(&before))?;
        terminal.draw(&Screen::of(&before, &now, traffic.as_ref()))?;
        before = now;
        if Terminal::wait_for_quit(REFRESH_INTERVAL)? {
            return Ok(());
        }
    }
}

fn once(broker: &Broker, no_packets: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let before = Snapshot::take(broker, None)?;
    let traffic = if no_packets {
        thread::sleep(REFRESH_INTERVAL);
        None
    } else {
        Some(Traffic::watch(broker)?)
    };
    let now = Snapshot::take(broker, Some(&before))?;
    Ok(write!(
        out,
        "{}",
        Screen::of(&before, &now, traffic.as_ref())
    )?)
}

/// Samples traffic on a background thread, until the receiver is dropped or a request fails.
#[expect(
    clippy::disallowed_methods,
    reason = "reading the packet stream must not block the screen"
)]
fn watch(broker: Broker) -> Receiver<Traffic> {
    let (seen, listener) = channel();
    thread::spawn(move || {
        while let Ok(traffic) = Traffic::watch(&broker) {
            if seen.send(traffic).is_err() {
                return;
            }
            thread::sleep(SAMPLE_PAUSE);
        }
    });
    listener
}
