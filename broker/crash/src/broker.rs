//! A broker process on a data directory, optionally under strace.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use scripts_testkit::{Broker, Process};

use crate::Durability;
use crate::recording;

/// Launch parameters of a broker.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    pub(crate) binary: PathBuf,
    /// The folder for configuration, data and log.
    pub(crate) folder: PathBuf,
    pub(crate) shards: u32,
    pub(crate) durability: Durability,
    /// Additional configuration.
    pub(crate) extra_config: String,
    /// The strace output file, if any.
    pub(crate) recording: Option<PathBuf>,
}

impl Launch {
    /// The broker's data.
    pub(crate) fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    /// Starts the broker, and waits until it listens.
    pub(crate) fn start(&self) -> Result<Broker, String> {
        self.spawn()?.ready()
    }

    /// Starts the broker without waiting for it to listen.
    pub(crate) fn spawn(&self) -> Result<Broker, String> {
        let command = match &self.recording {
            Some(path) => recording::command(path, &self.binary),
            None => Command::new(&self.binary),
        };
        let mut broker = Broker::spawn(command, &self.folder, &self.data(), &self.config())?;
        if self.recording.is_some() {
            broker.process.follow(&self.binary)?;
        }
        Ok(broker)
    }

    fn config(&self) -> String {
        let durability = match self.durability.sync_interval() {
            None => String::new(),
            Some(interval) => format!(
                "store.durability = relaxed\nstore.sync_interval = {}ms\n",
                interval.as_millis()
            ),
        };
        format!(
            "api.enable = false\nnode.shards = {}\nstore.memory_bytes = 8MB\n{durability}{}",
            self.shards, self.extra_config
        )
    }
}

/// The scheduler's view of a broker's threads.
pub(crate) struct Threads {
    pid: u32,
    /// The broker, or strace.
    child: u32,
    /// The run queue time of each thread at the last [`Self::take_cpu_wait`].
    cpu_waits_ns: BTreeMap<PathBuf, u64>,
}

impl Threads {
    pub(crate) fn of(process: &Process) -> Self {
        Self {
            pid: process.id(),
            child: process.child_id(),
            cpu_waits_ns: BTreeMap::new(),
        }
    }

    /// Describes each thread: name, wait channel (0 for none), and run and run queue time in
    /// nanoseconds.
    pub(crate) fn describe(&self) -> String {
        let describe = |task: fs::DirEntry| {
            let read = |name| fs::read_to_string(task.path().join(name)).unwrap_or_default();
            let words = ["comm", "wchan", "schedstat"].map(|name| read(name).trim().to_owned());
            words.join(" ")
        };
        tasks(self.pid).map(describe).collect::<Vec<_>>().join("; ")
    }

    /// How many threads of the store's writer pool have written. Only a group with that many parts reaches the last of them.
    pub(crate) fn used_writers(&self) -> usize {
        let has_written = |task: &fs::DirEntry| {
            let read = |name| fs::read_to_string(task.path().join(name)).unwrap_or_default();
            let bytes = || {
                read("io")
                    .lines()
                    .find_map(|it| it.strip_prefix("wchar: ")?.parse::<u64>().ok())
            };
            read("comm").trim() == "store-write" && bytes() > Some(0)
        };
        tasks(self.pid).filter(has_written).count()
    }

    /// The longest that a thread of the broker or of strace has waited for a CPU since the last call.
    pub(crate) fn take_cpu_wait(&mut self) -> Duration {
        let waits = tasks(self.pid).chain(tasks(self.child)).filter_map(|task| {
            let text = fs::read_to_string(task.path().join("schedstat")).ok()?;
            let total: u64 = text.split(' ').nth(1)?.parse().ok()?;
            let before = self.cpu_waits_ns.insert(task.path(), total);
            total.checked_sub(before.unwrap_or(0))
        });
        Duration::from_nanos(waits.max().unwrap_or(0))
    }

    /// A condition that holds once none of its threads has been seen waiting for the disk for `time`.
    pub(crate) fn unblocked_for(&self, time: Duration) -> impl FnMut() -> bool + use<> {
        let (pid, mut since) = (self.pid, Instant::now());
        move || {
            let is_blocked = |task: fs::DirEntry| {
                let stat = fs::read_to_string(task.path().join("stat"));
                stat.is_ok_and(|stat| stat.contains(") D "))
            };
            if tasks(pid).any(is_blocked) {
                since = Instant::now();
            }
            since.elapsed() >= time
        }
    }
}

/// The folders of a process's threads in `/proc`; none if it has ended.
fn tasks(pid: u32) -> impl Iterator<Item = fs::DirEntry> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task"));
    tasks.into_iter().flatten().flatten()
}

/// Whether a line of a broker's log reports an error or a panic.
pub(crate) fn is_error_line(line: &str) -> bool {
    line.contains("ERROR") || line.contains("panicked")
}
