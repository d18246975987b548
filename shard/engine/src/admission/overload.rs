//! Overload protection: a shard that cannot keep up refuses new clients.
//!
//! The duration of a turn of the driver's loop is the latency that all clients see. A single late turn means nothing: the
//! thread was preempted, or a message had a large fan-out. So time in late turns is added up and all other time subtracted. The
//! shard is overloaded from when the sum reaches its bound until it is back at zero.
//!
//! Overload begins quickly, before connected clients notice much, and ends slowly, so that admission does not oscillate.

use core::time::Duration;

use wire_message::Instant;

/// The minimum number of late turns that start an overload. A single one may be a stall of the
/// whole machine.
const LATE_TURNS_MIN: u32 = 4;

/// The factor by which overload ends more slowly than it begins. It also slows the onset during
/// [`START_UP`].
const HYSTERESIS: u32 = 8;

/// The grace period after the first connection. Clients reconnect all at once after a restart, when
/// few are connected that could be affected.
const START_UP: Duration = Duration::from_secs(30);

/// The user property with the retry delay in seconds, named after the HTTP header.
pub(crate) const RETRY_AFTER: &str = "retry-after";

/// The minimum retry delay in seconds.
pub(crate) const RETRY_S_MIN: u64 = 5;

/// The jitter range of the retry delay in seconds, so that clients do not all retry at once.
pub(crate) const RETRY_S_SPREAD: u64 = 25;

/// The thresholds of overload protection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverloadSettings {
    /// The duration above which a turn is late. Halved during overload.
    pub delay_max: Duration,
    /// Overload begins when time in late turns exceeds other time by this much, and ends after
    /// eight times the opposite excess.
    pub patience: Duration,
}

impl Default for OverloadSettings {
    /// 50 ms, and half a second.
    fn default() -> Self {
        Self {
            delay_max: Duration::from_millis(50),
            patience: Duration::from_millis(500),
        }
    }
}

/// Whether a shard is overloaded.
#[derive(Debug)]
pub(super) struct Overload {
    /// `None` disables overload protection.
    settings: Option<OverloadSettings>,
    /// Time in late turns minus other time, capped at `patience`.
    late: Duration,
    is_active: bool,
    /// The end of [`START_UP`], or `None` before the first connection.
    start_up_ends_at: Option<Instant>,
}

impl Overload {
    pub(super) const fn new(settings: Option<OverloadSettings>) -> Self {
        Self {
            settings,
            late: Duration::ZERO,
            is_active: false,
            start_up_ends_at: None,
        }
    }

    /// Changes the settings. If they disable protection, the next turn reports the end of an overload.
    pub(super) fn configure(&mut self, settings: Option<OverloadSettings>) {
        self.late = settings.map_or(self.late, |it| self.late.min(it.patience));
        self.settings = settings;
    }

    pub(super) const fn is_active(&self) -> bool {
        self.is_active
    }

    /// Starts the grace period on the first connection.
    pub(super) fn record_connect(&mut self, now: Instant) {
        self.start_up_ends_at.get_or_insert(now + START_UP);
    }

    /// Records the busy and idle time of a turn. Returns whether the overload state changed.
    pub(super) fn record_turn(&mut self, busy: Duration, idle: Duration, now: Instant) -> bool {
        let Some(settings) = self.settings else {
            self.late = Duration::ZERO;
            return core::mem::take(&mut self.is_active);
        };
        let is_healthy = self.late.is_zero() && busy <= settings.delay_max;
        !is_healthy && self.update(&settings, busy, idle, now)
    }

    fn update(
        &mut self,
        settings: &OverloadSettings,
        busy: Duration,
        idle: Duration,
        now: Instant,
    ) -> bool {
        let OverloadSettings {
            delay_max,
            patience,
        } = *settings;
        let before = self.is_active;
        let bound = if before { delay_max / 2 } else { delay_max };
        let is_past_start_up = self.start_up_ends_at.is_some_and(|at| at <= now);
        let divisor = if before || !is_past_start_up {
            HYSTERESIS
        } else {
            1
        };
        if busy > bound {
            let counted = busy.min(patience / LATE_TURNS_MIN) / divisor;
            self.late = patience.min(self.late + counted);
        } else {
            self.late = self.late.saturating_sub(busy / divisor);
        }
        self.is_active |= self.late == patience;
        self.late = self.late.saturating_sub(idle / divisor);
        self.is_active &= !self.late.is_zero();
        self.is_active != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The busy and idle milliseconds of each turn.
    type Load = &'static [(u64, u64)];

    const NOTHING: Duration = Duration::ZERO;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// A shard with default settings, past its grace period.
    fn shard() -> Overload {
        let mut shard = Overload::new(Some(OverloadSettings::default()));
        shard.start_up_ends_at = Some(Instant::ZERO);
        shard
    }

    /// The milliseconds until `load` changes the state, or `None` if it does not within ten
    /// minutes.
    fn changes_after(shard: &mut Overload, load: Load) -> Option<u64> {
        let mut now = Instant::from_secs(1);
        for (busy, idle) in load.iter().cycle() {
            now = now + ms(*busy);
            let has_changed = shard.record_turn(ms(*busy), ms(*idle), now);
            let passed = now.since(Instant::from_secs(1));
            if has_changed {
                return u64::try_from(passed.as_millis()).ok();
            }
            if passed > Duration::from_mins(10) {
                return None;
            }
            now = now + ms(*idle);
        }
        None
    }

    #[test]
    fn a_shard_is_overloaded_when_its_clients_have_waited_for_half_a_second() {
        let loads: [(&str, Load, Option<u64>); 13] = [
            ("little to do", &[(1, 9)], None),
            ("no rest, and prompt", &[(5, 0)], None),
            ("at the bound", &[(50, 0)], None),
            ("above it", &[(60, 0)], Some(540)),
            ("far above it", &[(125, 0)], Some(500)),
            ("very far above it", &[(300, 0)], Some(1200)),
            ("above it most of the time", &[(60, 0), (10, 0)], Some(690)),
            (
                "above it half of the time",
                &[(60, 0), (30, 0), (30, 0)],
                None,
            ),
            ("to very many clients each second", &[(400, 599)], None),
            ("above it, and rest", &[(80, 80)], None),
            (
                "the machine stands still five times a second",
                &[(51, 0), (1, 148)],
                None,
            ),
            (
                "the same without rest",
                &[(70, 0), (20, 0), (20, 0), (20, 0), (20, 0)],
                None,
            ),
            (
                "the machine stands still for long, and there is much to make up for",
                &[(10_000, 0), (200, 0), (90, 0), (45, 0), (20, 0), (10, 500)],
                None,
            ),
        ];
        for (name, load, expected) in loads {
            assert_eq!(changes_after(&mut shard(), load), expected, "{name}");
        }
    }

    #[test]
    fn a_growing_load_is_detected_early() {
        let mut shard = shard();
        let mut turns =
            (1..1000).map(|took| (took, shard.record_turn(ms(took), NOTHING, Instant::ZERO)));
        let begins = turns.find(|(_, has_changed)| *has_changed);
        assert_eq!(begins, Some((60, true)));
    }

    #[test]
    fn an_overload_ends_when_other_time_has_made_up_for_it() {
        let loads: [(&str, Load, Option<u64>); 5] = [
            ("prompt", &[(25, 0)], Some(4000)),
            ("little to do", &[(1, 24)], Some(3976)),
            ("better than before, and not good yet", &[(26, 0)], None),
            ("above the bound, and as much rest", &[(60, 60)], None),
            ("above the bound, and more rest", &[(60, 100)], Some(15_740)),
        ];
        for (name, load, expected) in loads {
            let mut shard = shard();
            assert_eq!(changes_after(&mut shard, &[(125, 0)]), Some(500));
            assert_eq!(changes_after(&mut shard, load), expected, "{name}");
            assert_eq!(shard.is_active, expected.is_none(), "{name}");
        }
    }

    #[test]
    fn overload_begins_later_during_startup() {
        let start = Instant::from_secs(1);
        for (first_at, expected) in [
            (None, 4020),
            (Some(start), 4020),
            // The grace period is over.
            (Some(Instant::ZERO), 540),
        ] {
            let mut shard = Overload::new(Some(OverloadSettings::default()));
            if let Some(at) = first_at {
                shard.record_connect(at);
            }
            if first_at == Some(Instant::ZERO) {
                shard.start_up_ends_at = Some(start);
            }
            let begins = changes_after(&mut shard, &[(60, 0)]);
            assert_eq!(begins, Some(expected), "{first_at:?}");
        }
    }

    #[test]
    fn without_settings_nothing_is_an_overload() {
        assert_eq!(
            changes_after(&mut Overload::new(None), &[(3_600_000, 0)]),
            None
        );
    }
}
