//! Formats the statistics as text and tables.

use core::fmt;

use super::Snapshot;
use super::scrape::Delta;
use super::traffic::{Load, Traffic};
use super::usage;
use crate::escape::one_line;

/// The content of one screen.
pub(super) struct Screen {
    /// Summary lines.
    pub(super) lines: Vec<String>,
    /// Resource usage, shards, latencies, slow subscribers, top clients and top topics.
    pub(super) panels: [Panel; 6],
}

/// A table.
pub(super) struct Panel {
    pub(super) head: &'static [&'static str],
    pub(super) rows: Vec<Vec<String>>,
}

/// Histograms that are about the whole broker.
const LATENCIES: [(&str, &str); 4] = [
    ("message to subscriber", "skein_delivery_seconds"),
    ("message to other shard", "skein_ring_seconds"),
    ("client connect", "skein_connect_seconds"),
    ("store commit", "skein_store_group_latency_seconds"),
];

impl Screen {
    /// Builds the screen from two consecutive snapshots.
    pub(super) fn of(before: &Snapshot, now: &Snapshot, traffic: Option<&Traffic>) -> Self {
        let delta = Delta(&before.scrape, &now.scrape);
        let slow = now.slow.iter().map(|row| {
            let text = |name: &str| one_line(row[name].as_str().unwrap_or_default());
            let waits = format!("{} ms", row["timespan"]);
            vec![text("clientid"), waits, text("topic")]
        });
        let loads = |all: Vec<(&str, Load)>| all.into_iter().map(traffic_row).collect();
        Self {
            lines: summary_lines(delta),
            panels: [
                usage::panel(&now.nodes),
                shards(delta),
                Panel {
                    head: &["LATENCY", "50%", "99%"],
                    rows: LATENCIES
                        .map(|(what, name)| latency_row(delta, what, name))
                        .into(),
                },
                Panel {
                    head: &["SLOW SUBSCRIBER", "WAITS", "TOPIC"],
                    rows: slow.collect(),
                },
                Panel {
                    head: &["BUSIEST CLIENT", "MESSAGES/S", "BYTES/S"],
                    rows: traffic.map_or_else(Vec::new, |traffic| loads(traffic.clients())),
                },
                Panel {
                    head: &["BUSIEST TOPIC", "MESSAGES/S", "BYTES/S"],
                    rows: traffic.map_or_else(Vec::new, |traffic| loads(traffic.topics())),
                },
            ],
        }
    }
}

fn summary_lines(delta: Delta<'_>) -> Vec<String> {
    let now = delta.1;
    let whole = |name: &str| format!("{:.0}", now.value(name));
    let rate = |name: &str| format!("{:.0}", delta.rate(name));
    let label = |label: &str| now.label("skein_info", label).unwrap_or_default();
    let for_bridges = now.sum("skein_action_queuing") + now.sum("skein_action_inflight");
    vec![
        format!(
            "{} {}, up {}, {:.0} % of a processor, {} resident",
            label("node"),
            label("version"),
            format_uptime(now.value("skein_uptime_seconds")),
            delta.rate("process_cpu_seconds_total") * 100.0,
            format_bytes(now.value("process_resident_memory_bytes")),
        ),
        format!(
            "{} clients, {} sessions, {} subscriptions, {} retained, {:.0} waiting ({for_bridges:.0} for bridges)",
            whole("mqtt_live_connections"),
            whole("mqtt_sessions"),
            whole("mqtt_subscriptions"),
            whole("mqtt_retained"),
            now.value("mqtt_queued_messages") + for_bridges,
        ),
        format!(
            "{} messages/s in, {} out, {} dropped; {}/s in, {}/s out",
            rate("mqtt_messages_received_total"),
            rate("mqtt_messages_sent_total"),
            rate("mqtt_delivery_dropped_total"),
            format_bytes(delta.rate("mqtt_bytes_received_total")),
            format_bytes(delta.rate("mqtt_bytes_sent_total")),
        ),
    ]
}

fn shards(delta: Delta<'_>) -> Panel {
    let row = |shard: usize| {
        let name = |name: &str| format!("skein_shard_{name}{{shard=\"{shard}\"}}");
        let rate = |what: &str| format!("{:.0}", delta.rate(&name(what)));
        let turn = |fraction| {
            let labels = format!("shard=\"{shard}\",");
            format_latency(delta.quantile("skein_shard_turn_seconds", &labels, fraction))
        };
        vec![
            shard.to_string(),
            format!("{:.0}", delta.1.value(&name("connections"))),
            rate("messages_received_total"),
            rate("messages_sent_total"),
            rate("messages_forward_total"),
            turn(0.5),
            turn(0.99),
        ]
    };
    Panel {
        head: &[
            "SHARD",
            "CLIENTS",
            "IN/S",
            "OUT/S",
            "TO OTHERS/S",
            "TURN 50%",
            "99%",
        ],
        rows: (0..delta.1.shards()).map(row).collect(),
    }
}

fn latency_row(delta: Delta<'_>, what: &str, name: &str) -> Vec<String> {
    let quantile = |fraction| format_latency(delta.quantile(name, "", fraction));
    vec![what.to_owned(), quantile(0.5), quantile(0.99)]
}

fn traffic_row((name, load): (&str, Load)) -> Vec<String> {
    let size = broker_control::format_bytes(load.bytes);
    vec![one_line(name), load.messages.to_string(), size]
}

fn format_latency(seconds: Option<f64>) -> String {
    match seconds {
        None => "-".to_owned(),
        Some(seconds) if seconds.is_infinite() => "longer".to_owned(),
        Some(seconds) if seconds < 0.001 => format!("{:.0} us", seconds * 1e6),
        Some(seconds) if seconds < 1.0 => format!("{} ms", seconds * 1e3),
        Some(seconds) => format!("{seconds} s"),
    }
}

fn format_uptime(seconds: f64) -> String {
    let minutes = seconds / 60.0;
    if minutes < 60.0 {
        format!("{minutes:.0} minutes")
    } else if minutes < 48.0 * 60.0 {
        format!("{:.0} hours", minutes / 60.0)
    } else {
        format!("{:.0} days", minutes / 1440.0)
    }
}

/// Formats a sample or a rate as `skein status` formats a size.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a size is shown in whole bytes, and is not negative"
)]
pub(super) fn format_bytes(count: f64) -> String {
    broker_control::format_bytes(count as u64)
}

/// Plain text output for `--once`.
impl fmt::Display for Screen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.lines {
            writeln!(f, "{line}")?;
        }
        for panel in self.panels.iter().filter(|panel| !panel.rows.is_empty()) {
            writeln!(f)?;
            let head = panel.head.iter().map(|word| (*word).to_owned());
            let widths = panel.widths();
            for row in core::iter::once(head.collect()).chain(panel.rows.iter().cloned()) {
                let cells = row.iter().zip(&widths);
                let cells = cells.map(|(cell, width)| format!("{cell:<width$}"));
                let line = cells.collect::<Vec<_>>().join("  ");
                writeln!(f, "{}", line.trim_end())?;
            }
        }
        Ok(())
    }
}

impl Panel {
    /// How wide each column has to be.
    pub(super) fn widths(&self) -> Vec<usize> {
        let column = |(index, word): (usize, &&str)| {
            let cells = self.rows.iter().filter_map(|row| row.get(index));
            let widest = cells.map(|cell| cell.chars().count()).max();
            widest.unwrap_or_default().max(word.len())
        };
        self.head.iter().enumerate().map(column).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::scrape::Scrape;
    use super::*;

    #[test]
    fn a_screen_renders_as_plain_text() {
        let snapshot = |uptime: u64, received: u64| Snapshot {
            scrape: Scrape::parse(&format!(
                "skein_info{{version=\"0.1.0\",node=\"n\"}} 1\nskein_uptime_seconds {uptime}\nskein_shard_up{{shard=\"0\"}} 1\n\
                 skein_shard_messages_received_total{{shard=\"0\"}} {received}\nmqtt_messages_received_total {received}\n"
            )),
            nodes: Vec::new(),
            may_list: false,
            slow: vec![serde_json::json!({"clientid": "c", "timespan": 700, "topic": "a/b"})],
        };
        let text = Screen::of(&snapshot(60, 0), &snapshot(62, 20), None).to_string();
        assert!(text.starts_with("n 0.1.0, up 1 minutes"), "{text}");
        assert!(text.contains("\n10 messages/s in, 0 out"), "{text}");
        assert!(text.contains("\n0      0        10    0"), "{text}");
        assert!(text.contains("\nc                700 ms  a/b"), "{text}");
        assert!(!text.contains("BUSIEST"), "{text}");
    }

    #[test]
    fn numbers_are_short() {
        assert_eq!(
            [0.00025, 0.0025, 5.0].map(|it| format_latency(Some(it))),
            ["250 us", "2.5 ms", "5 s"]
        );
        assert_eq!(format_latency(Some(f64::INFINITY)), "longer");
        assert_eq!(
            [0.0, 2048.0, 3e9].map(format_bytes),
            ["0 B", "2.0 KiB", "2.7 GiB"]
        );
        assert_eq!(
            [59.0, 7200.0, 864_000.0].map(format_uptime),
            ["1 minutes", "2 hours", "10 days"]
        );
    }
}
