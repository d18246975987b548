//! `perf shards`: the cost per message with more shards than this machine has cores.
//!
//! The engines run in one thread and are counted, not timed, which excludes system calls and cache
//! misses. Wakes are the worst case, in which every receiving shard was asleep.

use std::time::Duration;

use anyhow::Result;
use loadgen_report::document::Table;

use crate::bench::Bench;
use crate::build::ENGINE;
use crate::gate::{COUNTED, Operations, count_instructions};
use crate::metrics::Metrics;

const SHARDS: [u32; 5] = [1, 2, 8, 32, 64];

/// Each is a whole number of rounds of all publishers.
const MESSAGES: Operations = Operations {
    few: 5_120,
    many: 15_360,
    outcomes: 1,
};

/// Titles and arguments. All loads have 256 publishers, whose packets arrive in batches of 20.
const LOADS: [(&str, &str); 5] = [
    ("pairs", "--topics pairs"),
    ("fan-in", ""),
    ("new topics", "--topics new"),
    ("new topics, QoS 1", "--topics new --qos 1"),
    (
        "new topics, QoS 1, each for another subscriber",
        "--topics scattered --qos 1",
    ),
];

/// The cost per message.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Cost {
    instructions: f64,
    entries: f64,
    wakes: f64,
}

pub(crate) fn run() -> Result<()> {
    let (bench, mut rows) = (Bench::new(&[ENGINE])?, Vec::new());
    for (title, load) in LOADS {
        eprintln!("{title}");
        let cost = |shards| measure(&bench, &format!("{load} --batch 20"), shards);
        rows.push((title, SHARDS.into_iter().map(cost).collect::<Result<_>>()?));
    }
    print!("{}", table(&rows));
    Ok(())
}

fn measure(bench: &Bench, load: &str, shards: u32) -> Result<Cost> {
    let (engine, messages) = (bench.programs.path(ENGINE)?, MESSAGES.many.to_string());
    let line = format!("{load} --publishers 256 --spread {shards} --messages");
    let mut words: Vec<_> = line.split_whitespace().collect();
    let counted = count_instructions(engine, &words, MESSAGES, Some(COUNTED), &bench.interrupt)?;
    words.push(&messages);
    let output = Metrics(bench.output(ENGINE, &words, Duration::from_mins(1))?);
    let delivered = output.value("delivered")?;
    Ok(Cost {
        instructions: counted.instructions,
        entries: output.value("entries")? / delivered,
        wakes: output.value("wakes")? / delivered,
    })
}

fn table(rows: &[(&str, Vec<Cost>)]) -> String {
    let mut table = Table::new("Instructions; ring entries; wakes")
        .columns(SHARDS.map(|shards| shards.to_string()))
        .columns(["64 to 2"]);
    let cell = |it: &Cost| format!("{:.0}; {:.2}; {:.2}", it.instructions, it.entries, it.wakes);
    for (title, costs) in rows {
        let ratio = costs[SHARDS.len() - 1].instructions / costs[1].instructions;
        let cells = costs.iter().map(cell).chain([format!("{ratio:.2}")]);
        table.row(*title, cells);
    }
    table.markdown()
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
