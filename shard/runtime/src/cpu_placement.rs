//! Moves a shard's thread between its home CPU and a free CPU that receives its packets.
//!
//! A packet received on another CPU wakes the shard with an inter-processor interrupt, and the response wakes that CPU
//! in turn. On a virtual machine, each wakeup costs more than processing the packet. A lightly loaded shard therefore
//! moves to the receiving CPU if no other shard runs there, and returns when that CPU is contended.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use shard_uring::set_affinity;
use tracing::debug;
use wire_message::Instant;

/// Minimum time between placement checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Minimum busy time between placement checks, so that their system calls cost little at any load.
const CHECK_BUSY: Duration = Duration::from_millis(4);

/// Packets whose receiving CPU is sampled per check.
const SAMPLES: u8 = 5;

/// Samples that must agree for a move.
const MAJORITY: u8 = 4;

/// CPU utilization above which a shard stays on its home CPU.
const BUSY_PERCENT: u32 = 60;

/// Run time plus run queue time, as a share of elapsed time, above which a shard returns home.
const CONTENDED_PERCENT: u32 = 60;

/// How long a shard stays home after contention, or after the traffic moved away immediately. It doubles each time, up
/// to [`BACKOFF_MAX`].
const BACKOFF: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(64);

/// The placement state of one thread.
pub(crate) struct CpuPlacement {
    policy: Policy,
    /// The home CPU and the free CPU.
    processors: [usize; 2],
    times: ThreadTimes,
    /// The time of the last check, at which `used` was read.
    checked_at: Instant,
    used: Times,
    /// The duration of the turns since then.
    busy: Duration,
    samples: Samples,
}

/// Sampled packets since the last check, by receiving CPU.
#[derive(Clone, Copy, Debug, Default)]
struct Samples {
    current: u8,
    alternate: u8,
    elsewhere: u8,
}

impl CpuPlacement {
    /// Creates the state for the calling thread, which runs on `home` and may move to `free`. Returns `None` if the
    /// kernel provides no scheduler statistics.
    pub(crate) fn new(home: usize, free: usize, now: Instant) -> Option<Self> {
        let times = ThreadTimes::open().ok()?;
        let used = times.read()?;
        Some(Self {
            policy: Policy::new(now),
            processors: [home, free],
            times,
            checked_at: now,
            used,
            busy: Duration::ZERO,
            samples: Samples::default(),
        })
    }

    /// Whether the next packet's receiving CPU should be sampled.
    pub(crate) const fn needs_sample(&self) -> bool {
        self.samples.current + self.samples.alternate + self.samples.elsewhere < SAMPLES
    }

    /// Records the CPU that received a packet.
    pub(crate) fn record_sample(&mut self, processor: Option<usize>) {
        let [mut current, mut alternate] = self.processors;
        if self.policy.is_away {
            core::mem::swap(&mut current, &mut alternate);
        }
        let samples = &mut self.samples;
        *match processor {
            Some(at) if at == current => &mut samples.current,
            Some(at) if at == alternate => &mut samples.alternate,
            Some(_) | None => &mut samples.elsewhere,
        } += 1;
    }

    /// Records the duration of a turn, and moves the thread if a check is due and the policy calls for it.
    pub(crate) fn record_turn(&mut self, busy: Duration, now: Instant) {
        self.busy += busy;
        // Away from home, check even without samples: contention also delays traffic that is not sampled.
        if self.busy >= CHECK_BUSY
            && now >= self.checked_at + CHECK_INTERVAL
            && (self.policy.is_away || !self.needs_sample())
        {
            self.rebalance(now);
        }
    }

    fn rebalance(&mut self, now: Instant) {
        self.busy = Duration::ZERO;
        let has_samples = !self.needs_sample();
        let Some(used) = self.times.read() else {
            return;
        };
        let span = Span {
            elapsed: now.since(self.checked_at),
            ran: used.ran.saturating_sub(self.used.ran),
            waited: used.waited.saturating_sub(self.used.waited),
            arrives_on_alternate: has_samples && self.samples.alternate >= MAJORITY,
        };
        (self.checked_at, self.used) = (now, used);
        if has_samples {
            self.samples = Samples::default();
        }
        if self.policy.decide_move(&span, now) {
            let processor = self.processors[usize::from(self.policy.is_away)];
            let moved = set_affinity(&[processor]);
            debug!(
                code = "shard_moved",
                processor,
                ?moved,
                "A shard moved to another CPU"
            );
            if moved.is_err() {
                self.policy.revert_move(now);
            }
        }
    }
}

/// Measurements between two checks.
#[derive(Clone, Copy, Debug)]
struct Span {
    elapsed: Duration,
    /// Time on the CPU. `waited` is the time in the run queue.
    ran: Duration,
    waited: Duration,
    /// Whether most sampled packets arrived on the thread's other CPU.
    arrives_on_alternate: bool,
}

/// Decides when the thread moves.
#[derive(Debug)]
struct Policy {
    is_away: bool,
    since: Instant,
    /// The earliest time to leave the home CPU.
    backoff_until: Instant,
    /// The next backoff.
    backoff: Duration,
}

impl Policy {
    const fn new(now: Instant) -> Self {
        Self {
            is_away: false,
            since: now,
            backoff_until: now,
            backoff: BACKOFF,
        }
    }

    /// Undoes a move that failed, and applies the maximum backoff.
    fn revert_move(&mut self, now: Instant) {
        self.is_away = !self.is_away;
        self.backoff_until = now + BACKOFF_MAX;
    }

    /// Returns whether the thread must switch CPUs now, and records the move.
    fn decide_move(&mut self, span: &Span, now: Instant) -> bool {
        let exceeds = |part: Duration, percent: u32| part * 100 > span.elapsed * percent;
        let is_contended = exceeds(span.ran + span.waited, CONTENDED_PERCENT);
        // Avoid endlessly following a local client that the scheduler keeps moving away from the shard.
        let is_chase = span.arrives_on_alternate && now.since(self.since) < BACKOFF;
        let moves = if self.is_away {
            is_contended || span.arrives_on_alternate
        } else {
            span.arrives_on_alternate
                && now >= self.backoff_until
                && !exceeds(span.ran, BUSY_PERCENT)
        };
        if self.is_away && (is_contended || is_chase) {
            // Reset the backoff after a long period without contention.
            let was_stable = now.since(self.since) > self.backoff;
            let backoff = if was_stable { BACKOFF } else { self.backoff };
            self.backoff_until = now + backoff;
            self.backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        if moves {
            self.is_away = !self.is_away;
            self.since = now;
        }
        moves
    }
}

/// A thread's cumulative run time and run queue time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Times {
    ran: Duration,
    waited: Duration,
}

/// A thread's `schedstat` file.
struct ThreadTimes(File);

impl ThreadTimes {
    /// Opens the file of the calling thread.
    fn open() -> io::Result<Self> {
        File::open("/proc/thread-self/schedstat").map(Self)
    }

    /// Reads the times with one non-blocking system call.
    fn read(&self) -> Option<Times> {
        let mut text = [0; 64];
        let bytes = self.0.read_at(&mut text, 0).ok()?;
        parse(text.get(..bytes)?)
    }
}

/// Parses `schedstat`: run time and wait time in nanoseconds, then a count of time slices.
fn parse(text: &[u8]) -> Option<Times> {
    let mut fields = core::str::from_utf8(text).ok()?.split_ascii_whitespace();
    let mut next = || fields.next()?.parse().ok().map(Duration::from_nanos);
    Some(Times {
        ran: next()?,
        waited: next()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_secs(1);

    /// A span of 100 ms with the given percentages of run time and wait time.
    fn span(ran: u32, waited: u32, arrives_on_alternate: bool) -> Span {
        let percent = |part| Duration::from_millis(1) * part;
        Span {
            elapsed: percent(100),
            ran: percent(ran),
            waited: percent(waited),
            arrives_on_alternate,
        }
    }

    #[test]
    fn a_lightly_loaded_shard_follows_the_receiving_cpu() {
        let mut policy = Policy::new(START);
        assert!(!policy.decide_move(&span(10, 0, false), START));
        assert!(policy.decide_move(&span(10, 0, true), START));
        let later = START + BACKOFF;
        assert!(!policy.decide_move(&span(10, 10, false), later));
        assert!(policy.decide_move(&span(10, 10, true), later));
        assert!(policy.decide_move(&span(10, 0, true), later));
    }

    #[test]
    fn it_does_not_chase_a_client_that_moves_away_from_it() {
        let mut policy = Policy::new(START);
        let mut moves = 0;
        for tenths in 0..600 {
            let now = START + Duration::from_millis(100) * tenths;
            moves += u32::from(policy.decide_move(&span(10, 0, true), now));
        }
        assert!((10..=14).contains(&moves), "{moves} in a minute");
    }

    #[test]
    fn a_busy_shard_stays_at_home() {
        let mut policy = Policy::new(START);
        assert!(!policy.decide_move(&span(70, 0, true), START));
        assert!(!policy.is_away);
    }

    #[test]
    fn contention_sends_a_shard_home_with_exponential_backoff() {
        let mut policy = Policy::new(START);
        let mut now = START;
        for seconds in [1, 2, 4, 8, 16, 32, 64, 64] {
            assert!(policy.decide_move(&span(10, 0, true), now));
            assert!(
                policy.decide_move(&span(30, 40, false), now),
                "the CPU is contended"
            );
            let retry_at = now + Duration::from_secs(seconds);
            let early = now + Duration::from_secs(seconds) * 9 / 10;
            assert!(!policy.decide_move(&span(10, 0, true), early));
            now = retry_at;
        }
        // A long stay on the free CPU resets the backoff.
        assert!(policy.decide_move(&span(10, 0, true), now));
        now = now + Duration::from_secs(100);
        assert!(policy.decide_move(&span(50, 40, false), now));
        assert!(policy.decide_move(&span(10, 0, true), now + BACKOFF));
    }

    #[test]
    fn schedstat_is_parsed() {
        let times = |ran, waited| Times {
            ran: Duration::from_nanos(ran),
            waited: Duration::from_nanos(waited),
        };
        assert_eq!(parse(b"807778 169493 3\n"), Some(times(807_778, 169_493)));
        assert_eq!(parse(b"807778"), None);
        assert_eq!(parse(b"0 x 3"), None);
        assert_eq!(parse(b""), None);
    }
}
