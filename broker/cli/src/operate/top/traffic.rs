//! Traffic per client and per topic.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::BufRead as _;

use serde_json::Value;

use super::ROWS_MAX;
use crate::broker::{Broker, CliError, Query};

/// Messages and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

/// One second of PUBLISH traffic.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    clients: BTreeMap<String, Load>,
    topics: BTreeMap<String, Load>,
}

impl Traffic {
    /// Samples traffic for one second.
    pub(super) fn watch(broker: &Broker) -> Result<Self, CliError> {
        let mut query = Query::default();
        query.add("topic", Some("#"));
        query.add("duration", Some("1"));
        let mut traffic = Self::default();
        for line in broker.stream("/api/v5/watch", &query)?.lines() {
            if let Ok(packet) = serde_json::from_str(&line?) {
                traffic.record(&packet);
            }
        }
        Ok(traffic)
    }

    fn record(&mut self, packet: &Value) {
        if packet["packet"] != "PUBLISH" {
            return;
        }
        let bytes = packet["size"].as_u64().unwrap_or_default();
        let add = |loads: &mut BTreeMap<String, Load>, name: &str| {
            let name = packet[name].as_str().unwrap_or_default();
            let load = loads.entry(name.to_owned()).or_default();
            load.messages += 1;
            load.bytes += bytes;
        };
        add(&mut self.clients, "clientid");
        // Count a message once per topic, regardless of fan-out.
        if packet["from"] == "client" {
            add(&mut self.topics, "topic");
        }
    }

    /// The top clients by bytes sent and received.
    pub(super) fn clients(&self) -> Vec<(&str, Load)> {
        top_by_bytes(&self.clients)
    }

    /// The top topics by bytes published.
    pub(super) fn topics(&self) -> Vec<(&str, Load)> {
        top_by_bytes(&self.topics)
    }
}

fn top_by_bytes(loads: &BTreeMap<String, Load>) -> Vec<(&str, Load)> {
    let mut all: Vec<_> = loads
        .iter()
        .map(|(name, load)| (name.as_str(), *load))
        .collect();
    all.sort_by_key(|(_, load)| Reverse(load.bytes));
    all.truncate(ROWS_MAX);
    all
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_busiest_come_first_and_a_message_is_counted_once() {
        let mut traffic = Traffic::default();
        let packet = |kind: &str, from: &str, client: &str, topic: &str, size: u64| json!({"packet": kind, "from": from, "clientid": client, "topic": topic, "size": size});
        for packet in [
            packet("PUBLISH", "client", "p", "a", 100),
            packet("PUBLISH", "broker", "s", "a", 100),
            packet("PUBLISH", "client", "p", "b", 300),
            packet("PUBACK", "client", "s", "", 4),
        ] {
            traffic.record(&packet);
        }
        let load = |messages, bytes| Load { messages, bytes };
        assert_eq!(
            traffic.clients(),
            [("p", load(2, 400)), ("s", load(1, 100))]
        );
        assert_eq!(traffic.topics(), [("b", load(1, 300)), ("a", load(1, 100))]);
    }
}
