//! The result table and its goals.

use std::fmt::Write as _;

use loadgen_report::units::Unit;

use super::Pair;
use crate::machine::Machine;
use crate::statistics::median_of;

/// Minimum fraction of the disk's throughput.
const SHARE_MIN: f64 = 0.6;

/// Maximum ratio of PUBACK p99 to sync p99.
const DELAY_MAX: f64 = 2.5;

/// A row for each window, with medians over its rounds; ratios are taken within rounds.
pub(super) fn render(rows: &[(u32, Vec<Pair>)]) -> String {
    let mut text = String::from(
        "| unacknowledged | in a group | stored, messages/s | bound | stored/bound | PUBACK p50 / p99 \
         | sync p50 / p99 | p99/p99 |\n| ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n",
    );
    let (mut slow, mut late) = (Vec::new(), Vec::new());
    for (window, pairs) in rows {
        let of = |figure: fn(&Pair) -> f64| median_of(pairs, figure);
        let count = |figure| Unit::Count.format(of(figure));
        let time = |figure| Unit::Nanoseconds.format(of(figure));
        let (share, delay) = (of(Pair::share), of(Pair::delay));
        // Writing to a String cannot fail.
        _ = writeln!(
            text,
            "| {window} | {} | {} | {} | {:.0} % | {} / {} | {} / {} | {delay:.1} |",
            count(|pair| pair.stored.group),
            count(|pair| pair.stored.per_s),
            count(|pair| pair.bound.per_s),
            share * 100.0,
            time(|pair| pair.stored.p50_ns),
            time(|pair| pair.stored.p99_ns),
            time(|pair| pair.bound.p50_ns),
            time(|pair| pair.bound.p99_ns),
        );
        slow.extend((share < SHARE_MIN).then_some(*window));
        late.extend((delay > DELAY_MAX).then_some(*window));
    }
    let goals = [
        (
            format!("at least {:.0} % of the bound", SHARE_MIN * 100.0),
            slow,
        ),
        (
            format!("PUBACK p99 at most {DELAY_MAX} times that of a sync"),
            late,
        ),
    ];
    text.push('\n');
    for (goal, missed) in goals {
        let missed = missed.iter().map(u32::to_string).collect::<Vec<_>>();
        let found = if missed.is_empty() {
            "reached".to_owned()
        } else {
            format!("missed with {} unacknowledged", missed.join(", "))
        };
        _ = writeln!(text, "{goal}: {found}");
    }
    text + &Machine::footer()
}

#[cfg(test)]
mod tests {
    use super::super::bound::Bound;
    use super::super::stored::Stored;
    use super::*;

    fn pair(per_s: f64, p99_ns: f64) -> Pair {
        let stored = Stored {
            per_s,
            p50_ns: 1e6,
            p99_ns,
            group: 8.0,
            bytes: 300.0,
        };
        let bound = Bound {
            per_s: 1000.0,
            p50_ns: 1e6,
            p99_ns: 1e6,
        };
        Pair { stored, bound }
    }

    #[test]
    fn goals_are_judged_by_the_median_of_each_window() {
        let rows = [
            (
                1,
                vec![pair(600.0, 2e6), pair(100.0, 9e6), pair(700.0, 1e6)],
            ),
            (16, vec![pair(590.0, 2.6e6)]),
        ];
        let text = render(&rows);
        assert!(text.contains("| 1 | 8 | 600 | 1,000 | 60 % |"), "{text}");
        assert!(
            text.contains("of the bound: missed with 16 unack"),
            "{text}"
        );
        assert!(text.contains("a sync: missed with 16 unack"), "{text}");
        assert!(render(&rows[..1]).contains("of the bound: reached"));
    }
}
