//! Creating, loading and running the streams that this shard leads.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_replication::PartitionId;
use shard_topics::{Mark, Presence, SessionIndex, Subscription};
use store_model::{
    Answer, Number, Operation, PutSubscription, StoredSession, StreamDeclaration, StreamHead,
    StreamRecord, stream_name,
};
use wire_message::{FilterTarget, Instant, Message, MessageRef, Qos, TopicFilter};

use super::limits::LEASE_RECOVERY;
use super::{Leader, Lifecycle, Log, StreamAction, StreamHandler, Streams};
use crate::clients::to_record;
use crate::interface::Interested;
use crate::persistence::Persistence;
use crate::settings::dead_letter_owner;

/// A message that a queue has given up. It must be stored for publishing before [`Streams::await_dead_letter`].
pub(crate) struct DeadLetter {
    pub(crate) queue: Arc<str>,
    pub(crate) partition: Option<u16>,
    pub(crate) message: Arc<Message>,
}

impl Streams {
    /// The index under which a stream subscribes, if this shard leads it.
    pub(crate) fn find(&self, name: &str) -> Option<SessionIndex> {
        self.leaders.find(name)
    }

    /// Appends a message to a stream, if `is_new` says so for the stream's name and number.
    pub(crate) fn append(
        &mut self,
        index: SessionIndex,
        message: &MessageRef<'_>,
        is_new: impl FnOnce(&str, Number) -> bool,
        store: &mut Persistence,
        now: Instant,
    ) {
        let leader = self.leaders.at(index);
        if let Some(leader) = leader.filter(|it| is_new(&it.name, it.log.number)) {
            leader.append(message, now, store);
        }
    }

    /// Adds an imported record to the stream that is stored as `client`, if that has this ID.
    pub(crate) fn import(
        &mut self,
        client: &str,
        id: u64,
        record: StreamRecord,
        store: &mut Persistence,
    ) {
        let index = stream_name(client).and_then(|it| self.find(it));
        if let Some(leader) = index.and_then(|it| self.leaders.at(it)) {
            leader.import(id, record, store);
        }
    }

    /// Awaits more confirmations of a [`StreamAction::AnnounceFilter`].
    pub(crate) const fn expect_confirmations(&mut self, count: usize) {
        self.unconfirmed += count;
    }

    /// The next stream that has work.
    pub(crate) fn next_due(&mut self) -> Option<SessionIndex> {
        self.leaders.next_due()
    }

    /// Records that the journal has a queue's latest [`DeadLetter`].
    pub(crate) fn await_dead_letter(&mut self, index: SessionIndex, store: &mut Persistence) {
        if let Some(leader) = self.leaders.at(index) {
            leader.await_dead_letter(store);
        }
    }
}

impl StreamHandler<'_> {
    /// Loads a stream, and returns the interest that the owners of its filter must have.
    pub(crate) fn restore(
        &mut self,
        stored: &StoredSession,
        declaration: &StreamDeclaration,
    ) -> Option<Interested> {
        let (name, head) = (
            stream_name(stored.client.as_str())?,
            **stored.stream.as_ref()?,
        );
        if let Some(earlier) = self.streams.leaders.find(name) {
            // Another replica has quarantined that one, and created the stream again. Its messages stay in the store.
            self.unload(earlier);
        }
        let wall = self.store.clock().at(self.now);
        let lifecycle = Lifecycle::load(declaration, &head, wall);
        let index = self.insert(name.into(), stored.number, head, lifecycle);
        let filter = stored
            .subscriptions
            .first()
            .and_then(|it| TopicFilter::try_from(&*it.filter).ok());
        self.subscribe(index, filter?)
    }

    fn insert(
        &mut self,
        name: Arc<str>,
        number: Number,
        head: StreamHead,
        lifecycle: Lifecycle,
    ) -> SessionIndex {
        let (shard, now) = (self.info.shard, self.now);
        let may_be_leased = number.partition().is_some() && head.messages > 0;
        let dispatch_at = if may_be_leased {
            now + LEASE_RECOVERY
        } else {
            now
        };
        let declared = self.catalog.find(&name);
        let definition = declared.map(|it| lifecycle.effective(it));
        self.streams.arm(self.timers, now);
        self.streams.leaders.insert(|index| {
            let mut leader =
                Leader::new(name, Log::new(shard, index, number, head), now, dispatch_at);
            leader.definition = definition;
            leader.lifecycle = lifecycle;
            leader
        })
    }

    /// Creates an empty stream without a filter.
    pub(super) fn create(&mut self, name: Arc<str>) -> SessionIndex {
        let head = StreamHead {
            id: self.rng.next() | 1,
            ..StreamHead::default()
        };
        let index = self.insert(name, Number(0), head, Lifecycle::default());
        self.purge(index);
        index
    }

    /// Replaces a stream's session record, so that garbage collection deletes its messages.
    pub(super) fn purge(&mut self, index: SessionIndex) -> Option<()> {
        let name = Arc::clone(&self.streams.leaders.at(index)?.name);
        let (_, partition) = self.home(&name);
        let (leader, store) = (self.streams.leaders.at(index)?, &mut *self.store);
        let number = store.journal_mut().take_number();
        let session = partition.map_or(number, |it| number.in_partition(it.0));
        store.journal_mut().begin();
        if leader.log.number != Number(0) {
            store.push(Operation::DropSession {
                session: leader.log.number,
            });
        }
        store.push(leader.lifecycle.record(&name, session));
        if let Some(filter) = &leader.filter {
            store.push(put_filter(session, filter));
        }
        leader.restart(session, store);
        Some(())
    }

    pub(super) fn set_filter(
        &mut self,
        index: SessionIndex,
        filter: Option<&TopicFilter>,
    ) -> Option<()> {
        let leader =
            self.streams.leaders.at(index).filter(|it| {
                it.filter.as_ref() != filter && dead_letter_owner(&it.name).is_none()
            })?;
        let session = leader.log.number;
        if let Some(old) = leader.filter.take() {
            self.store.push(Operation::DropSubscription {
                session,
                filter: old.as_str().into(),
            });
            self.unsubscribe(index, session, &old);
        }
        self.store.push(put_filter(session, filter?));
        let interested = self.subscribe(index, filter?.clone())?;
        self.actions.push(StreamAction::AnnounceFilter(interested));
        Some(())
    }

    /// Counts an owner's confirmation of a stream's filter, and wakes all streams after the last one.
    pub(crate) fn confirm_filter(&mut self) {
        assert!(
            self.streams.unconfirmed > 0,
            "a confirmation is outstanding"
        );
        self.streams.unconfirmed -= 1;
        if self.streams.unconfirmed == 0 {
            for index in self.streams.leaders.indices() {
                self.wake_leader(index);
            }
        }
    }

    fn subscribe(&mut self, index: SessionIndex, filter: TopicFilter) -> Option<Interested> {
        let leader = self.streams.leaders.at(index)?;
        let (session, filter) = (Some(leader.log.number), leader.filter.insert(filter));
        let target = FilterTarget::Plain(TopicFilter::as_ref(filter));
        self.router
            .index_mut()
            .subscribe(target, index, subscription());
        Some(Interested::new(
            target,
            Mark::Persistent,
            Presence::Offline,
            session,
        ))
    }

    fn unsubscribe(&mut self, index: SessionIndex, session: Number, filter: &TopicFilter) {
        let target = FilterTarget::Plain(filter.as_ref());
        if let Some(id) = self.router.index().find(target) {
            self.router.index_mut().unsubscribe(id, index);
            let interested =
                Interested::new(target, Mark::Persistent, Presence::Offline, Some(session));
            self.actions.push(StreamAction::Withdraw(interested));
        }
    }

    pub(super) fn unload(&mut self, index: SessionIndex) {
        let leaders = &mut self.streams.leaders;
        leaders.count_discards(index, self.counters);
        if let Some(leader) = leaders.remove(index)
            && let Some(filter) = leader.filter
        {
            self.unsubscribe(index, leader.log.number, &filter);
        }
    }

    pub(crate) fn wake_leader(&mut self, index: SessionIndex) {
        self.streams.leaders.touch(index);
        self.wake();
    }

    /// Takes an answer of the store, unless the stream has been purged since.
    pub(crate) fn handle_read(
        &mut self,
        index: SessionIndex,
        number: Number,
        is_request: bool,
        answer: Answer,
    ) {
        if let Some(leader) = self
            .streams
            .leaders
            .at(index)
            .filter(|it| it.log.number == number)
        {
            let chunk = if let Answer::Stream(chunk) = answer {
                Some(*chunk)
            } else {
                None
            };
            leader.handle_chunk(chunk, is_request, self.store);
            self.wake_leader(index);
        }
    }

    /// Unloads the streams of partitions that this shard no longer leads.
    pub(crate) fn unload_partitions(&mut self, lost: &BTreeSet<PartitionId>) {
        for index in self.streams.leaders.indices() {
            let partition = self
                .streams
                .leaders
                .at(index)
                .and_then(|it| it.log.number.partition());
            if partition.is_some_and(|it| lost.contains(&PartitionId(it))) {
                self.unload(index);
            }
        }
    }

    /// Drops a stream that has never had a message in favour of an imported one with another ID, so that the positions of
    /// imported readers stay valid. `None` if the stream stays.
    pub(crate) fn drop_if_unused(&mut self, index: SessionIndex, id: u64) -> Option<()> {
        let log = &self.streams.leaders.at(index)?.log;
        let session = (log.head.next == 0 && log.head.id != id).then_some(log.number)?;
        self.store.push(Operation::DropSession { session });
        self.unload(index);
        Some(())
    }

    /// Takes the messages that a queue has given up.
    pub(crate) fn take_dead_letters(&mut self, index: SessionIndex) -> Vec<DeadLetter> {
        let Some(leader) = self.streams.leaders.at(index) else {
            return Vec::new();
        };
        let messages = leader.take_dead_letters(self.now, self.store).into_iter();
        let letters = messages.map(|message| DeadLetter {
            queue: Arc::clone(&leader.name),
            partition: leader.log.number.partition(),
            message,
        });
        letters.collect()
    }

    /// Answers a stream's pending requests. `can_publish` is whether there is room for more dead letters.
    pub(crate) fn run_leader(&mut self, index: SessionIndex, can_publish: bool) {
        // Publishes that wait for the disk budget must not stop the consumers that free it.
        let journal = self.store.journal();
        let has_room = (can_publish || journal.is_exhausted()) && !journal.is_overfull();
        if let Some(leader) = self.streams.leaders.at(index)
            && self.streams.unconfirmed == 0
            && (self.serves)(leader.log.number.partition())
        {
            let name = Arc::clone(&leader.name);
            for reply in leader.advance(has_room, self.now, self.store) {
                self.send_reply(Arc::clone(&name), reply);
            }
            self.run_queue(index);
        }
        self.streams.leaders.count_discards(index, self.counters);
    }
}

fn subscription() -> Subscription {
    Subscription {
        qos: Qos::ExactlyOnce,
        persistent: true,
        ..Subscription::default()
    }
}

fn put_filter(session: Number, filter: &TopicFilter) -> Operation {
    Operation::PutSubscription(Box::new(PutSubscription {
        session,
        filter: filter.as_str().into(),
        subscription: to_record(&subscription()),
    }))
}
