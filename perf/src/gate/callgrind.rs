//! Instructions and allocations per message or connection of a mix.
//!
//! Only the broker's code is counted, and only after the warm-up. The program checks its own deliveries, so that skipped work
//! cannot pass as an improvement.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;

use crate::bench::temp_dir;
use crate::build;
use crate::command;
use crate::interrupt::Interrupt;

/// How long one run may take.
const TIME_MAX: Duration = Duration::from_mins(10);

/// The C library's allocation functions, which Rust uses unless a program has its own allocator.
const ALLOCATING: [&str; 6] = [
    "aligned_alloc",
    "calloc",
    "malloc",
    "memalign",
    "posix_memalign",
    "realloc",
];

/// The function of `shard/testkit` that is counted, with all that it calls.
const COUNTED: &str = "*call_engine*";

/// The function that the program calls at the end of its warm-up.
const START: &str = "*start_counting*";

/// The cost per message or connection.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Costs {
    pub(crate) instructions: f64,
    pub(crate) allocations: f64,
}

/// Runs `program` on the production workload.
///
/// # Errors
///
/// If valgrind is missing, the program fails, or nothing is counted.
pub(crate) fn measure(program: &Path, arguments: &[&str], interrupt: &Interrupt) -> Result<Costs> {
    let folder = temp_dir()?;
    let path = folder.path().join("callgrind.out");
    let mut command = Command::new("valgrind");
    command
        .args(["--tool=callgrind", "--quiet", "--compress-strings=no"])
        .args(["--compress-pos=no", "--dump-instr=yes", "--dump-line=no"])
        .arg(format!("--callgrind-out-file={}", path.display()))
        .arg(format!("--toggle-collect={COUNTED}"))
        .arg(format!("--dump-before={START}"))
        .args([program, Path::new("perf/production")])
        .args(arguments)
        .current_dir(build::root())
        // The environment's size shifts the stack alignment, which changes the cost of copies.
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let output = command::run(&mut command, TIME_MAX, interrupt)
        .context("count with valgrind (Debian package valgrind)")?;
    // The counts of the warm-up go to a profile of their own.
    let has_started = path.with_added_extension("1").exists();
    ensure!(has_started, "callgrind saw no call of {START}");
    let profile = fs::read_to_string(&path).context("read the callgrind profile")?;
    costs(&profile, &output)
}

/// Divides a profile's counts by the number that the program printed.
fn costs(profile: &str, output: &str) -> Result<Costs> {
    let operations = output.trim().parse().ok().filter(|count| *count > 0);
    let operations = float(operations.with_context(|| format!("the mix printed {output:?}"))?);
    let instructions = instructions(profile).context("callgrind has no total")?;
    ensure!(instructions > 0, "callgrind saw no call of {COUNTED}");
    let allocations = allocations(profile).context("callgrind has a cost without a number")?;
    Ok(Costs {
        instructions: float(instructions) / operations,
        allocations: float(allocations) / operations,
    })
}

/// The total of a profile that counts instructions only.
fn instructions(profile: &str) -> Option<u64> {
    let mut lines = profile.lines();
    let total = lines.find_map(|line| line.strip_prefix("totals: "))?;
    total.trim().parse().ok()
}

/// Calls of allocating functions, as the executions of their first instructions. Callgrind's own call counts include calls
/// from code that is not counted. `None` if the profile does not have plain names and addresses.
fn allocations(profile: &str) -> Option<u64> {
    let mut executions: BTreeMap<&str, BTreeMap<u64, u64>> = BTreeMap::new();
    let (mut lines, mut function) = (profile.lines(), "");
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("fn=") {
            // Recursive calls have an apostrophe and a depth appended.
            function = name.split('\'').next().unwrap_or_default();
        } else if line.starts_with("calls=") {
            // The next line has the cost of the callee.
            lines.next();
        } else if let Some(cost) = line.strip_prefix("0x")
            && ALLOCATING.contains(&function)
        {
            let (address, count) = cost.split_once(' ')?;
            let address = u64::from_str_radix(address, 16).ok()?;
            let by_address = executions.entry(function).or_default();
            *by_address.entry(address).or_default() += count.parse::<u64>().ok()?;
        }
    }
    let first_instructions = executions.values().filter_map(|it| it.values().next());
    Some(first_instructions.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILE: &str = "\
events: Ir

ob=/lib/libc.so.6
fl=???
fn=realloc
0x9a0 2
0x9a2 2
cfn=_int_malloc
calls=9 0x700
0x9a0 900

fn=malloc
0x812 40
0x800 3

fn=malloc'2
0x800 1

fn=publish
0x100 400
cfn=malloc
calls=70 0x800
0x104 1200

totals: 2338051
";

    #[test]
    fn totals_and_allocations_are_parsed() {
        assert_eq!(instructions(PROFILE), Some(2_338_051));
        assert_eq!(allocations(PROFILE), Some(6));
        let text = PROFILE.replace("0x800 3", "0x800 x");
        assert_eq!(allocations(&text), None);
        assert_eq!(instructions("events: Ir\n"), None);
    }

    #[test]
    fn counts_are_divided_by_the_number_that_the_program_prints() {
        let costs = costs(PROFILE, "2\n").unwrap();
        assert_eq!((costs.instructions, costs.allocations), (1_169_025.5, 3.0));
    }

    #[test]
    fn a_run_without_operations_or_instructions_is_an_error() {
        assert!(costs(PROFILE, "0\n").is_err());
        assert!(costs(PROFILE, "").is_err());
        assert!(costs(&PROFILE.replace("2338051", "0"), "2\n").is_err());
    }
}
