//! CPU affinity of threads.

use std::io;

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// PID 0 selects the calling thread.
const THIS_THREAD: Pid = Pid::from_raw(0);

/// Returns the CPUs that this process may use, in ascending order; never empty. This is the
/// affinity of the main thread, which should therefore never be [pinned](set_affinity).
#[must_use]
pub fn available_cores() -> Vec<usize> {
    let allowed = sched_getaffinity(Pid::this()).unwrap_or_default();
    let cores = (0..CpuSet::count()).filter(|core| allowed.is_set(*core).unwrap_or(false));
    let cores: Vec<_> = cores.collect();
    if cores.is_empty() { vec![0] } else { cores }
}

/// Restricts the calling thread, and threads that it spawns later, to `processors`.
///
/// # Errors
///
/// Fails, leaving the affinity unchanged, if the list has no CPU that the process may use.
pub fn set_affinity(processors: &[usize]) -> io::Result<()> {
    let mut chosen = CpuSet::new();
    for processor in processors {
        chosen.set(*processor)?;
    }
    Ok(sched_setaffinity(THIS_THREAD, &chosen)?)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn pinning_a_thread_keeps_the_process_affinity() {
        let available = available_cores();
        let last = available[available.len() - 1];
        let chosen = thread::spawn(move || {
            set_affinity(&[last]).and_then(|()| {
                let here = sched_getaffinity(THIS_THREAD)?;
                Ok((0..CpuSet::count())
                    .filter(|core| here.is_set(*core) == Ok(true))
                    .collect::<Vec<_>>())
            })
        });
        assert_eq!(chosen.join().unwrap().unwrap(), [last]);
        assert_eq!(available_cores(), available);
        assert!(set_affinity(&[]).is_err(), "an empty CPU set is invalid");
    }
}
