//! Drives one real engine with random timing and injected defects.
//!
//! It follows the engine's contract exactly: unconsumed bytes are fed again, a paused connection is
//! neither read nor reported closed, pending bytes are sent before a close, and an invalidated key
//! is never used again. All other timing, repetition and fragmentation is random.

mod connection;
mod control;
mod drops;
mod feed;
mod inject;
mod offers;
mod perform;
mod store;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use shard_engine::{
    ConnectionKey, ControlOutput, Engine, Input, ListenerId, ListenerSettings, Outputs, RequestId,
    RingMessage, ShardInfo,
};
use shard_testkit::{ReadState, shard_id};
use shard_topics::RouteVersions;
use store_memory::Opened;
use wire_message::{Instant, Seed, ShardId};

use self::connection::{Closing, Connection};
use self::control::Reply;
use crate::context::SimContext;
use crate::history::ClientNumber;
use crate::links::LinkId;
use crate::plan::IDLE_PER_MILLE;
use crate::property::check_invariants;
use crate::rings::{Feedback, Slot};
use crate::system_clock::ShardClock;
use crate::violation::{Checked, ensure};

/// Entries taken from a ring in one turn.
const ENTRIES_PER_TURN_MAX: usize = 16;

/// Time a peer has to read the remaining bytes of a closing connection.
const CLOSE_GRACE: Duration = Duration::from_secs(5);

/// A shard's engine and driver state.
#[derive(Debug)]
pub(crate) struct Driver {
    shard: ShardId,
    engine: Engine,
    clock: ShardClock,
    outputs: Outputs,
    connections: BTreeMap<ConnectionKey, Connection>,
    closing: Vec<Closing>,
    /// Transports that wait to be accepted.
    backlog: Vec<LinkId>,
    /// Free slots per ring, as the engine knows them.
    free_slots: Vec<usize>,
    /// Engine reports to the control plane.
    reports: Vec<ControlOutput>,
    /// Pending control plane replies.
    replies: Vec<Reply>,
    /// Requests with a forged reply, whose real reply must be discarded.
    forged: Vec<(ShardId, RequestId)>,
    /// Forged answers that the engine gets next.
    forged_inputs: Vec<Input>,
    /// Whether the engine has reported that it stopped.
    has_stopped: bool,
    /// When the last turn was.
    last_turn: Instant,
    /// Messages dropped at a queue limit.
    dropped: u64,
    /// Drops per client, as last reported by the engine.
    drops: BTreeMap<ClientNumber, u64>,
}

impl Driver {
    /// A shard without connections.
    pub(crate) fn new(
        shard: ShardId,
        versions: Arc<RouteVersions>,
        opened: Option<Opened>,
        context: &mut SimContext,
    ) -> Self {
        let settings = Arc::new(context.plan.settings.clone());
        let shards = context.plan.shards;
        let seed = opened.map_or(Seed(context.plan.seed), |opened| opened.seed);
        let info = ShardInfo {
            shard,
            shards,
            seed,
            versions,
            rng_seed: context.rng.number(),
            clock: context.system_clock(),
            store: opened.map(|opened| opened.first),
        };
        let engine = Engine::new(settings, info, context.time());
        Self {
            shard,
            engine,
            clock: ShardClock::new(context.system_clock(), context.time()),
            outputs: Outputs::default(),
            connections: BTreeMap::new(),
            closing: Vec::new(),
            backlog: Vec::new(),
            free_slots: vec![0; shards],
            reports: Vec::new(),
            replies: Vec::new(),
            forged: Vec::new(),
            forged_inputs: Vec::new(),
            has_stopped: false,
            last_turn: context.now,
            dropped: 0,
            drops: BTreeMap::new(),
        }
    }

    /// A client has connected to this shard's listener.
    pub(crate) fn connect(&mut self, link: LinkId) {
        self.backlog.push(link);
    }

    /// Reports slow turns until the engine is overloaded.
    pub(crate) fn overload(&mut self) {
        while !self.engine.is_overloaded() {
            self.engine
                .record_turn(Duration::from_secs(1), Duration::ZERO);
        }
    }

    /// Runs one turn in the runtime's stage order, randomly deferring stages.
    pub(crate) fn turn(&mut self, context: &mut SimContext) -> Checked {
        let idle = context.now.since(self.last_turn);
        self.last_turn = context.now;
        self.engine.record_turn(Duration::ZERO, idle);
        self.check_wall_clock(context);
        let stages: [fn(&mut Self, &mut SimContext) -> Checked; 9] = [
            Self::accept,
            Self::feed_all,
            Self::drain_rings,
            Self::poll_control,
            Self::poll_store,
            Self::run_timers,
            Self::report_sent,
            Self::report_room,
            Self::end_turn,
        ];
        for stage in stages {
            let stall = context.plan.stall;
            if !context.rng.chance(stall) {
                stage(self, context)?;
                self.record_drops(context)?;
            }
        }
        Ok(())
    }

    /// The engine's next timeout, on the process's clock.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.engine.next_timeout()
    }

    /// Reconfigures the only listener.
    pub(crate) fn listen(&mut self, settings: ListenerSettings) {
        self.engine.listen(ListenerId::default(), settings);
    }

    /// Gives the engine an input outside of a turn.
    pub(crate) fn input(&mut self, input: Input, context: &mut SimContext) -> Checked {
        self.engine
            .handle_input(input, context.time(), &mut self.outputs);
        self.perform(context)?;
        while let Some(forged) = self.forged_inputs.pop() {
            self.engine
                .handle_input(forged, context.time(), &mut self.outputs);
            self.perform(context)?;
        }
        Ok(())
    }

    /// Takes the engine's reports to the control plane.
    pub(crate) fn take_reports(&mut self) -> Vec<ControlOutput> {
        core::mem::take(&mut self.reports)
    }

    fn check_wall_clock(&mut self, context: &mut SimContext) {
        let (system, time) = (context.system_clock(), context.time());
        if let Some(clock) = self.clock.check(system, &mut self.engine, time) {
            context.log(format_args!("shard {} has {clock:?}", self.shard));
            context.stats.clock_jumps += 1;
            if let Some(storage) = &mut context.storage {
                storage.set_clock(clock);
            }
        }
    }

    fn accept(&mut self, context: &mut SimContext) -> Checked {
        for link in core::mem::take(&mut self.backlog) {
            let peer = context.links[link].peer;
            let listener = ListenerId(0);
            if let Ok(key) = self.engine.accepted(listener, peer, context.time()) {
                self.add(key, Connection::new(link), context)?;
            } else {
                let now = context.now;
                context.links.close_by_broker(link, now, &mut context.rng);
            }
            self.perform(context)?;
        }
        Ok(())
    }

    fn add(
        &mut self,
        key: ConnectionKey,
        connection: Connection,
        context: &mut SimContext,
    ) -> Checked {
        let (shard, link) = (self.shard, connection.link);
        context.log(format_args!("shard {shard}: {link:?} is {key:?}"));
        let previous = self.connections.insert(key, connection);
        ensure(previous.is_none(), "contract", || {
            format!("key {key:?} was given out twice")
        })
    }

    fn drain_rings(&mut self, context: &mut SimContext) -> Checked {
        for index in 0..context.plan.shards {
            let from = shard_id(index);
            while let Some(feedback) = context.rings.next_answer(from, self.shard, context.now) {
                context.progress += 1;
                match feedback {
                    Feedback::Answer(answer) if self.is_forged(from, &answer) => {}
                    Feedback::Answer(answer) => {
                        self.input(Input::Answer { from, answer }, context)?;
                    }
                    Feedback::Durable(through) => {
                        self.input(Input::Durable { from, through }, context)?;
                    }
                }
            }
            for _ in 0..=context.rng.below(ENTRIES_PER_TURN_MAX) {
                let slot = context.rings.next_entry(from, self.shard, context.now);
                let Some(slot) = slot else { break };
                context.progress += 1;
                self.take_entry(from, slot, context)?;
            }
        }
        Ok(())
    }

    fn take_entry(
        &mut self,
        from: ShardId,
        (entry, handover_state): Slot,
        context: &mut SimContext,
    ) -> Checked {
        match (entry, handover_state) {
            (RingMessage::Handover(handover), Some(handover_state)) => {
                let key = self.engine.accept_handover(&handover, context.time());
                let mut connection = Connection::new(handover_state.link);
                connection.unread.bytes = handover_state.rest;
                connection.unread.state = ReadState::Again;
                self.add(key, connection, context)?;
                self.perform(context)
            }
            (entry, _) => self.input(Input::Entry { from, entry }, context),
        }
    }

    fn run_timers(&mut self, context: &mut SimContext) -> Checked {
        let is_due = self.next_timeout().is_some_and(|due| due <= context.time());
        // Early and repeated calls must be harmless.
        if is_due || context.rng.chance(50) {
            self.engine
                .handle_timeout(context.time(), &mut self.outputs);
            self.perform(context)?;
        }
        Ok(())
    }

    /// Ends the engine's turn, then flushes output and completes pending closes.
    fn end_turn(&mut self, context: &mut SimContext) -> Checked {
        self.engine.end_turn(context.time(), &mut self.outputs);
        check_invariants(&self.engine, context.plan.tenancy, &mut context.findings);
        self.send_offers(context);
        if self.engine.waits_for_idle() && context.rng.chance(IDLE_PER_MILLE) {
            self.engine.handle_idle();
        }
        self.perform(context)?;
        let now = context.now;
        for index in 0..context.plan.shards {
            let to = shard_id(index);
            context
                .rings
                .send_watermark(self.shard, to, now, &mut context.rng);
        }
        for connection in self.connections.values_mut() {
            connection.flush(context);
        }
        self.closing.retain_mut(|closing| !closing.flush(context));
        Ok(())
    }

    /// Reports the send completions of earlier turns.
    fn report_sent(&mut self, context: &mut SimContext) -> Checked {
        let keys: Vec<ConnectionKey> = self.connections.keys().copied().collect();
        for key in keys {
            let Some(connection) = self.connections.get_mut(&key) else {
                continue;
            };
            let bytes = core::mem::take(&mut connection.unreported);
            if bytes > 0 {
                self.input(
                    Input::Sent {
                        connection: key,
                        bytes,
                    },
                    context,
                )?;
            }
        }
        Ok(())
    }

    /// Tells the engine which of its outgoing rings have gained free slots.
    fn report_room(&mut self, context: &mut SimContext) -> Checked {
        for index in 0..context.plan.shards {
            let to = shard_id(index);
            let slots = context.rings.room(self.shard, to);
            if to != self.shard && slots > self.free_slots[index] {
                self.free_slots[index] = slots;
                self.input(Input::Room { to, slots }, context)?;
            }
        }
        Ok(())
    }

    /// Whether the engine has reported that it stopped.
    pub(crate) const fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Describes the pending work, for failure reports.
    pub(crate) fn state(&self) -> String {
        let waiting: Vec<&Connection> = self
            .connections
            .values()
            .filter(|connection| !connection.has_no_work())
            .collect();
        format!(
            "shard {}: {} closing, {waiting:?}",
            self.shard,
            self.closing.len()
        )
    }

    /// Whether no work is pending.
    pub(crate) fn has_no_work(&self) -> bool {
        self.replies.is_empty()
            && !self.engine.waits_for_idle()
            && self.backlog.is_empty()
            && self.closing.is_empty()
            && self.connections.values().all(Connection::has_no_work)
    }
}
