//! Where a shard's thread runs: on its own processor, or on a free one next to whoever sends to it.
//!
//! A packet that arrives on another processor wakes the shard there by an interrupt, and what the shard sends back
//! wakes that processor again. On a virtual machine either takes longer than the broker has to do for the packet. So
//! while a shard has little to do it goes where its packets arrive, if no other shard runs there, and comes back as
//! soon as the place is crowded.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use shard_uring::stay_at;
use tracing::debug;
use wire_message::Instant;

/// Time between two looks, at least.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Packets whose processor is asked for between two looks.
const ARRIVALS: u8 = 5;

/// So many of them decide.
const MAJORITY: u8 = 4;

/// With more to do, in percent of the time, a shard stays at home.
const BUSY_PERCENT: u32 = 60;

/// Away from home, running and waiting for the processor together may take so many percent of the time.
const CROWDED_PERCENT: u32 = 60;

/// How long a shard stays at home after it has met a crowd, or whoever it went to has left at once; doubled each time, up to
/// the last.
const REST: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_secs(64);

/// A thread and the two processors that it may run on.
pub(crate) struct Whereabouts {
    plan: Plan,
    /// The two processors, by whether they are away from home.
    processors: [usize; 2],
    times: ThreadTimes,
    /// When it looked last, and what its thread had used by then.
    looked: Instant,
    used: Times,
    arrivals: Arrivals,
}

/// Where packets have arrived since the last look.
#[derive(Clone, Copy, Debug, Default)]
struct Arrivals {
    /// At the processor where the thread runs, at the other one of its two, and elsewhere.
    here: u8,
    there: u8,
    elsewhere: u8,
}

impl Whereabouts {
    /// Those of the calling thread, which runs at `home` and may go to `free`. None if the kernel does not tell how long a
    /// thread waits.
    pub(crate) fn new(home: usize, free: usize, now: Instant) -> Option<Self> {
        let times = ThreadTimes::open().ok()?;
        let used = times.read()?;
        Some(Self {
            plan: Plan::new(now),
            processors: [home, free],
            times,
            looked: now,
            used,
            arrivals: Arrivals::default(),
        })
    }

    /// Whether it wants to know where the next packet has arrived.
    pub(crate) const fn wants_arrival(&self) -> bool {
        self.arrivals.here + self.arrivals.there + self.arrivals.elsewhere < ARRIVALS
    }

    /// Takes in which processor a packet has arrived at.
    pub(crate) fn note_arrival(&mut self, processor: Option<usize>) {
        let [mut here, mut there] = self.processors;
        if self.plan.is_away {
            core::mem::swap(&mut here, &mut there);
        }
        let arrivals = &mut self.arrivals;
        *match processor {
            Some(at) if at == here => &mut arrivals.here,
            Some(at) if at == there => &mut arrivals.there,
            Some(_) | None => &mut arrivals.elsewhere,
        } += 1;
    }

    /// Looks around, if it is time, and goes where the thread is better off.
    pub(crate) fn look(&mut self, now: Instant) {
        let passed = now.since(self.looked);
        let is_told = !self.wants_arrival();
        // A crowd delays all, also those whose packets come in other ways.
        if passed < LOOK_INTERVAL || !(is_told || self.plan.is_away) {
            return;
        }
        let Some(used) = self.times.read() else {
            return;
        };
        let span = Span {
            passed,
            ran: used.ran.saturating_sub(self.used.ran),
            waited: used.waited.saturating_sub(self.used.waited),
            is_there: is_told && self.arrivals.there >= MAJORITY,
        };
        (self.looked, self.used) = (now, used);
        if is_told {
            self.arrivals = Arrivals::default();
        }
        if self.plan.moves(&span, now) {
            let processor = self.processors[usize::from(self.plan.is_away)];
            let moved = stay_at(&[processor]);
            debug!(
                code = "shard_moved",
                processor,
                ?moved,
                "A shard moved to another CPU"
            );
            if moved.is_err() {
                self.plan.stay(now);
            }
        }
    }
}

/// What has happened between two looks.
#[derive(Clone, Copy, Debug)]
struct Span {
    passed: Duration,
    /// Time that the thread ran, and that it could have run but for others.
    ran: Duration,
    waited: Duration,
    /// Whether packets arrive at the other processor.
    is_there: bool,
}

/// What a thread does about it.
#[derive(Debug)]
struct Plan {
    is_away: bool,
    since: Instant,
    /// It does not leave home before.
    rests_until: Instant,
    /// How long it rests after the next crowd.
    rest: Duration,
}

impl Plan {
    const fn new(now: Instant) -> Self {
        Self {
            is_away: false,
            since: now,
            rests_until: now,
            rest: REST,
        }
    }

    /// The thread could not go, and tries again much later.
    fn stay(&mut self, now: Instant) {
        self.is_away = !self.is_away;
        self.rests_until = now + REST_MAX;
    }

    /// Whether the thread has to go to the other processor now.
    fn moves(&mut self, span: &Span, now: Instant) -> bool {
        let share = |part: Duration, percent: u32| part * 100 > span.passed * percent;
        let is_crowded = share(span.ran + span.waited, CROWDED_PERCENT);
        // A client that the scheduler moves away from the shard would be followed for ever.
        let is_chase = span.is_there && now.since(self.since) < REST;
        let moves = if self.is_away {
            is_crowded || span.is_there
        } else {
            span.is_there && now >= self.rests_until && !share(span.ran, BUSY_PERCENT)
        };
        if self.is_away && (is_crowded || is_chase) {
            // A place that was good for long is worth another try soon.
            let was_good = now.since(self.since) > self.rest;
            let rest = if was_good { REST } else { self.rest };
            self.rests_until = now + rest;
            self.rest = (rest * 2).min(REST_MAX);
        }
        if moves {
            self.is_away = !self.is_away;
            self.since = now;
        }
        moves
    }
}

/// What a thread has used so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Times {
    ran: Duration,
    waited: Duration,
}

/// The kernel's figures of a thread.
struct ThreadTimes(File);

impl ThreadTimes {
    /// Those of the calling thread.
    fn open() -> io::Result<Self> {
        File::open("/proc/thread-self/schedstat").map(Self)
    }

    /// One system call, which does not wait.
    fn read(&self) -> Option<Times> {
        let mut text = [0; 64];
        let bytes = self.0.read_at(&mut text, 0).ok()?;
        parse(text.get(..bytes)?)
    }
}

/// Nanoseconds that it ran and that it waited, and a number of turns.
fn parse(text: &[u8]) -> Option<Times> {
    let mut figures = core::str::from_utf8(text).ok()?.split_ascii_whitespace();
    let mut next = || figures.next()?.parse().ok().map(Duration::from_nanos);
    Some(Times {
        ran: next()?,
        waited: next()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_secs(1);

    /// A look after a tenth of a second of which so many percent were used.
    fn span(ran: u32, waited: u32, is_there: bool) -> Span {
        let percent = |part| Duration::from_millis(1) * part;
        Span {
            passed: percent(100),
            ran: percent(ran),
            waited: percent(waited),
            is_there,
        }
    }

    #[test]
    fn a_shard_with_little_to_do_goes_where_its_packets_arrive_and_follows_them_back() {
        let mut plan = Plan::new(START);
        assert!(!plan.moves(&span(10, 0, false), START));
        assert!(plan.moves(&span(10, 0, true), START));
        let later = START + REST;
        assert!(!plan.moves(&span(10, 10, false), later));
        assert!(plan.moves(&span(10, 10, true), later));
        assert!(plan.moves(&span(10, 0, true), later));
    }

    #[test]
    fn it_does_not_chase_a_client_that_moves_away_from_it() {
        let mut plan = Plan::new(START);
        let mut moves = 0;
        for tenths in 0..600 {
            let now = START + Duration::from_millis(100) * tenths;
            moves += u32::from(plan.moves(&span(10, 0, true), now));
        }
        assert!((10..=14).contains(&moves), "{moves} in a minute");
    }

    #[test]
    fn a_busy_shard_stays_at_home() {
        let mut plan = Plan::new(START);
        assert!(!plan.moves(&span(70, 0, true), START));
        assert!(!plan.is_away);
    }

    #[test]
    fn from_a_crowd_it_comes_home_and_rests_longer_each_time() {
        let mut plan = Plan::new(START);
        let mut now = START;
        for seconds in [1, 2, 4, 8, 16, 32, 64, 64] {
            assert!(plan.moves(&span(10, 0, true), now));
            assert!(plan.moves(&span(30, 40, false), now), "it is crowded");
            let rested = now + Duration::from_secs(seconds);
            let early = now + Duration::from_secs(seconds) * 9 / 10;
            assert!(!plan.moves(&span(10, 0, true), early));
            now = rested;
        }
        // After a good while there it rests as briefly as at first.
        assert!(plan.moves(&span(10, 0, true), now));
        now = now + Duration::from_secs(100);
        assert!(plan.moves(&span(50, 40, false), now));
        assert!(plan.moves(&span(10, 0, true), now + REST));
    }

    #[test]
    fn the_kernel_tells_what_a_thread_has_used() {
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
