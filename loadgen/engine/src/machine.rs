//! A description of the machine.

use std::fs;

use loadgen_report::Machine;
use procfs_core::{CpuInfo, FromRead, Meminfo};

/// Describes this machine, from `/proc`.
#[must_use]
pub fn describe_machine() -> Machine {
    let processors = CpuInfo::from_file("/proc/cpuinfo").ok();
    let processor = processors.as_ref().and_then(|it| it.model_name(0));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    Machine {
        processor: processor.unwrap_or_default().to_owned(),
        cores: u32::try_from(cores).unwrap_or(u32::MAX),
        memory_bytes: Meminfo::from_file("/proc/meminfo").map_or(0, |it| it.mem_total),
        kernel: kernel.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_cores_memory_and_a_kernel() {
        let machine = describe_machine();
        assert!(machine.cores > 0 && machine.memory_bytes > 1 << 20);
        assert!(!machine.kernel.is_empty());
    }
}
