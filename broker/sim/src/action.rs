//! A model of the action that drains a standalone broker's buffer, and of its target.
//!
//! As in the broker, an entry reaches the action from its shard or with its batch, whichever comes first. One that the action
//! confirms before the store has claimed it is never written, and its publisher is acknowledged without a sync.

use core::ops::ControlFlow;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use shard_engine::Engine;
use store_memory::{Image, Rng};
use store_model::{Batch, BufferKey, Number, Operation, Release, SharedAppend, walk_buffer};
use wire_message::{Instant, ShardId};

use crate::defect::Defect;
use crate::plan::Plan;
use crate::rules::BUFFER;
use crate::stats::Stats;
use crate::storage::Storage;

/// The action of the running process, and what the target has got from all processes.
#[derive(Debug)]
pub(crate) struct Action {
    rng: Rng,
    /// The longest time of each hop: from a shard to the action, to the target, and back.
    delay: Duration,
    /// Offers on their way to the action. Full: the others stay with their shards.
    offers_max: usize,
    /// Whether [`Defect::ConfirmedEarly`] is injected.
    confirms_early: bool,
    is_down: bool,
    /// The output of each entry that has reached the target. One that a crash has repeated is here once.
    target: Vec<Box<[u8]>>,
    /// The positions of these entries, unless a later process has reused them.
    reached: BTreeSet<Number>,
    volatile: Volatile,
}

/// What ends with the process.
#[derive(Debug, Default)]
struct Volatile {
    offers: VecDeque<(Instant, Arc<SharedAppend>)>,
    next_position: u64,
    unfinished: BTreeMap<Number, Entry>,
    /// Finished entries that the store must delete.
    releases: Vec<Number>,
    /// The shards that have new confirmations.
    woken: BTreeSet<ShardId>,
}

#[derive(Debug)]
struct Entry {
    output: Box<[u8]>,
    /// `None` if an earlier process has stored it.
    shared: Option<Arc<SharedAppend>>,
    /// Whether its batch has left the shard.
    is_submitted: bool,
    /// Whether this process has sent it, so that the target's reply is next.
    is_sent: bool,
    due: Instant,
}

impl Action {
    /// The action of a run, if it has one.
    pub(crate) fn new(plan: &Plan) -> Option<Self> {
        let mut rng = Rng::new(!plan.seed);
        plan.has_action().then(|| Self {
            delay: Duration::from_millis(rng.pick(&[0, 0, 1, 50])),
            offers_max: rng.pick(&[2, 1024, 1024]),
            rng,
            confirms_early: plan.defect == Some(Defect::ConfirmedEarly),
            is_down: false,
            target: Vec::new(),
            reached: BTreeSet::new(),
            volatile: Volatile::default(),
        })
    }

    /// Begins with the entries that earlier processes have left in the store.
    pub(crate) fn start(&mut self, storage: &Storage, now: Instant, stats: &mut Stats) {
        self.volatile = Volatile {
            next_position: storage.opened().first.0,
            ..Volatile::default()
        };
        for (position, output) in stored_entries(storage.image()) {
            stats.recovered_outputs += 1;
            let entry = Entry {
                output,
                shared: None,
                is_submitted: true,
                is_sent: false,
                due: now,
            };
            self.volatile.unfinished.insert(position, entry);
        }
    }

    /// Sets whether the target takes nothing.
    pub(crate) const fn set_down(&mut self, is_down: bool) {
        self.is_down = is_down;
    }

    /// Whether it has finished all entries that it has been offered.
    pub(crate) fn is_idle(&self) -> bool {
        self.volatile.offers.is_empty() && self.volatile.unfinished.is_empty()
    }

    /// Sometimes takes the target down, or brings it back.
    pub(crate) fn draw_outage(&mut self) {
        self.is_down ^= self.rng.chance(if self.is_down { 4 } else { 2 });
    }

    /// Takes a shard's new entries, as far as there is room.
    pub(crate) fn take_offers(&mut self, engine: &mut Engine, now: Instant) {
        while self.volatile.offers.len() < self.offers_max
            && engine.has_offers()
            && let Some(entry) = engine.next_offer()
        {
            let due = now + self.rng.delay(self.delay);
            self.volatile.offers.push_back((due, entry));
        }
    }

    /// Takes the entries of a batch that goes to the store, as the store's writer reports them.
    pub(crate) fn take_batch(&mut self, batch: &Batch, now: Instant) {
        for operation in &batch.operations {
            if let Operation::Append(shared) = operation {
                self.place(shared, now);
                let unfinished = &mut self.volatile.unfinished;
                if let Some(entry) = shared.position().and_then(|it| unfinished.get_mut(&it)) {
                    entry.is_submitted = true;
                }
            }
        }
    }

    /// Sends the entries that are due, and finishes those that the target has answered.
    pub(crate) fn step(&mut self, now: Instant, stats: &mut Stats) {
        while let Some((_, shared)) = self.volatile.offers.pop_front_if(|(due, _)| *due <= now) {
            self.place(&shared, now);
        }
        if self.confirms_early {
            let unsent = self.volatile.unfinished.values().filter(|it| !it.is_sent);
            for shared in unsent.filter_map(|it| it.shared.as_ref()) {
                stats.defects_injected += u64::from(!shared.is_confirmed());
                self.volatile.woken.extend(shared.confirm(false).awaited_by);
            }
        }
        if self.is_down {
            return;
        }
        for (position, entry) in &mut self.volatile.unfinished {
            if !entry.is_sent && entry.due <= now {
                (entry.is_sent, entry.due) = (true, now + self.rng.delay(self.delay));
                if self.reached.insert(*position) {
                    self.target.push(entry.output.clone());
                }
            }
        }
        let unfinished = &mut self.volatile.unfinished;
        let answered = unfinished.extract_if(.., |_, it| it.is_sent && it.due <= now);
        for (position, entry) in answered.collect::<Vec<_>>() {
            self.finish(position, &entry, stats);
        }
    }

    /// Whether a shard has new confirmations. Only a later one counts from now on.
    pub(crate) fn take_confirmations(&mut self, shard: ShardId) -> bool {
        self.volatile.woken.remove(&shard)
    }

    /// The finished entries that the store must delete, if there are any.
    pub(crate) fn take_release(&mut self) -> Option<Release> {
        let positions = core::mem::take(&mut self.volatile.releases);
        (!positions.is_empty()).then(|| Release {
            action: BUFFER.into(),
            positions,
        })
    }

    /// The outputs that have reached the target.
    pub(crate) fn target(&self) -> &[Box<[u8]>] {
        &self.target
    }

    /// Whether the stored entry at a position has reached the target.
    pub(crate) fn has_reached_target(&self, position: Number) -> bool {
        self.reached.contains(&position)
    }

    fn place(&mut self, shared: &Arc<SharedAppend>, now: Instant) {
        if shared.is_placed() {
            return;
        }
        let position = Number(self.volatile.next_position);
        self.volatile.next_position += 1;
        shared.place(position);
        self.reached.remove(&position);
        let entry = Entry {
            output: shared.append.output.clone(),
            shared: Some(Arc::clone(shared)),
            is_submitted: false,
            is_sent: false,
            due: now + self.rng.delay(self.delay),
        };
        self.volatile.unfinished.insert(position, entry);
    }

    fn finish(&mut self, position: Number, entry: &Entry, stats: &mut Stats) {
        let Some(shared) = &entry.shared else {
            return self.volatile.releases.push(position);
        };
        // Any entry may be a barrier: the broker finds them by a hash.
        let confirmation = shared.confirm(self.rng.chance(30));
        self.volatile.woken.extend(confirmation.awaited_by);
        if confirmation.needs_release {
            stats.released_outputs += 1;
            self.volatile.releases.push(position);
        } else {
            stats.unwritten_outputs += 1;
            let has_waited = confirmation.awaited_by.is_some() && !entry.is_submitted;
            stats.awaited_outputs += u64::from(has_waited);
        }
    }
}

/// The position and output of each entry in the stored buffer.
pub(crate) fn stored_entries(image: &Image) -> Vec<(Number, Box<[u8]>)> {
    let mut entries = Vec::new();
    let start = BufferKey {
        action: BUFFER,
        position: Number(0),
    };
    _ = walk_buffer(image, start, &mut |position, entry| {
        entries.push((position, entry.expect("nothing damages it").output.into()));
        ControlFlow::Continue(())
    });
    entries
}
