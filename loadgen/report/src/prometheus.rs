//! Live metrics in the Prometheus text format 0.0.4.

use std::fmt::Write as _;

use crate::histogram::Histogram;
use crate::run::Run;
use crate::tally::Tally;
use crate::units;

/// The current state of a run, for one scrape.
#[derive(Clone, Copy, Debug)]
pub struct Live<'a> {
    /// The run.
    pub run: &'a Run,
    /// Name of the current stage.
    pub stage: &'a str,
    /// Clients connected now.
    pub connected: u64,
    /// Totals since the start of the run.
    pub total: &'a Tally,
    /// CPU seconds of the generator since the run began.
    pub generator_cpu_s: f64,
    /// CPU seconds of the broker since the run began; `None` if it is not monitored.
    pub broker_cpu_s: Option<f64>,
    /// The broker's resident memory; `None` if it is not monitored.
    pub broker_resident_bytes: Option<u64>,
}

/// Renders the body of a scrape response.
#[must_use]
pub fn prometheus(live: &Live<'_>) -> String {
    let (mut text, run) = (String::new(), live.run);
    let labels: [&str; 4] = [&run.scenario, &run.id, live.stage, &run.version];
    let [scenario, id, stage, version] = labels.map(escape);
    let name = declare(&mut text, "run_info", "gauge", "Run and stage; always 1.");
    _ = writeln!(
        text,
        "{name}{{scenario=\"{scenario}\",run=\"{id}\",stage=\"{stage}\",version=\"{version}\"}} 1"
    );
    let name = declare(&mut text, "connections", "gauge", "Connected clients.");
    _ = writeln!(text, "{name} {}", live.connected);
    push_counters(&mut text, live.total);
    push_histograms(&mut text, live.total);
    let generator_cpu_s = Some(live.generator_cpu_s);
    for (process, cpu_s) in [
        ("generator", generator_cpu_s),
        ("broker", live.broker_cpu_s),
    ] {
        let Some(cpu_s) = cpu_s else { continue };
        let name = format!("{process}_cpu_seconds_total");
        let name = declare(&mut text, &name, "counter", "User and system CPU time.");
        _ = writeln!(text, "{name} {cpu_s}");
    }
    if let Some(bytes) = live.broker_resident_bytes {
        let help = "Resident memory of the broker.";
        let name = declare(&mut text, "broker_resident_memory_bytes", "gauge", help);
        _ = writeln!(text, "{name} {bytes}");
    }
    text
}

fn push_counters(text: &mut String, total: &Tally) {
    let mut push = |name: &str, help: &str, value: u64| {
        let name = declare(text, &format!("{name}_total"), "counter", help);
        _ = writeln!(text, "{name} {value}");
    };
    let it = &total.connections;
    push("connections_attempted", "Connect attempts.", it.attempted);
    push("connections_accepted", "Accepted connects.", it.connected);
    push("connections_refused", "Refused connects.", it.refused);
    push("connections_failed", "Failed connects.", it.failed);
    push("connections_lost", "Unplanned disconnects.", it.lost);
    push("connections_closed", "Planned disconnects.", it.closed);
    push("tls_full_handshakes", "Full TLS handshakes.", it.tls_full);
    push("tls_resumed_handshakes", "TLS resumptions.", it.tls_resumed);
    let it = &total.messages;
    push("messages_scheduled", "Messages scheduled.", it.scheduled);
    push("messages_sent", "Messages sent.", it.sent);
    push(
        "messages_acknowledged",
        "Completed QoS 1 and 2 publishes.",
        it.acknowledged,
    );
    push("messages_refused", "Messages refused.", it.refused);
    push("messages_delivered", "Deliveries received.", it.delivered);
    push("sent_bytes", "PUBLISH bytes sent.", it.sent_bytes);
    push(
        "delivered_bytes",
        "PUBLISH bytes received.",
        it.delivered_bytes,
    );
}

fn push_histograms(text: &mut String, total: &Tally) {
    let help = "Time until a message is delivered or acknowledged.";
    let name = declare(text, "message_latency_seconds", "histogram", help);
    for (labels, histogram) in [
        ("from=\"intended\",to=\"delivered\"", &total.intended),
        ("from=\"sent\",to=\"delivered\"", &total.sent),
        ("from=\"sent\",to=\"acknowledged\"", &total.acknowledged),
    ] {
        push_histogram(text, &name, labels, histogram);
    }
    let mut push = |name: &str, help: &str, histogram: &Histogram| {
        let name = declare(text, &format!("{name}_seconds"), "histogram", help);
        push_histogram(text, &name, "", histogram);
    };
    push("connect_latency", "Time until CONNACK.", &total.connect);
    let help = "Duration of the TLS, WebSocket or QUIC handshake.";
    push("handshake_latency", help, &total.handshake);
    let help = "Time from an address change to the broker's first packet at the new address.";
    push("recovery_latency", help, &total.recovery);
    push("generator_lag", "Send delay in the generator.", &total.lag);
    push("generator_turn", "Event loop iteration time.", &total.turn);
}

/// Appends a metric's `HELP` and `TYPE` lines, and returns its full name.
fn declare(text: &mut String, name: &str, kind: &str, help: &str) -> String {
    let name = format!("loadgen_{name}");
    _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    name
}

/// Appends a histogram. Values are bucketed at their recorded precision of three digits.
fn push_histogram(text: &mut String, name: &str, labels: &str, histogram: &Histogram) {
    let comma = if labels.is_empty() { "" } else { "," };
    let mut steps = histogram.iter_recorded().peekable();
    let (mut below, mut sum_ns) = (0, 0.0);
    let begin = |value| histogram.lowest_equivalent(value);
    let mut take_up_to = |bound: u64, below: &mut u64| {
        while let Some(step) = steps.next_if(|step| begin(step.value_iterated_to()) <= bound) {
            *below += step.count_at_value();
            let middle = histogram.median_equivalent(step.value_iterated_to());
            sum_ns += units::float(step.count_at_value()) * units::float(middle);
        }
    };
    // A 1-2-5 series from 10 µs to 10 s.
    let bounds = (4..10).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u64.pow(power)));
    for bound in bounds.chain([10_000_000_000]) {
        take_up_to(bound, &mut below);
        let le = units::float(bound) / 1e9;
        let _ = writeln!(text, "{name}_bucket{{{labels}{comma}le=\"{le}\"}} {below}");
    }
    take_up_to(u64::MAX, &mut below);
    let _ = writeln!(text, "{name}_bucket{{{labels}{comma}le=\"+Inf\"}} {below}");
    let braces = if labels.is_empty() {
        String::new()
    } else {
        format!("{{{labels}}}")
    };
    let _ = writeln!(text, "{name}_sum{braces} {}", sum_ns / 1e9);
    let _ = writeln!(text, "{name}_count{braces} {below}");
}

fn escape(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}

#[cfg(test)]
mod tests;
