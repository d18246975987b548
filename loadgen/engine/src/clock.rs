//! Monotonic and CPU-time clocks.

use std::sync::atomic::{AtomicI64, Ordering};

use nix::sys::time::TimeSpec;
use nix::time::{ClockId, clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;
use procfs_core::FromRead;
use procfs_core::process::Schedstat;
use wire_message::Instant;

/// The coordinator's monotonic clock minus this machine's.
static OFFSET_NS: AtomicI64 = AtomicI64::new(0);

/// The time on the coordinator's clock, which is comparable between all workers of a run.
pub(crate) fn now() -> Instant {
    Instant::from_nanos(monotonic_ns().saturating_add_signed(OFFSET_NS.load(Ordering::Relaxed)))
}

/// Reads `CLOCK_MONOTONIC`, which all processes of one machine share.
pub(crate) fn monotonic_ns() -> u64 {
    read(ClockId::CLOCK_MONOTONIC)
}

/// Aligns [`now`] with a coordinator on another machine. No worker may be running.
pub(crate) fn set_offset(offset_ns: i64) {
    OFFSET_NS.store(offset_ns, Ordering::Relaxed);
}

/// The standard library instant that corresponds to [`Instant::ZERO`].
pub(crate) fn start() -> std::time::Instant {
    let since = now().since(Instant::ZERO);
    let now = std::time::Instant::now();
    now.checked_sub(since)
        .expect("on Linux, an instant may precede the boot")
}

/// Nanoseconds of CPU that the calling thread has used.
pub(crate) fn thread_cpu_ns() -> u64 {
    read(ClockId::CLOCK_THREAD_CPUTIME_ID)
}

/// Run queue wait of the calling thread in nanoseconds; zero if the kernel does not report it.
pub(crate) fn thread_waited_ns() -> u64 {
    Schedstat::from_file("/proc/thread-self/schedstat").map_or(0, |it| it.run_delay)
}

/// CPU time of a process in nanoseconds, including exited threads; `None` if it does not exist.
pub(crate) fn process_cpu_ns(pid: u32) -> Option<u64> {
    let clock = clock_getcpuclockid(Pid::from_raw(i32::try_from(pid).ok()?));
    clock_gettime(clock.ok()?).ok().map(nanoseconds)
}

fn read(clock: ClockId) -> u64 {
    nanoseconds(clock_gettime(clock).expect("Linux has this clock"))
}

fn nanoseconds(time: TimeSpec) -> u64 {
    let part = |value: i64| u64::try_from(value).unwrap_or(0);
    part(time.tv_sec()) * 1_000_000_000 + part(time.tv_nsec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_goes_forward_in_small_steps() {
        let (first, mut last) = (now(), now());
        for _ in 0..1000 {
            let next = now();
            assert!(next >= last);
            last = next;
        }
        assert!(last > first && last.since(first).as_secs() < 60);
    }
}
