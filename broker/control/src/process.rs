//! Process and machine metrics from `/proc` and cgroups.

mod allowance;

use core::time::Duration;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shard_runtime::Turns;

pub(crate) use self::allowance::set_memory_state;
pub use self::allowance::{MemoryAllowance, MemoryShortage, is_memory_critical};

const DESCRIPTORS: &str = "/proc/self/fd";

/// The resource usage of the machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MachineMetrics {
    /// Busy time summed over all CPUs, in hundredths of a second.
    pub(crate) cpu_busy: u64,
    /// Busy plus idle time, in the same unit.
    pub(crate) cpu_total: u64,
    /// Total memory.
    pub(crate) memory_bytes: u64,
    /// Memory available for new allocations.
    pub(crate) available_bytes: u64,
    /// The process's memory limit: the lower of its cgroup limit and the total memory.
    pub(crate) process_bytes_max: u64,
}

/// The resource usage of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessMetrics {
    /// Resident memory, bytes.
    pub resident_bytes: u64,
    /// Open file descriptors.
    pub open_files: u64,
    /// CPU time, user and system.
    pub cpu: Duration,
}

/// Counts the open files without listing them, which takes over a second per million.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FileCounter {
    /// Linux 6.2 and later report the count as the size of a directory.
    Kernel,
    /// The shards' sockets, and the other files that were open at startup.
    Estimate { others: u64 },
}

impl FileCounter {
    /// Chooses the method at startup, when the shards have `sockets`.
    pub(crate) fn new(sockets: u64) -> Self {
        if Self::Kernel.count(sockets) > 0 {
            Self::Kernel
        } else {
            Self::estimate(sockets)
        }
    }

    fn estimate(sockets: u64) -> Self {
        let all = fs::read_dir(DESCRIPTORS).map_or(0, |entries| entries.count() as u64);
        Self::Estimate {
            others: all.saturating_sub(sockets),
        }
    }

    fn count(self, sockets: u64) -> u64 {
        match self {
            Self::Kernel => fs::metadata(DESCRIPTORS).map_or(0, |folder| folder.len()),
            Self::Estimate { others } => others + sockets,
        }
    }
}

/// Reads the process's metrics. Unreadable values are zero.
pub(crate) fn metrics(files: FileCounter, sockets: u64) -> ProcessMetrics {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    ProcessMetrics {
        resident_bytes: resident_bytes(&status).unwrap_or_default(),
        open_files: files.count(sockets),
        cpu: cpu(&stat).unwrap_or_default(),
    }
}

/// Resident memory that the kernel cannot reclaim without swap; zero if that can't be read.
pub(crate) fn anonymous_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    line_bytes(&status, "RssAnon:").unwrap_or_default()
}

/// The stream sockets of all shards.
pub(crate) fn sockets(shards: &[Arc<Turns>]) -> u64 {
    shards.iter().map(|it| it.sockets()).sum()
}

fn resident_bytes(status: &str) -> Option<u64> {
    line_bytes(status, "VmRSS:")
}

/// Parses a line such as `VmRSS: 1234 kB` into bytes.
fn line_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Sums `utime` and `stime`, fields 14 and 15. Linux always reports them in ticks of 10 ms.
fn cpu(stat: &str) -> Option<Duration> {
    // The second field is the program's name, in brackets, and may hold anything.
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(Duration::from_millis((user + system) * 10))
}

/// The load averages over 1, 5 and 15 minutes; what can't be read is zero.
pub(crate) fn load() -> [f64; 3] {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let mut fields = text.split_whitespace().map(str::parse);
    [(); 3].map(|()| fields.next().and_then(Result::ok).unwrap_or_default())
}

/// Reads the machine's metrics. Unreadable values are zero.
pub(crate) fn machine() -> MachineMetrics {
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let (cpu_busy, cpu_total) = cpu_times(&stat).unwrap_or_default();
    let memory_bytes = line_bytes(&memory, "MemTotal:").unwrap_or_default();
    MachineMetrics {
        cpu_busy,
        cpu_total,
        memory_bytes,
        available_bytes: line_bytes(&memory, "MemAvailable:").unwrap_or_default(),
        process_bytes_max: within_cgroups(memory_bytes).unwrap_or(memory_bytes),
    }
}

/// The lower of the total memory and the cgroups' limits; `None` if that can't be read now, as for lack of descriptors.
pub(crate) fn memory_limit() -> Option<u64> {
    let memory = fs::read_to_string("/proc/meminfo").ok()?;
    within_cgroups(line_bytes(&memory, "MemTotal:")?).ok()
}

/// The bytes that the machine has available, or that this process leaves of its cgroups' limits if those are fewer.
#[must_use]
pub fn memory_left() -> u64 {
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let available = line_bytes(&memory, "MemAvailable:").unwrap_or(u64::MAX);
    let limit = within_cgroups(u64::MAX).unwrap_or(u64::MAX);
    available.min(limit.saturating_sub(anonymous_bytes()))
}

/// Lowers `bytes` to the limits of the process's cgroups.
fn within_cgroups(bytes: u64) -> io::Result<u64> {
    let read = |file: &Path| match fs::read_to_string(file) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::PermissionDenied
            ) =>
        {
            Ok(String::new())
        }
        other => other,
    };
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mut files = groups.lines().filter_map(limit_files).flatten();
    // An unlimited cgroup has `max`.
    files.try_fold(bytes, |lowest, file| {
        Ok(lowest.min(read(&file)?.trim().parse().unwrap_or(u64::MAX)))
    })
}

/// Busy and total CPU time from the first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal.
fn cpu_times(stat: &str) -> Option<(u64, u64)> {
    let fields = stat.lines().next()?.strip_prefix("cpu ")?;
    let fields = fields.split_whitespace().take(8).map(str::parse::<u64>);
    let fields: Vec<_> = fields.collect::<Result<_, _>>().ok()?;
    let total: u64 = fields.iter().sum();
    let idle = fields.get(3)? + fields.get(4)?;
    Some((total - idle, total))
}

/// The files with the memory limits of a cgroup and its ancestors. `line` is a v1 or v2 line of `/proc/self/cgroup`. In a container,
/// the cgroup itself may be mounted at the root.
fn limit_files(line: &str) -> Option<Vec<PathBuf>> {
    let mut fields = line.splitn(3, ':');
    let (_, controllers, path) = (fields.next()?, fields.next()?, fields.next()?);
    let (root, names): (_, &[&str]) = match controllers {
        // Above `memory.high`, the kernel throttles the process until it all but stops.
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    let folders = groups.map(|group| Path::new(root).join(group));
    let files = folders.flat_map(|folder| names.iter().map(move |name| folder.join(name)));
    Some(files.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_may_contain_brackets_and_spaces() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 3 0 100 0 0";
        assert_eq!(cpu(stat), Some(Duration::from_secs(3)));
    }

    #[test]
    fn resident_memory_is_given_in_bytes() {
        assert_eq!(
            resident_bytes("VmPeak:\t 9 kB\nVmRSS:\t    1234 kB\n"),
            Some(1_263_616)
        );
        assert_eq!(resident_bytes(""), None);
    }

    #[test]
    fn iowait_counts_as_idle() {
        let stat = "cpu  10 20 30 400 500 6 7 8 9 9\ncpu0 1 2 3 4 5 6 7 8 9 9\n";
        assert_eq!(cpu_times(stat), Some((81, 981)));
        assert_eq!(cpu_times("cpu  10 x"), None);
    }

    #[test]
    fn the_limits_of_a_cgroup_and_its_ancestors_apply() {
        let file = |name| Path::new("/sys/fs/cgroup").join(name);
        let v2 = ["a/memory.max", "a/memory.high", "memory.max", "memory.high"];
        assert_eq!(limit_files("0::/a").unwrap(), v2.map(file));
        let v1 = [
            "memory/a/memory.limit_in_bytes",
            "memory/memory.limit_in_bytes",
        ];
        assert_eq!(limit_files("4:memory:/a").unwrap(), v1.map(file));
        assert_eq!(limit_files("9:name=systemd:/a"), None);
    }

    #[test]
    fn this_machine_has_memory_and_processors() {
        let usage = machine();
        assert!(usage.available_bytes < usage.memory_bytes, "{usage:?}");
        assert!(usage.cpu_busy < usage.cpu_total, "{usage:?}");
        assert!((1..=usage.memory_bytes).contains(&usage.process_bytes_max));
    }

    #[test]
    fn this_process_has_memory_and_files() {
        let usage = metrics(FileCounter::new(0), 0);
        assert!(
            usage.resident_bytes > 100_000 && usage.open_files >= 3,
            "{usage:?}"
        );
    }

    #[test]
    fn the_estimate_of_open_files_follows_the_sockets() {
        let files = FileCounter::estimate(1);
        let at_startup = files.count(1);
        assert!(at_startup >= 3, "{files:?}");
        assert_eq!(metrics(files, 1_001).open_files, at_startup + 1_000);
    }
}
