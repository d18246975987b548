//! Builds the run description of a report.

use loadgen_engine::describe_machine;
use loadgen_plan::{Load, Plan, Publishing, RunId, Schedule, Subscription, TlsVersion, Transport};
use loadgen_report::units::{Unit, count};
use loadgen_report::{Group, Run};

use crate::command_line::GeneratorOptions;

/// Describes a run that starts now.
pub(crate) fn run(plan: &Plan, id: RunId, of: &GeneratorOptions) -> Run {
    let groups = plan.groups.iter().map(|group| Group {
        name: group.name.clone(),
        clients: group.clients,
        publishes: group.publish.as_ref().map_or_else(String::new, publishes),
        subscribes: subscribes(&group.subscribe),
    });
    let parts = of.part.map_or(1, |(_, count)| u32::from(count));
    Run {
        id: id.to_string(),
        scenario: plan.scenario.clone(),
        name: plan.name.clone(),
        command: command(std::env::args()),
        started_unix_ms: super::unix_ns() / 1_000_000,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        seed: plan.seed,
        threads: of.threads.into(),
        processes: u32::from(of.processes) * parts,
        remote_parts: parts - 1,
        clock_error_ns: 0,
        transport: transport(&plan.target.transport),
        groups: groups.collect(),
        machine: describe_machine(),
    }
}

/// Describes the transport; empty for plain TCP.
fn transport(of: &Transport) -> String {
    let web_socket = of.web_socket.as_ref();
    let web_socket = web_socket.map(|path| format!("WebSocket at {path}"));
    let tls = of.tls.as_ref().map(|tls| {
        let version = match tls.version {
            Some(TlsVersion::V12) => " 1.2",
            Some(TlsVersion::V13) => " 1.3",
            None => "",
        };
        let resumption = if tls.resumption {
            ""
        } else {
            ", no resumption"
        };
        let insecure = if tls.insecure {
            "; INSECURE: certificate not verified"
        } else {
            ""
        };
        let name = if of.quic { "QUIC" } else { "TLS" };
        let streams = match of.quic_streams {
            0 => String::new(),
            count => format!(" with {count} streams for messages"),
        };
        format!("{name}{version}{streams}{resumption}{insecure}")
    });
    let layers = [web_socket, tls].into_iter().flatten();
    layers.collect::<Vec<_>>().join(" over ")
}

/// Describes what a group publishes.
fn publishes(of: &Publishing) -> String {
    let load = match of.load {
        Load::Window(window) => format!("window {}", count(window.into())),
        Load::Unacknowledged(window) => format!("{} unacknowledged", count(window.into())),
        Load::Rate { per_s, schedule } => {
            let from = Unit::PerSecond.format(per_s);
            match schedule {
                Schedule::Constant => from,
                Schedule::Poisson => format!("{from} poisson"),
                Schedule::Ramp { to_per_s, over } => {
                    let to = Unit::PerSecond.format(to_per_s);
                    format!("{from} to {to} in {:.0} s", over.as_secs_f64())
                }
            }
        }
    };
    let burst = match of.burst {
        1 => String::new(),
        burst => format!(" in bursts of {burst}"),
    };
    let expiry = of
        .expiry_s
        .map_or_else(String::new, |seconds| format!(", expiry {seconds} s"));
    let retain = if of.retain { ", retained" } else { "" };
    let (topic, qos) = (of.topic.as_str(), of.qos.bits());
    let payload = match of.payload {
        Some(_) => "JSON".to_owned(),
        None => format!("{} bytes", of.size),
    };
    format!("{topic}, QoS {qos}, {payload}, {load}{burst}{retain}{expiry}")
}

/// Describes a group's subscriptions.
fn subscribes(of: &[Subscription]) -> String {
    let text = |of: &Subscription| format!("{}, QoS {}", of.filter.as_str(), of.qos.bits());
    of.iter().map(text).collect::<Vec<_>>().join("; ")
}

/// The command line without passwords.
fn command(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut hide = false;
    let mut command = Vec::new();
    for (index, argument) in arguments.enumerate() {
        let long = argument.strip_prefix("--password");
        // `-S` takes no value, so it can be combined with `-P`.
        let flags = if argument.starts_with("-S") {
            "-SP"
        } else {
            "-P"
        };
        let short = argument.strip_prefix(flags);
        command.push(if hide {
            hide = false;
            "***".to_owned()
        } else if index == 0 {
            "loadgen".to_owned()
        } else if long == Some("") || short == Some("") {
            hide = true;
            argument
        } else if long.is_some_and(|rest| rest.starts_with('=')) {
            "--password=***".to_owned()
        } else if short.is_some() {
            format!("{flags}***")
        } else {
            argument
        });
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_form_of_the_password_is_reported() {
        let words = "x/loadgen p2p -P a --password b -Pc --password=d -SP e -SPf --port 5";
        let command = command(words.split(' ').map(str::to_owned));
        let expected =
            "loadgen p2p -P *** --password *** -P*** --password=*** -SP *** -SP*** --port 5";
        assert_eq!(command.join(" "), expected);
    }
}
