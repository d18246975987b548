//! The result table and its goals.

use std::fmt::Write as _;

use super::forwarding::Forwarding;
use super::{LOADS, Round};
use crate::machine::Machine;
use crate::statistics::median_of;

/// Maximum ratio of remote to local cost per message.
const FORWARDING_MAX: f64 = 1.7;

/// Maximum p99 of subscription propagation, in milliseconds.
const VISIBILITY_MAX_MS: f64 = 10.0;

/// Maximum time for a new node to learn a million filters, in seconds.
const JOINING_MAX_S: f64 = 5.0;

/// A row for each figure, with medians over its rounds; ratios are taken within rounds.
pub(super) fn render(rounds: &[Round]) -> String {
    let of = |figure: &dyn Fn(&Round) -> f64| median_of(rounds, figure);
    let mut text = String::from("| figure | found | at most | |\n| --- | ---: | ---: | --- |\n");
    let mut row = |name: &str, found: f64, most: f64, unit: &str, more: &str| {
        let verdict = if found <= most { "reached" } else { "missed" };
        // Writing to a String cannot fail.
        _ = writeln!(
            text,
            "| {name} | {found:.2} {unit} | {most} {unit} | {verdict}{more} |"
        );
    };
    for (index, load) in LOADS.iter().enumerate() {
        let each = |figure: fn(&Forwarding) -> f64| of(&|round| figure(&round.forwarding[index]));
        let (local, remote) = (each(|it| it.local.cpu_us), each(|it| it.remote.cpu_us));
        let bytes = each(Forwarding::link_bytes);
        row(
            &format!(
                "processor time of a message {}, to another node: both nodes",
                load.name
            ),
            each(Forwarding::ratio),
            FORWARDING_MAX,
            "times",
            &format!(": {remote:.2} us, and {local:.2} us if it stays; {bytes:.0} B between nodes"),
        );
    }
    let p50 = of(&|round| round.visibility.p50_ms);
    row(
        "until all nodes know of a subscription, 1,000 in a second, p99",
        of(&|round| round.visibility.p99_ms),
        VISIBILITY_MAX_MS,
        "ms",
        &format!(": p50 {p50:.2} ms"),
    );
    let filters = rounds.first().map_or(0, |round| round.joining.filters);
    row(
        &format!("until a new node knows {filters} filters"),
        of(&|round| round.joining.seconds),
        JOINING_MAX_S * (f64::from(filters) / 1e6).max(1.0),
        "s",
        "",
    );
    text + "\n" + &Machine::footer()
}

#[cfg(test)]
mod tests {
    use super::super::forwarding::Cost;
    use super::super::joining::Joining;
    use super::super::visibility::Visibility;
    use super::*;

    fn round(remote_us: f64, p99_ms: f64) -> Round {
        let cost = |cpu_us, network_bytes| Cost {
            cpu_us,
            network_bytes,
        };
        let (local, remote) = (cost(1.0, 400.0), cost(remote_us, 690.0));
        Round {
            forwarding: [Forwarding { local, remote }; LOADS.len()],
            visibility: Visibility {
                p50_ms: 1.0,
                p99_ms,
            },
            joining: Joining {
                filters: 1_000_000,
                seconds: 2.0,
            },
        }
    }

    #[test]
    fn goals_are_judged_by_medians() {
        let text = render(&[round(1.5, 9.0), round(9.0, 11.0), round(1.6, 12.0)]);
        assert!(
            text.contains("QoS 0, to another node: both nodes | 1.60 times | 1.7 times | reached"),
            "{text}"
        );
        assert!(text.contains("stays; 290 B between nodes"), "{text}");
        assert!(text.contains("p99 | 11.00 ms | 10 ms | missed"), "{text}");
        assert!(
            text.contains("1000000 filters | 2.00 s | 5 s | reached"),
            "{text}"
        );
    }
}
