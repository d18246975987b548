//! Runs the shards and the store separately, so that each can stall.

use shard_engine::Engine;
use store_memory::Image;
use store_model::{Event, Operation};
use wire_message::{Instant, ShardId};

use super::{Item, Machine};

impl Machine {
    pub(crate) fn needs_turn(&self, shard: ShardId) -> bool {
        self.has_input[shard.index()] || self.rings.iter().any(|(_, to, _)| *to == shard)
    }

    /// Delivers a shard's ring entries and store events, and fires its timers.
    pub(crate) fn begin_turn(&mut self, shard: ShardId, now: Instant) {
        while let Some(index) = self.rings.iter().position(|(_, to, _)| *to == shard) {
            let (from, to, item) = self.rings.remove(index).expect("the index was just found");
            self.deliver(from, to, item, now);
        }
        let due = self.engines[shard.index()].next_timeout();
        if due.is_some_and(|due| due <= now) {
            self.call(shard, now, Engine::handle_timeout);
        }
    }

    pub(crate) fn end_turn(&mut self, shard: ShardId, now: Instant) {
        self.has_input[shard.index()] = false;
        self.call(shard, now, Engine::end_turn);
    }

    /// Runs a few steps of the store, and returns the operations that they synced.
    pub(crate) fn step_store(&mut self) -> Vec<Operation> {
        let mut synced = Vec::new();
        if !self.store.step() {
            return synced;
        }
        while self.rng.chance(600) {
            self.store.step();
        }
        for shard in self.shards() {
            while let Some(event) = self.store.poll(shard) {
                if let Event::Durable { through } = &event {
                    let batches = self
                        .unsynced
                        .extract_if(.., |it| it.0 == shard && it.1.0 <= through.0);
                    synced.extend(batches.flat_map(|(_, _, operations)| operations));
                }
                self.rings.push_back((shard, shard, Item::Store(event)));
            }
        }
        synced
    }

    /// Everything that is written, synced or not.
    pub(crate) fn image(&self) -> &Image {
        self.store.image()
    }
}
