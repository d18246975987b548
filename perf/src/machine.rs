//! The host properties that affect measurements.

use std::fs;
use std::process::Command;
use std::thread;

use loadgen_report::units::bytes;
use nix::sys::resource::{Resource, getrlimit};
use procfs_core::{CpuInfo, FromRead, Meminfo};
use serde::{Deserialize, Serialize};

/// The placeholder for an unavailable value.
const UNAVAILABLE: &str = "unavailable";

/// A description for readers; nothing is computed from it.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Machine {
    pub(crate) processor: String,
    /// Cores that this process may use.
    pub(crate) cores: usize,
    pub(crate) memory_bytes: u64,
    pub(crate) kernel: String,
    pub(crate) system: String,
    pub(crate) virtualization: String,
    pub(crate) clock_source: String,
    pub(crate) governor: String,
    pub(crate) transparent_huge_pages: String,
    /// The hard limit on open files.
    pub(crate) open_files_max: u64,
    pub(crate) accept_backlog_max: String,
    /// `net.core.netdev_max_backlog`, which also applies to loopback.
    #[serde(default)]
    pub(crate) device_backlog_max: String,
    pub(crate) port_range: String,
    /// The one-minute load average before the measurements.
    pub(crate) load_before: f64,
}

/// Prints the description.
pub(crate) fn print() {
    for (name, value) in Machine::describe().lines() {
        println!("{name:24} {value}");
    }
}

impl Machine {
    /// Describes this machine now.
    pub(crate) fn describe() -> Self {
        let system = |text: String| {
            Some(
                field(&text, "PRETTY_NAME", '=')?
                    .trim_matches('"')
                    .to_owned(),
            )
        };
        let memory = Meminfo::from_file("/proc/meminfo").map(|it| it.mem_total);
        let load = read("/proc/loadavg")
            .split(' ')
            .next()
            .and_then(|text| text.parse().ok());
        Self {
            processor: processor(),
            cores: thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: memory.unwrap_or(0),
            kernel: read("/proc/sys/kernel/osrelease"),
            system: fs::read_to_string("/etc/os-release")
                .ok()
                .and_then(system)
                .unwrap_or_else(|| UNAVAILABLE.to_owned()),
            virtualization: virtualization(),
            clock_source: read("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
            governor: read("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
            transparent_huge_pages: selected_option(&read(
                "/sys/kernel/mm/transparent_hugepage/enabled",
            )),
            open_files_max: getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(_, hard)| hard),
            accept_backlog_max: read("/proc/sys/net/core/somaxconn"),
            device_backlog_max: read("/proc/sys/net/core/netdev_max_backlog"),
            port_range: read("/proc/sys/net/ipv4/ip_local_port_range").replace('\t', " to "),
            load_before: load.unwrap_or(0.0),
        }
    }

    /// The main properties in one sentence.
    pub(crate) fn summary(&self) -> String {
        let (memory, load) = (bytes(self.memory_bytes), self.load_before);
        format!(
            "Measured on {}, {} cores, {memory}, Linux {}; load average {load:.2}.",
            self.processor, self.cores, self.kernel
        )
    }

    /// Names and values in display order.
    pub(crate) fn lines(&self) -> Vec<(&'static str, String)> {
        vec![
            ("processor", self.processor.clone()),
            ("cores", self.cores.to_string()),
            ("memory", bytes(self.memory_bytes)),
            ("kernel", self.kernel.clone()),
            ("system", self.system.clone()),
            ("virtualization", self.virtualization.clone()),
            ("clock source", self.clock_source.clone()),
            ("governor", self.governor.clone()),
            (
                "transparent huge pages",
                self.transparent_huge_pages.clone(),
            ),
            ("open file limit", self.open_files_max.to_string()),
            ("accept backlog", self.accept_backlog_max.clone()),
            ("device backlog", self.device_backlog_max.clone()),
            ("ephemeral ports", self.port_range.clone()),
            ("load average", format!("{:.2}", self.load_before)),
        ]
    }
}

/// A file's trimmed contents.
fn read(path: &str) -> String {
    let text = fs::read_to_string(path).map(|text| text.trim().to_owned());
    text.unwrap_or_else(|_| UNAVAILABLE.to_owned())
}

fn processor() -> String {
    let info = CpuInfo::from_file("/proc/cpuinfo").ok();
    let name = info.as_ref().and_then(|it| it.model_name(0));
    name.unwrap_or(std::env::consts::ARCH).to_owned()
}

/// The output of `systemd-detect-virt`, falling back to the CPU's hypervisor flag.
fn virtualization() -> String {
    let output = Command::new("systemd-detect-virt").arg("--vm").output();
    let printed = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    if let Ok(printed) = printed
        && !["", "none"].contains(&printed.as_str())
    {
        return printed;
    }
    let text = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let is_virtual = text.split_whitespace().any(|word| word == "hypervisor");
    if is_virtual {
        "a virtual machine"
    } else {
        UNAVAILABLE
    }
    .to_owned()
}

/// The value of the first line `name: value`.
fn field<'a>(text: &'a str, name: &str, separator: char) -> Option<&'a str> {
    let mut lines = text.lines().filter_map(|line| line.split_once(separator));
    let (_, value) = lines.find(|(key, _)| key.trim() == name)?;
    Some(value.trim())
}

/// The word in brackets of a list such as `always [madvise] never`.
fn selected_option(list: &str) -> String {
    let inside = list
        .split_once('[')
        .and_then(|(_, rest)| rest.split_once(']'));
    inside.map_or(list, |(word, _)| word).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_a_processor_memory_and_a_kernel() {
        let machine = Machine::describe();
        assert!(machine.cores > 0 && machine.memory_bytes > 1 << 20);
        assert!(machine.kernel.contains('.'), "{}", machine.kernel);
        assert!(machine.lines().iter().all(|(_, value)| !value.is_empty()));
    }

    #[test]
    fn values_are_found_by_their_whole_names() {
        let text = "MemTotalX:  1 kB\nMemTotal:   2 kB\n";
        assert_eq!(field(text, "MemTotal", ':'), Some("2 kB"));
        assert_eq!(field(text, "Mem", ':'), None);
        assert_eq!(selected_option("always [madvise] never"), "madvise");
        assert_eq!(selected_option("never"), "never");
    }
}
