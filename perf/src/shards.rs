//! `perf shards`: what a message costs with more shards than this machine has cores.
//!
//! Engines are driven in one thread and counted, not timed. So the figures leave out system calls and cache misses, and count the
//! wakes of the worst case: every shard that is sent something sleeps.

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::build::Programs;
use crate::gate::{COUNTED, ENGINE, Operations, count_instructions};
use crate::interrupt::Interrupt;
use crate::watched;

/// The numbers of shards in the table; the ratio is that of the last to the second.
const SHARDS: [u32; 5] = [1, 2, 8, 32, 64];

/// Each is a whole number of rounds of all publishers.
const MESSAGES: Operations = Operations {
    few: 5_120,
    many: 15_360,
    outcomes: 1,
};

/// How long a run without valgrind may take.
const TIME_MAX: Duration = Duration::from_mins(1);

/// Titles and arguments. All loads have 256 publishers, whose packets come 20 at a time.
const LOADS: [(&str, &[&str]); 5] = [
    ("pairs", &["--topics", "pairs"]),
    ("fan-in", &[]),
    ("new topics", &["--topics", "new"]),
    ("new topics, QoS 1", &["--topics", "new", "--qos", "1"]),
    (
        "new topics, QoS 1, each for another subscriber",
        &["--topics", "scattered", "--qos", "1"],
    ),
];

/// The cost per message.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Cost {
    instructions: f64,
    entries: f64,
    wakes: f64,
}

/// Measures, and prints the table.
///
/// # Errors
///
/// If something cannot be built or measured.
pub(crate) fn run() -> Result<ExitCode> {
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([ENGINE], &interrupt)?;
    let mut rows = Vec::new();
    for (title, load) in LOADS {
        eprintln!("{title}");
        let load = [load, &["--batch", "20"]].concat();
        let cost = |shards| measure(programs.path(ENGINE)?, &load, shards, &interrupt);
        rows.push((title, SHARDS.into_iter().map(cost).collect::<Result<_>>()?));
    }
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}

/// Instructions per unbatched QoS 1 message with `shards` shards, relative to two.
///
/// # Errors
///
/// If it cannot be measured.
pub(crate) fn growth(engine: &Path, shards: u32, interrupt: &Interrupt) -> Result<f64> {
    let cost = |shards| {
        measure(
            engine,
            &["--topics", "pairs", "--qos", "1"],
            shards,
            interrupt,
        )
    };
    Ok(cost(shards)?.instructions / cost(2)?.instructions)
}

fn measure(engine: &Path, load: &[&str], shards: u32, interrupt: &Interrupt) -> Result<Cost> {
    let shards = shards.to_string();
    let arguments = [
        load,
        &["--publishers", "256", "--spread", &shards, "--messages"],
    ]
    .concat();
    let counted = count_instructions(engine, &arguments, MESSAGES, Some(COUNTED), interrupt)?;
    let mut command = Command::new(engine);
    command.args(&arguments).arg(MESSAGES.many.to_string());
    let printed = watched::run(&mut command, TIME_MAX, interrupt)?;
    let delivered = value(&printed, "delivered")?;
    Ok(Cost {
        instructions: counted.instructions,
        entries: value(&printed, "entries")? / delivered,
        wakes: value(&printed, "wakes")? / delivered,
    })
}

/// The number in the line of a benchmark's output that begins with `name`.
///
/// # Errors
///
/// If there is none.
pub(crate) fn value(printed: &str, name: &str) -> Result<f64> {
    let mut lines = printed.lines().filter_map(|line| line.split_once(' '));
    let found = lines.find_map(|(word, value)| value.parse().ok().filter(|_| word == name));
    found.with_context(|| format!("the benchmark does not say {name}"))
}

fn table(rows: &[(&str, Vec<Cost>)]) -> String {
    let mut text = "| Instructions; ring entries; wakes |".to_owned();
    // Writing to a String cannot fail.
    for shards in SHARDS {
        _ = write!(text, " {shards} |");
    }
    _ = writeln!(
        text,
        " 64 to 2 |\n| --- |{}",
        " ---: |".repeat(SHARDS.len() + 1)
    );
    for (title, costs) in rows {
        _ = write!(text, "| {title} |");
        for it in costs {
            _ = write!(
                text,
                " {:.0}; {:.2}; {:.2} |",
                it.instructions, it.entries, it.wakes
            );
        }
        if let [_, two, .., last] = costs.as_slice() {
            _ = writeln!(text, " {:.2} |", last.instructions / two.instructions);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_ends_with_the_ratio_of_the_most_shards_to_two() {
        let cost = |instructions| Cost {
            instructions,
            entries: 0.05,
            wakes: 0.025,
        };
        let costs = [100.0, 200.0, 220.0, 240.0, 250.0].map(cost);
        let text = table(&[("pairs", costs.to_vec())]);
        let row = text.lines().nth(2).expect("there is a row");
        assert!(row.starts_with("| pairs | 100; 0.05; 0.03 | 200;"), "{row}");
        assert!(row.ends_with("| 250; 0.05; 0.03 | 1.25 |"), "{row}");
    }
}
