//! What a queue needs from other shards: storing its dead letters, and refusing its publishers.

use std::sync::Arc;

use shard_topics::SessionIndex;

use super::{FullQueues, StreamAction, StreamHandler};
use crate::interface::{StreamBody, StreamStats};
use crate::settings::{dead_letter_name, dead_letter_owner};

impl StreamHandler<'_> {
    /// Announces whether a queue that this shard leads is full, and sends its exhausted messages on.
    pub(super) fn run_queue(&mut self, index: SessionIndex) -> Option<()> {
        let leader = self.streams.leaders.at(index)?;
        let (name, head) = (Arc::clone(&leader.name), leader.log.head);
        if let Some((id, records)) = leader.poll_transfer(|| self.rng.next() | 1, self.now) {
            self.ask_leader(
                dead_letter_name(&name),
                (id, 0),
                StreamBody::Append(records),
            );
        }
        self.note_depth(&name, (head.messages, head.bytes))
    }

    /// Ends outdated blocks, and asks the leaders on other nodes whether their queues are full.
    pub(super) fn watch_full_queues(&mut self) {
        let pressure = self.store.journal().pressure();
        for notice in self.streams.full.retain(self.catalog, pressure) {
            self.actions.push(StreamAction::Block(notice));
        }
        let streams = &*self.streams;
        let remote = self.catalog.names().filter(|name| {
            self.catalog
                .find(name)
                .is_some_and(|it| FullQueues::is_watched(it, pressure))
                && streams.leaders.find(name).is_none()
                && self.home(name).0 == self.info.shard
        });
        for name in remote.cloned().collect::<Vec<_>>() {
            self.ask_leader(name, (FullQueues::REQUESTER, 0), StreamBody::Stats);
        }
    }

    /// Takes a report if it answers one of the requests above.
    pub(super) fn handle_queue_report(
        &mut self,
        name: &str,
        requester: u64,
        stats: &StreamStats,
    ) -> Option<()> {
        if requester == FullQueues::REQUESTER {
            return self.note_depth(name, (stats.messages, stats.bytes));
        }
        let leaders = &mut self.streams.leaders;
        let index = leaders.find(dead_letter_owner(name)?)?;
        leaders.at(index)?.confirm_transfer(requester);
        self.wake_leader(index);
        Some(())
    }

    fn note_depth(&mut self, name: &str, depth: (u64, u64)) -> Option<()> {
        let pressure = self.store.journal().pressure();
        let streams = &mut *self.streams;
        let notice = streams
            .full
            .update(self.catalog.find(name)?, depth, pressure)?;
        self.actions.push(StreamAction::Block(notice));
        Some(())
    }
}
