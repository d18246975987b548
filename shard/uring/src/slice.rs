//! Scheduler time slices, which decide how soon a thread runs after it wakes.

use std::io;
use std::time::Duration;

/// The shortest time slice that the kernel allows, in nanoseconds.
const SLICE_NS: u64 = 100_000;

/// Longer than the default slice, so that threads with that one can preempt a batch thread.
const BATCH_SLICE_NS: u64 = 4_000_000;

/// The nice increment that leaves a thread a third of its CPU weight.
const LOW_PRIORITY_NICE: i32 = 5;

/// Size of the first version of `sched_attr`.
const SCHED_ATTR_BYTES: libc::c_uint = 48;

const _: () = assert!(size_of::<libc::sched_attr>() == SCHED_ATTR_BYTES as usize);

const THIS_THREAD: libc::pid_t = 0;

const NO_FLAGS: libc::c_uint = 0;

/// The time slice of a low-priority thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slice {
    /// For a thread that computes for long: a waiting thread gets the CPU at the next [`allow_preemption`].
    Short,
    /// For a thread that wakes often: it queues behind the threads with shorter slices.
    Long,
}

/// Requests a short time slice, so that the calling thread can preempt busy threads when it wakes.
/// Its CPU share is unchanged, and threads that it spawns inherit the setting.
///
/// Otherwise a thread woken by I/O may wait for the next scheduler tick, up to 4 ms. The request
/// needs no privileges. It has no effect before Linux 6.12, or under a policy other than
/// `SCHED_OTHER`.
///
/// # Errors
///
/// The OS error; the time slice is then unchanged.
pub fn take_short_slices() -> io::Result<()> {
    set_policy(libc::SCHED_OTHER, SLICE_NS, 0)
}

/// Switches the calling thread to `SCHED_BATCH`: it keeps its CPU share, but does not preempt other threads when it wakes.
/// Threads that it spawns inherit the policy. It has no effect under a policy other than `SCHED_OTHER`.
///
/// # Errors
///
/// The OS error; the policy is then unchanged.
pub fn run_as_batch() -> io::Result<()> {
    set_policy(libc::SCHED_BATCH, BATCH_SLICE_NS, 0)
}

/// Like [`run_as_batch`], with a third of the CPU weight. Unlike a thread at idle priority, the caller does not starve on a
/// saturated machine, so it may hold locks and state that others wait for.
///
/// # Errors
///
/// The OS error; the policy is then unchanged.
pub fn run_at_low_priority(slice: Slice) -> io::Result<()> {
    let slice_ns = match slice {
        // Only a thread with a shorter slice can preempt it.
        Slice::Short => 2 * SLICE_NS,
        Slice::Long => BATCH_SLICE_NS,
    };
    set_policy(libc::SCHED_BATCH, slice_ns, LOW_PRIORITY_NICE)
}

/// Lets the scheduler switch to a thread that is due, which would otherwise wait for the next tick. Call it between jobs.
///
/// Reading the thread's CPU clock makes the kernel check its time slice. `sched_yield` would forfeit the rest of the slice
/// each time, and with it most of the thread's share of a busy CPU.
pub fn allow_preemption() {
    _ = thread_cpu_time();
}

/// The CPU time that the calling thread has used, or zero if the clock cannot be read; one system call.
#[must_use]
pub fn thread_cpu_time() -> Duration {
    // SAFETY: all fields are integers, for which zero is valid.
    let mut time: libc::timespec = unsafe { core::mem::zeroed() };
    // SAFETY: the kernel writes only the struct, which outlives the call.
    _ = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    nix::sys::time::TimeSpec::from(time).into()
}

fn set_policy(policy: libc::c_int, slice_ns: u64, nice_increment: i32) -> io::Result<()> {
    let (get, set) = (libc::SYS_sched_getattr, libc::SYS_sched_setattr);
    // SAFETY: all fields are integers, for which zero is valid.
    let mut attributes: libc::sched_attr = unsafe { core::mem::zeroed() };
    let pointer = &raw mut attributes;
    // SAFETY: the kernel writes at most `SCHED_ATTR_BYTES`, the size of the struct, which outlives
    // the call.
    let result = unsafe { libc::syscall(get, THIS_THREAD, pointer, SCHED_ATTR_BYTES, NO_FLAGS) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    if attributes.sched_policy != libc::SCHED_OTHER.unsigned_abs() {
        return Ok(());
    }
    // The kernel clamps the nice value.
    attributes.sched_nice += nice_increment;
    (attributes.sched_policy, attributes.sched_runtime) = (policy.unsigned_abs(), slice_ns);
    let pointer = &raw const attributes;
    // SAFETY: the kernel reads only as many bytes as the struct's `size` field, which it set above.
    let result = unsafe { libc::syscall(set, THIS_THREAD, pointer, NO_FLAGS) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::thread;

    use super::*;
    use crate::{available_cores, set_affinity};

    #[test]
    fn a_low_priority_thread_keeps_a_share_of_a_saturated_cpu() {
        const JOBS: u64 = 300;
        let job = || {
            let end = thread_cpu_time() + Duration::from_micros(100);
            while thread_cpu_time() < end {}
        };
        let competing = AtomicU64::new(0);
        let low_priority = || {
            run_at_low_priority(Slice::Short).unwrap();
            let before = competing.load(Ordering::Relaxed);
            for _ in 0..JOBS {
                job();
                allow_preemption();
            }
            competing.load(Ordering::Relaxed) - before
        };
        let competing_jobs = thread::scope(|scope| {
            let competitor = scope.spawn(|| {
                set_affinity(&available_cores()[..1]).unwrap();
                let worker = scope.spawn(low_priority);
                while !worker.is_finished() {
                    job();
                    competing.fetch_add(1, Ordering::Relaxed);
                }
                worker.join().unwrap()
            });
            competitor.join().unwrap()
        });
        // The weights give 3 to 1, and 340 to 1 at idle priority.
        assert!(competing_jobs < 20 * JOBS, "{competing_jobs}");
    }

    #[test]
    fn any_thread_can_request_short_slices() {
        let requested = thread::spawn(|| take_short_slices().and_then(|()| take_short_slices()));
        requested.join().unwrap().unwrap();
    }

    #[test]
    fn a_batch_thread_has_that_policy() {
        let policy = thread::spawn(|| {
            run_as_batch().unwrap();
            // SAFETY: the call takes no pointer.
            unsafe { libc::sched_getscheduler(THIS_THREAD) }
        });
        assert_eq!(policy.join().unwrap(), libc::SCHED_BATCH);
    }
}
