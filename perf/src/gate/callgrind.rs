//! Instructions and allocations per operation of a benchmark program.
//!
//! The difference between a short and a long callgrind run excludes startup and shutdown. The
//! program prints its outcome count, so that skipped work cannot pass as an improvement.
//!
//! An *outcome* is the unit that costs are divided by, such as one delivery of a fan-out.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;

use crate::bench::temp_dir;
use crate::command;
use crate::interrupt::Interrupt;

/// How long one run may take.
const TIME_MAX: Duration = Duration::from_mins(1);

/// The C library's allocation functions, which Rust uses unless a program has its own allocator.
const ALLOCATING: [&str; 6] = [
    "aligned_alloc",
    "calloc",
    "malloc",
    "memalign",
    "posix_memalign",
    "realloc",
];

/// The totals of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Counts {
    instructions: u64,
    allocations: u64,
    /// As the program prints it.
    outcomes: u64,
}

/// The cost per outcome.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Costs {
    pub(crate) instructions: f64,
    pub(crate) allocations: f64,
}

/// The operation counts of both runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operations {
    pub(crate) few: u64,
    pub(crate) many: u64,
    /// Outcomes of one operation, at least 1.
    pub(crate) outcomes: u64,
}

/// The pattern of marked functions, which are counted with their callees.
pub(crate) const COUNTED: &str = "*::counted_*";

/// Runs `program` twice; its last argument is the number of operations.
///
/// # Errors
///
/// If valgrind is missing, or the program fails or reports the wrong outcome count.
pub(crate) fn measure(
    program: &Path,
    arguments: &[&str],
    operations: Operations,
    function_pattern: Option<&str>,
    interrupt: &Interrupt,
) -> Result<Costs> {
    let [few, many] = [operations.few, operations.many].map(|count| {
        let mut arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        arguments.push(count.to_string());
        run(program, &arguments, function_pattern, interrupt)
    });
    costs(few?, many?, operations)
}

fn run(
    program: &Path,
    arguments: &[String],
    function_pattern: Option<&str>,
    interrupt: &Interrupt,
) -> Result<Counts> {
    let folder = temp_dir()?;
    let path = folder.path().join("callgrind.out");
    let mut command = Command::new("valgrind");
    command
        .args(["--tool=callgrind", "--quiet", "--compress-strings=no"])
        .arg(format!("--callgrind-out-file={}", path.display()))
        .args(function_pattern.map(|functions| format!("--toggle-collect={functions}")))
        .arg(program)
        .args(arguments)
        // The environment's size shifts the stack alignment, which changes the cost of copies.
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let output = command::run(&mut command, TIME_MAX, interrupt)
        .context("count with valgrind (Debian package valgrind)")?;
    let profile = fs::read_to_string(&path).context("read the callgrind profile")?;
    let outcomes = output.split_whitespace().next();
    Ok(Counts {
        instructions: instructions(&profile).context("callgrind has no total")?,
        allocations: allocations(&profile).context("callgrind has a call without a number")?,
        outcomes: outcomes
            .and_then(|word| word.parse().ok())
            .with_context(|| format!("{} printed no outcome count", program.display()))?,
    })
}

fn costs(few: Counts, many: Counts, operations: Operations) -> Result<Costs> {
    let expected = (operations.many - operations.few) * operations.outcomes;
    let done = many.outcomes.saturating_sub(few.outcomes);
    // Pipelined operations may still be in flight at exit.
    ensure!(
        done.abs_diff(expected) <= expected / 10,
        "{done} operations completed, expected {expected}"
    );
    let per_item = |few: u64, many: u64| float(many.saturating_sub(few)) / float(done);
    let instructions = per_item(few.instructions, many.instructions);
    ensure!(
        instructions > 0.0,
        "callgrind saw no difference between few and many operations"
    );
    Ok(Costs {
        instructions,
        allocations: per_item(few.allocations, many.allocations),
    })
}

/// The total of a profile that counts instructions only.
fn instructions(profile: &str) -> Option<u64> {
    let mut lines = profile.lines();
    let total = lines.find_map(|line| line.strip_prefix("totals: "))?;
    total.trim().parse().ok()
}

/// Calls of allocating functions in a profile without compressed names; `None` if it has another form.
fn allocations(profile: &str) -> Option<u64> {
    let (mut sum, mut allocates) = (0, false);
    for line in profile.lines() {
        if let Some(callee) = line.strip_prefix("cfn=") {
            // Recursive calls have an apostrophe and a depth appended.
            let name = callee.split('\'').next().unwrap_or_default();
            allocates = ALLOCATING.contains(&name);
        } else if allocates && let Some(calls) = line.strip_prefix("calls=") {
            sum += calls.split(' ').next()?.parse::<u64>().ok()?;
        }
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILE: &str = "\
events: Ir

ob=/lib/libc.so.6
fl=???
fn=realloc
0 20
cfn=_int_malloc
calls=9 0
0 900

fn=publish
16 400
cfi=/rustc/alloc.rs
cob=/lib/libc.so.6
cfn=malloc
calls=3 50
16 1200
cfn=malloc'2
calls=1 50
16 10
cfn=free
calls=4 80
16 100
cfn=realloc
+3 calls=7
calls=2 81
16 100

totals: 2338051
";

    fn counts(instructions: u64, allocations: u64, outcomes: u64) -> Counts {
        Counts {
            instructions,
            allocations,
            outcomes,
        }
    }

    const OPERATIONS: Operations = Operations {
        few: 100,
        many: 300,
        outcomes: 5,
    };

    #[test]
    fn totals_and_allocations_are_parsed() {
        assert_eq!(instructions(PROFILE), Some(2_338_051));
        assert_eq!(allocations(PROFILE), Some(6));
        let text = PROFILE.replace("calls=3", "calls=+3x");
        assert_eq!(allocations(&text), None);
        assert_eq!(instructions("events: Ir\n"), None);
    }

    #[test]
    fn costs_are_the_difference_between_two_runs() {
        let costs = costs(
            counts(5_000, 70, 600),
            counts(105_000, 2_070, 1_600),
            OPERATIONS,
        );
        let costs = costs.unwrap();
        assert_eq!((costs.instructions, costs.allocations), (100.0, 2.0));
    }

    #[test]
    fn skipped_operations_are_an_error() {
        let error = costs(counts(5_000, 0, 600), counts(6_000, 0, 601), OPERATIONS);
        let text = error.unwrap_err().to_string();
        assert_eq!(text, "1 operations completed, expected 1000");
    }
}
