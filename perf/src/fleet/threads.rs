//! The CPU time of each thread of some brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use loadgen_report::units::float;
use procfs_core::FromRead;
use procfs_core::process::{Schedstat, Status};

use crate::statistics::median;

/// The pool of Skein's shards.
pub(crate) const SHARDS: &str = "shard";

/// Microseconds of CPU time, by thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct Threads(BTreeMap<PathBuf, Thread>);

#[derive(Clone, Debug)]
struct Thread {
    pid: u32,
    /// Its name without a leading or trailing number.
    pool: String,
    time: f64,
}

/// The CPU time of the threads that share a name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pool {
    pub(crate) total: f64,
    pub(crate) busiest: f64,
    pub(crate) median: f64,
}

/// Context switches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Switches {
    /// The voluntary ones, of all threads and of Skein's shards.
    pub(crate) wake_ups: f64,
    pub(crate) shard_wake_ups: f64,
    /// The involuntary ones.
    pub(crate) preemptions: f64,
}

impl Threads {
    /// The time since each thread of these processes started.
    pub(crate) fn read(pids: &[u32]) -> Self {
        let mut threads = Self::default();
        for &pid in pids {
            for task in tasks(pid) {
                if let Some((name, time)) = read_task(&task) {
                    threads.add(pid, task, &name, time);
                }
            }
        }
        threads
    }

    /// Subtracts each thread's time in `other`, down to zero.
    pub(crate) fn minus(mut self, other: &Self) -> Self {
        for (path, thread) in &mut self.0 {
            thread.time = (thread.time - other.0.get(path).map_or(0.0, |it| it.time)).max(0.0);
        }
        self
    }

    /// Divides all times by `count`.
    pub(crate) fn per(mut self, count: f64) -> Self {
        for thread in self.0.values_mut() {
            thread.time /= count;
        }
        self
    }

    pub(crate) fn total(&self) -> f64 {
        self.0.values().map(|it| it.time).sum()
    }

    pub(crate) fn pools(&self) -> BTreeSet<&str> {
        self.0.values().map(|it| it.pool.as_str()).collect()
    }

    pub(crate) fn pool(&self, name: &str) -> Pool {
        self.select(|it| it.pool == name)
    }

    /// The thread IDs of a pool other than the shards.
    pub(crate) fn ids(&self, name: &str) -> Vec<&OsStr> {
        let members = self.0.iter().filter(|it| it.1.pool == name);
        members.filter_map(|it| it.0.file_name()).collect()
    }

    /// The highest ratio of any thread to the median shard of its process; NaN without shards.
    pub(crate) fn imbalance(&self) -> f64 {
        let median = |pid| self.select(|it| it.pid == pid && it.pool == SHARDS).median;
        let ratios = self.0.values().map(|it| it.time / median(it.pid));
        ratios.fold(f64::NAN, f64::max)
    }

    fn add(&mut self, pid: u32, task: PathBuf, name: &str, time: f64) {
        let pool = name.trim_matches(|it: char| !it.is_alphabetic()).to_owned();
        // A shard's executor has an idle thread of the same name, which must not lower the median.
        let key = if pool == SHARDS {
            format!("{pid}/{name}").into()
        } else {
            task
        };
        let thread = Thread {
            pid,
            pool,
            time: 0.0,
        };
        self.0.entry(key).or_insert(thread).time += time;
    }

    fn select(&self, is_member: impl Fn(&&Thread) -> bool) -> Pool {
        let times: Vec<_> = self
            .0
            .values()
            .filter(is_member)
            .map(|it| it.time)
            .collect();
        Pool {
            total: times.iter().sum(),
            busiest: times.iter().copied().fold(0.0, f64::max),
            median: median(&times).unwrap_or(f64::NAN),
        }
    }

    /// Threads from their process, name and time.
    #[cfg(test)]
    pub(crate) fn of(threads: &[(u32, &str, f64)]) -> Self {
        let mut all = Self::default();
        for (task, &(pid, name, time)) in threads.iter().enumerate() {
            all.add(pid, task.to_string().into(), name, time);
        }
        all
    }
}

impl Switches {
    /// The counts of the live threads of these processes.
    pub(super) fn read(pids: &[u32]) -> Self {
        let (mut all, threads) = (Self::default(), pids.iter().copied().flat_map(tasks));
        for status in threads.filter_map(|it| Status::from_file(it.join("status")).ok()) {
            let wake_ups = status.voluntary_ctxt_switches.map_or(0.0, float);
            all.wake_ups += wake_ups;
            if status.name.starts_with(SHARDS) {
                all.shard_wake_ups += wake_ups;
            }
            all.preemptions += status.nonvoluntary_ctxt_switches.map_or(0.0, float);
        }
        all
    }

    /// The counts since `earlier`, divided by `count`.
    pub(super) fn since(self, earlier: Self, count: f64) -> Self {
        Self {
            wake_ups: (self.wake_ups - earlier.wake_ups) / count,
            shard_wake_ups: (self.shard_wake_ups - earlier.shard_wake_ups) / count,
            preemptions: (self.preemptions - earlier.preemptions) / count,
        }
    }
}

fn tasks(pid: u32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter();
    entries.flatten().flatten().map(|it| it.path())
}

/// A thread's name and time; `None` if it has exited.
fn read_task(path: &Path) -> Option<(String, f64)> {
    let time = Schedstat::from_file(path.join("schedstat")).ok()?;
    let name = fs::read_to_string(path.join("comm")).ok()?;
    Some((name, float(time.sum_exec_runtime) / 1e3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_started_later_counts_in_full() {
        let before = Threads::of(&[(1, "shard-0\n", 10.0)]);
        let after = Threads::of(&[(1, "shard-0\n", 30.0), (1, "shard-12\n", 8.0)]);
        let shards = after.minus(&before).per(2.0).pool(SHARDS);
        assert_eq!((shards.total, shards.busiest), (14.0, 10.0));
    }

    #[test]
    fn the_imbalance_compares_any_thread_with_the_shards_of_its_own_node() {
        let threads = Threads::of(&[
            (1, "shard-0", 50.0),
            (2, "shard-0", 2.0),
            (2, "shard-0", 0.0),
            (2, "store", 6.0),
        ]);
        assert!((threads.imbalance() - 3.0).abs() < 1e-9);
        assert!(Threads::of(&[(1, "mosquitto", 1.0)]).imbalance().is_nan());
    }
}
