//! Idle scheduling priority for background threads.

use std::io;

/// Switches the calling thread to `SCHED_IDLE`, so that any other thread preempts it immediately.
/// On a saturated machine it gets almost no CPU time. Threads that it spawns inherit the policy.
///
/// Needs no privileges, but switching back may.
///
/// # Errors
///
/// The OS error; the policy is then unchanged.
pub fn run_when_idle() -> io::Result<()> {
    let parameters = libc::sched_param { sched_priority: 0 };
    // SAFETY: the kernel reads the structure, which outlives the call; 0 is the calling thread.
    let result = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const parameters) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn the_idle_policy_affects_only_the_calling_thread() {
        // SAFETY: the call takes no pointers.
        let policy = || unsafe { libc::sched_getscheduler(0) };
        let before = policy();
        let other = thread::spawn(move || run_when_idle().map(|()| policy()));
        assert_eq!(other.join().unwrap().unwrap(), libc::SCHED_IDLE);
        assert_eq!(policy(), before);
    }
}
