//! Reads of the local store: a log's state at startup, a new leader's sessions, and entries for a lagging follower.

use store_model::{Answer, Event, LogState, Number, Read, RequestId, Sequence, SessionsChunk};
use wire_message::Instant;

use super::tail::Tail;
use super::{ReplicatedStore, Slot, StoreEvent};
use crate::channel::Channels;
use crate::log::{Log, LogId};
use crate::map::{PartitionId, Version};
use crate::protocol::Input;
use crate::replica::Replica;

/// What a read is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    /// Entries from an index on.
    Entries(PartitionId, u64),
    Journal(RequestId),
    /// In a leader epoch, the sessions after a number.
    Sessions(PartitionId, Version, Number),
    State(PartitionId),
}

impl ReplicatedStore {
    /// Begins to load a partition, whose writes come in batches after `after`. Returns the lowest number that they may use.
    pub fn load(&mut self, id: PartitionId, after: Sequence) -> Number {
        if let Some(term) = self.slots.get_mut(&id).and_then(|it| it.term.as_mut()) {
            term.after = after;
            let first = Purpose::Sessions(id, term.epoch, Number(0).in_partition(id.0));
            self.begin_read(first);
        }
        self.next_number
    }

    pub(super) fn begin_read(&mut self, purpose: Purpose) {
        let read = match purpose {
            Purpose::Sessions(id, _, after) => Read::Sessions {
                after: Some(after),
                until: Some(Number::partition_end(id.0)),
            },
            Purpose::State(id) => Read::LogState { partition: id.0 },
            Purpose::Entries(..) | Purpose::Journal(_) => {
                unreachable!("these come with their read")
            }
        };
        self.disk.read(purpose, read);
    }

    pub(super) fn handle_answer(
        &mut self,
        id: RequestId,
        answer: Answer,
        now: Instant,
        channels: &mut Channels,
    ) {
        let Some(purpose) = self.disk.complete_read(id) else {
            return;
        };
        match (purpose, answer) {
            (Purpose::Journal(id), answer) => self
                .events
                .push_back(StoreEvent::Journal(Event::Answer(id, answer))),
            (Purpose::Entries(id, first), answer) => {
                let entries = if let Answer::Log(entries) = answer {
                    entries
                } else {
                    Vec::new()
                };
                if let Some(slot) = self.slots.get_mut(&id) {
                    slot.tail.send_read(first, &entries, channels);
                }
            }
            (Purpose::Sessions(id, epoch, _), Answer::Sessions(page)) => {
                self.handle_page(id, epoch, page);
            }
            (Purpose::State(id), Answer::LogState(state)) => {
                self.create_replica(id, state);
                if let Some(map) = self.map.clone() {
                    self.step(id, Input::Map(&map), now, channels);
                }
            }
            (Purpose::Sessions(..) | Purpose::State(_), _) => self.failed_reads.push(purpose),
        }
    }

    fn handle_page(&mut self, id: PartitionId, epoch: Version, page: SessionsChunk) {
        let term = self.slots.get_mut(&id).and_then(|it| it.term.as_mut());
        let Some(term) = term.filter(|it| it.epoch == epoch) else {
            return;
        };
        self.events.push_back(StoreEvent::Sessions(page.sessions));
        match page.after {
            Some(after) => self.begin_read(Purpose::Sessions(id, epoch, after)),
            None => term.is_loaded = true,
        }
    }

    fn create_replica(&mut self, id: PartitionId, state: LogState) {
        let tail = Tail::new(id, state.applied, state.unapplied);
        let start = |(epoch, index)| LogId {
            epoch: Version(epoch),
            index,
        };
        let epochs = state.epochs.into_iter().map(start).collect();
        let log = Log::recover(epochs, tail.last(), state.applied);
        let replica = Replica::new(self.member, id, self.lag_timeout, log);
        self.slots.insert(
            id,
            Slot {
                replica,
                tail,
                term: None,
            },
        );
    }
}
