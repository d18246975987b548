//! The simulation context: clock, random numbers, transports, rings and history.

use core::fmt::Arguments;
use core::time::Duration;

use store_memory::Rng;
use store_model::WallClock;
use wire_message::Instant;

use crate::action::Action;
use crate::client::Recorder;
use crate::defect::Defect;
use crate::history::History;
use crate::known_fault::Findings;
use crate::links::Links;
use crate::monitor::Monitors;
use crate::plan::Plan;
use crate::process::Process;
use crate::rings::Rings;
use crate::stats::Stats;
use crate::storage::Storage;
use crate::system_clock::ClockSteps;
use crate::trace::Trace;

/// Time that shards take to see that the disk has caught up.
pub(crate) const DISK_GRACE: Duration = Duration::from_secs(2);

/// State shared by drivers and clients.
#[derive(Debug)]
pub(crate) struct SimContext {
    /// The clock.
    pub(crate) now: Instant,
    /// The broker's process.
    pub(crate) process: Process,
    pub(crate) clock_steps: ClockSteps,
    /// Its store, if it has one.
    pub(crate) storage: Option<Storage>,
    /// The action that drains the buffer of the rules, if there is one.
    pub(crate) action: Option<Action>,
    pub(crate) rng: Rng,
    /// Until when messages waiting for the disk may be dropped.
    behind_until: Instant,
    /// The parameters of a run.
    pub(crate) plan: Plan,
    pub(crate) links: Links,
    pub(crate) rings: Rings,
    /// What the clients saw.
    pub(crate) history: History,
    /// Checks on engine output.
    pub(crate) monitors: Monitors,
    /// Recent events.
    pub(crate) trace: Trace,
    pub(crate) stats: Stats,
    /// What the known faults have violated.
    pub(crate) findings: Findings,
    /// Whether faults have ended and all messages are delivered.
    pub(crate) is_quiescent: bool,
    /// Whether the broker was told to stop.
    pub(crate) is_stopping: bool,
    /// Progress counter of bytes, packets and entries, used to detect quiescence.
    pub(crate) progress: u64,
    /// The number of the current event of the faults phase.
    pub(crate) step: usize,
}

impl SimContext {
    /// The context before the first event.
    pub(crate) fn new(plan: Plan, is_traced: bool) -> Self {
        let now = Instant::from_secs(1);
        Self {
            now,
            process: Process::first(now),
            clock_steps: ClockSteps::new(plan.seed, plan.has_clock_steps()),
            behind_until: now,
            storage: None,
            action: Action::new(&plan),
            rng: Rng::new(plan.seed.wrapping_mul(0x9e37_79b9) ^ 0xabcd),
            links: Links::default(),
            rings: Rings::new(plan.shards, plan.ring_entries, plan.ring_delay),
            history: History::default(),
            monitors: Monitors::default(),
            trace: Trace::new(is_traced),
            stats: Stats::default(),
            findings: Findings::default(),
            is_quiescent: false,
            is_stopping: false,
            progress: 0,
            step: 0,
            plan,
        }
    }

    /// The time of the process's clock.
    pub(crate) const fn time(&self) -> Instant {
        self.process.time(self.now)
    }

    /// The machine's wall clock.
    pub(crate) fn system_clock(&self) -> WallClock {
        self.clock_steps.system_clock(0, self.process.clock())
    }

    /// Sometimes steps the wall clock.
    pub(crate) fn draw_clock_step(&mut self) {
        if let Some((_, step_ms)) = self.clock_steps.draw(1, 2) {
            self.log(format_args!("the wall clock steps by {step_ms} ms"));
            self.history.clock_step = self.clock_steps.size();
        }
    }

    /// Where clients record what happens now.
    pub(crate) const fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            now: self.now,
            history: &mut self.history,
            trace: &mut self.trace,
        }
    }

    /// Adds a line to the trace.
    pub(crate) fn log(&mut self, text: Arguments<'_>) {
        self.trace.line(self.now, text);
    }

    /// Whether store reads and writes may currently fail.
    pub(crate) const fn may_disk_fail(&self) -> bool {
        self.storage.is_some() && !self.is_quiescent
    }

    /// Whether overload protection may refuse a client.
    pub(crate) const fn may_be_overloaded(&self) -> bool {
        self.plan.overloads > 0 && !self.is_quiescent
    }

    /// Whether the store lags, or did so recently.
    pub(crate) fn is_disk_behind(&mut self) -> bool {
        let grace = self.plan.settings.store_wait_max + DISK_GRACE;
        if self.storage.as_ref().is_some_and(Storage::is_behind) {
            self.behind_until = self.now + grace;
        }
        self.now < self.behind_until
    }

    /// Whether to inject `defect` now.
    pub(crate) fn injects(&mut self, defect: Defect, per_mille: u32) -> bool {
        self.plan.defect == Some(defect) && self.rng.chance(per_mille)
    }
}
