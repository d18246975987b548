//! Monitors the resource usage of other processes through `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

use procfs_core::FromRead;
use procfs_core::process::{MemoryMaps, Schedstat, Stat, Status};

use crate::clock;

/// Resource usage since monitoring started, and current resident memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) cpu_ns: u64,
    pub(crate) voluntary_switches: u64,
    pub(crate) involuntary_switches: u64,
    pub(crate) resident_bytes: u64,
}

/// Monitors a set of processes, including all their threads.
#[derive(Debug, Default)]
pub(crate) struct ProcessMonitor {
    processes: Vec<Process>,
}

#[derive(Debug)]
struct Process {
    pid: u32,
    folder: PathBuf,
    /// Start time in clock ticks, used to detect pid reuse.
    started: u64,
    has_ended: bool,
    /// CPU time at the first reading; `cpu_ns` is the time since. Both include exited threads.
    first_cpu_ns: u64,
    cpu_ns: u64,
    /// The last reading of each thread, kept after it exits.
    threads: BTreeMap<u32, Counters>,
    switches: Switches,
}

/// The counters of one thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counters {
    /// Used to detect thread id reuse, since a new thread starts at zero.
    cpu_ns: u64,
    switches: Switches,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Switches {
    voluntary: u64,
    involuntary: u64,
}

/// How exactly resident memory is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Memory {
    /// From `smaps_rollup`, whose page table walk briefly stalls the process.
    Exact,
    /// The kernel's counter, which may be some pages off per processor.
    Quick,
}

impl ProcessMonitor {
    /// Starts monitoring `pids`.
    ///
    /// # Errors
    ///
    /// The pid that cannot be read, with the cause.
    pub(crate) fn new(pids: &[u32]) -> core::result::Result<Self, (u32, Error)> {
        let mut monitor = Self::default();
        for &pid in pids {
            let folder = PathBuf::from(format!("/proc/{pid}"));
            let started = start_time(&folder).map_err(|error| (pid, error))?;
            let mut process = Process {
                pid,
                folder,
                started,
                has_ended: false,
                first_cpu_ns: clock::process_cpu_ns(pid).unwrap_or(0),
                cpu_ns: 0,
                threads: BTreeMap::new(),
                switches: Switches::default(),
            };
            process.read_threads().map_err(|error| (pid, error))?;
            process.switches = Switches::default();
            monitor.processes.push(process);
        }
        Ok(monitor)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(|process| process.pid).collect()
    }

    /// The pids of processes that have exited.
    pub(crate) fn ended(&self) -> impl Iterator<Item = u32> + '_ {
        let ended = self.processes.iter().filter(|process| process.has_ended);
        ended.map(|process| process.pid)
    }

    /// Reads the total usage. An exited process contributes its last counters and no memory.
    pub(crate) fn read(&mut self, memory: Memory) -> Usage {
        let mut usage = Usage::default();
        for process in &mut self.processes {
            process.has_ended |= start_time(&process.folder).ok() != Some(process.started);
            if !process.has_ended {
                // If the process exits now, its previous reading is kept.
                _ = process.read_threads();
                if let Some(cpu_ns) = clock::process_cpu_ns(process.pid) {
                    process.cpu_ns = cpu_ns.saturating_sub(process.first_cpu_ns);
                }
            }
            usage.cpu_ns += process.cpu_ns;
            usage.voluntary_switches += process.switches.voluntary;
            usage.involuntary_switches += process.switches.involuntary;
            if !process.has_ended {
                usage.resident_bytes += process.resident_bytes(memory).unwrap_or(0);
            }
        }
        usage
    }
}

impl Process {
    fn read_threads(&mut self) -> Result<()> {
        for entry in fs::read_dir(self.folder.join("task"))? {
            let entry = entry?;
            let Some(id) = entry
                .file_name()
                .to_str()
                .and_then(|name| name.parse().ok())
            else {
                continue;
            };
            // A thread may end between the listing and the reading.
            let Some(now) = Counters::read(&entry.path()) else {
                continue;
            };
            let last = self.threads.insert(id, now).unwrap_or_default();
            self.switches.add_change(last, now);
        }
        Ok(())
    }

    fn resident_bytes(&self, memory: Memory) -> Option<u64> {
        let exact = || {
            let rollup = MemoryMaps::from_file(self.folder.join("smaps_rollup")).ok()?;
            rollup.0.first()?.extension.map.get("Rss").copied()
        };
        let quick = || Some(Status::from_file(self.folder.join("status")).ok()?.vmrss? * 1024);
        match memory {
            Memory::Exact => exact().or_else(quick),
            Memory::Quick => quick(),
        }
    }
}

impl Counters {
    /// Reads the counters of the thread with this `/proc` directory.
    fn read(folder: &Path) -> Option<Self> {
        let time = Schedstat::from_file(folder.join("schedstat")).ok()?;
        let status = Status::from_file(folder.join("status")).ok()?;
        Some(Self {
            cpu_ns: time.sum_exec_runtime,
            switches: Switches {
                voluntary: status.voluntary_ctxt_switches?,
                involuntary: status.nonvoluntary_ctxt_switches?,
            },
        })
    }
}

impl Switches {
    /// Adds the context switches between two readings. A lower CPU time means that the thread id
    /// was reused.
    fn add_change(&mut self, last: Counters, now: Counters) {
        let last = if now.cpu_ns < last.cpu_ns {
            Self::default()
        } else {
            last.switches
        };
        self.voluntary += now.switches.voluntary.saturating_sub(last.voluntary);
        self.involuntary += now.switches.involuntary.saturating_sub(last.involuntary);
    }
}

/// The start time, in clock ticks, of the process with this `/proc` directory; an error if it has exited.
fn start_time(folder: &Path) -> Result<u64> {
    let stat = Stat::from_read(fs::File::open(folder.join("stat"))?).map_err(Error::other)?;
    match stat.state {
        'X' | 'Z' => Err(Error::new(ErrorKind::NotFound, "the process has ended")),
        _ => Ok(stat.starttime),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_includes_exited_threads() {
        if scripts_testkit::ran_in_own_process() {
            return;
        }
        let mut monitor = ProcessMonitor::new(&[std::process::id()]).unwrap();
        let before = monitor.read(Memory::Exact);
        let burn = || {
            let start = clock::thread_cpu_ns();
            while clock::thread_cpu_ns() - start < 30_000_000 {}
        };
        // This thread starts and exits between two readings.
        std::thread::spawn(burn).join().unwrap();
        burn();
        let after = monitor.read(Memory::Quick);
        assert!(after.cpu_ns - before.cpu_ns >= 60_000_000);
        assert!(before.resident_bytes > 100_000 && after.resident_bytes > 100_000);
    }

    #[test]
    fn a_process_that_is_not_there_is_an_error() {
        // Above the maximum process id.
        let error = ProcessMonitor::new(&[u32::MAX]).unwrap_err();
        assert_eq!(error.0, u32::MAX);
    }

    #[test]
    fn an_exited_process_keeps_its_last_reading() {
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .spawn()
            .unwrap();
        let own = std::process::id();
        let mut monitor = ProcessMonitor::new(&[own, child.id()]).unwrap();
        let before = monitor.read(Memory::Quick);
        assert_eq!(monitor.ended().count(), 0);
        child.kill().unwrap();
        // The exit must be detected both for a zombie and after reaping.
        while monitor.ended().next().is_none() {
            monitor.read(Memory::Quick);
        }
        assert!(ProcessMonitor::new(&[child.id()]).is_err());
        child.wait().unwrap();
        let after = monitor.read(Memory::Quick);
        assert_eq!(monitor.ended().collect::<Vec<_>>(), [child.id()]);
        assert!(after.cpu_ns >= before.cpu_ns && after.resident_bytes > 100_000);
    }

    #[test]
    fn a_reused_thread_id_counts_from_zero() {
        let counters = |count| Counters {
            cpu_ns: count,
            switches: Switches {
                voluntary: count,
                ..Switches::default()
            },
        };
        let mut switches = Switches::default();
        switches.add_change(counters(0), counters(100));
        switches.add_change(counters(100), counters(130));
        switches.add_change(counters(130), counters(7));
        assert_eq!(switches.voluntary, 137);
    }
}
