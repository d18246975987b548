//! One hierarchical timing wheel.

mod level;
#[cfg(test)]
mod tests;

use level::{Level, SLOT_BITS, SLOTS};
use wire_message::Instant;

/// A tick is 2^23 ns (8.4 ms): close to 10 ms, and computed with a shift instead of a division.
const TICK_BITS: u32 = 23;

/// Five levels of 256 slots reach 2^40 ticks: 292 years of the process's clock.
const LEVELS: usize = 5;

const TICK_MAX: u64 = (1 << (SLOT_BITS * 5)) - 1;

/// A timer, 16 bytes.
#[derive(Clone, Copy, Debug)]
struct Entry {
    tick: u64,
    token: u64,
}

const _: () = assert!(size_of::<Entry>() == 16);

/// The timers of one shard, each of which returns a token when it fires.
///
/// A tick is 8.4 ms (2^23 ns). A timer never fires early, and at most one tick late if polled on time. Scheduling and
/// firing take amortized O(1): a timer cascades at most once for each of the four upper levels, whose slots span 2.1 s,
/// 9.2 min, 39 h and 1.1 years. Timers fire in tick order; within a tick the order is unspecified but deterministic.
///
/// Timers cannot be cancelled. The owner stores the actual deadline and reschedules a timer that fires before it, so a
/// keep-alive costs nothing per packet.
///
/// An entry takes 16 bytes, 17 with its share of the block that holds it.
#[derive(Debug)]
pub struct Wheel {
    levels: [Level; LEVELS],
    /// All timers before this tick have fired.
    current: u64,
    /// The upper level whose current slot is cascading to lower levels; 0: none.
    cascading: usize,
    len: usize,
    spare: Vec<Vec<Entry>>,
}

impl Wheel {
    /// Creates an empty wheel at time `now`.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self {
            levels: core::array::from_fn(|_| Level::new()),
            current: (now.as_nanos() >> TICK_BITS).min(TICK_MAX),
            cascading: 0,
            len: 0,
            spare: Vec::new(),
        }
    }

    /// Number of timers.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether no timer is scheduled.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Schedules `token` to fire at `at`, or immediately if that is in the past.
    ///
    /// Deadlines are clamped to 292 years after the clock's start.
    pub fn schedule(&mut self, at: Instant, token: u64) {
        let tick = at
            .as_nanos()
            .div_ceil(1 << TICK_BITS)
            .clamp(self.current, TICK_MAX);
        self.place(Entry { tick, token });
        self.len += 1;
    }

    /// The next token due at `now`; `None` if there is none or `budget` is exhausted.
    ///
    /// Each fired or cascaded timer costs one unit of budget, which bounds the work per turn. If work remains,
    /// [`Wheel::next_due`] reports it as due. The caller may schedule timers between calls.
    pub fn poll(&mut self, now: Instant, budget: &mut usize) -> Option<u64> {
        let now = now.as_nanos() >> TICK_BITS;
        while *budget > 0 {
            let slot = slot_of(self.current, 0);
            if self.current <= now
                && let Some(entry) = self.levels[0].pop(slot, &mut self.spare)
            {
                *budget -= 1;
                self.len -= 1;
                return Some(entry.token);
            }
            if self.cascading > 0 {
                *budget -= 1;
                self.cascade_one();
                continue;
            }
            match self.next_slot() {
                Some((level, tick)) if tick <= now => {
                    self.current = tick;
                    self.cascading = level;
                }
                Some(_) | None => {
                    // No slot starts in between, so nothing has to move.
                    self.current = self.current.max(now.min(TICK_MAX));
                    return None;
                }
            }
        }
        None
    }

    /// When to call [`Wheel::poll`] next; `None` if the wheel is empty.
    ///
    /// Never later than the next deadline. It is earlier if timers must cascade first, at most once per idle 2.1 s.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        let tick = if self.cascading > 0 || !self.levels[0].is_slot_empty(slot_of(self.current, 0))
        {
            self.current
        } else {
            self.next_slot()?.1
        };
        Some(Instant::from_nanos(tick << TICK_BITS))
    }

    /// Moves one timer of the cascading slot to a lower level.
    fn cascade_one(&mut self) {
        let level = self.cascading;
        let slot = slot_of(self.current, level);
        match self.levels[level].pop(slot, &mut self.spare) {
            Some(entry) => self.place(entry),
            None => self.cascading = 0,
        }
    }

    /// Inserts an entry at the level of the highest byte in which its tick differs from the current one.
    fn place(&mut self, entry: Entry) {
        let differing = (entry.tick ^ self.current) | 1;
        let level = (differing.ilog2() / SLOT_BITS) as usize;
        self.levels[level].push(slot_of(entry.tick, level), entry, &mut self.spare);
    }

    /// The next slot in use after the current ones, and the tick at which it starts.
    fn next_slot(&self) -> Option<(usize, u64)> {
        // A level's slots all lie within one slot of the level above: the lowest level comes first.
        self.levels.iter().enumerate().find_map(|(number, level)| {
            let slot = level.next_after(slot_of(self.current, number))?;
            let shift = SLOT_BITS * u32::try_from(number).expect("there are five levels");
            let above = self.current >> shift >> SLOT_BITS << SLOT_BITS;
            Some((number, (above | slot as u64) << shift))
        })
    }
}

/// A level's slot number is one byte of the tick.
const fn slot_of(tick: u64, level: usize) -> usize {
    tick.to_le_bytes()[level] as usize
}

const _: () = assert!(SLOTS == 1 << u8::BITS, "a byte of the tick names a slot");
