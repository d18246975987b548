//! Creating, loading and running the streams that this shard leads.

use std::sync::Arc;

use shard_topics::{Mark, Presence, SessionIndex, Subscription};
use store_model::{
    Answer, Number, Operation, PutSubscription, StoredSession, StreamDeclaration, StreamHead,
    stream_name,
};
use wire_message::{FilterTarget, Instant, Message, Qos, ShardId, TopicFilter, TopicRef};

use crate::clients::{split_prefix, to_record};
use crate::engine::{Engine, Restored};
use crate::interface::{Interested, Outputs, StreamBody, StreamRpc};
use crate::routing::Request;
use crate::settings::dead_letter_owner;
use crate::streams::limits::LEASE_RECOVERY;
use crate::streams::{Leader, Lifecycle, Log, Requester};

impl Engine {
    /// Loads a stream, and returns the updates for other shards.
    pub(crate) fn restore_stream(
        &mut self,
        stored: &StoredSession,
        declaration: &StreamDeclaration,
        out: &mut Outputs,
    ) -> Option<Vec<(ShardId, Restored)>> {
        let (name, head) = (
            stream_name(stored.client.as_str())?,
            **stored.stream.as_ref()?,
        );
        if let Some(earlier) = self.clients.streams.leaders.find(name) {
            // Another replica has quarantined that one, and created the stream again. Its messages stay in the store.
            self.unload_stream(earlier, out);
        }
        let wall = self.clients.store.clock().at(self.clients.now);
        let lifecycle = Lifecycle::load(declaration, &head, wall);
        let index = self.insert_stream(name.into(), stored.number, head, lifecycle);
        let filter = stored
            .subscriptions
            .first()
            .and_then(|it| TopicFilter::try_from(&*it.filter).ok());
        let mut others = Vec::new();
        if let Some(interested) = filter.and_then(|it| self.subscribe_stream(index, it)) {
            for owner in self.interest_handler().owners_of(&interested) {
                if owner == self.info.shard {
                    self.interest_handler().add_interest(&interested, owner);
                } else {
                    others.push((owner, Restored::Interest(interested.clone())));
                }
            }
        }
        Some(others)
    }

    fn insert_stream(
        &mut self,
        name: Arc<str>,
        number: Number,
        head: StreamHead,
        lifecycle: Lifecycle,
    ) -> SessionIndex {
        let (shard, now) = (self.info.shard, self.clients.now);
        let may_be_leased = number.partition().is_some() && head.messages > 0;
        let dispatch_at = if may_be_leased {
            now + LEASE_RECOVERY
        } else {
            now
        };
        let declared = self.clients.streams.catalog.find(&name);
        let definition = declared.map(|it| lifecycle.effective(it));
        self.arm_streams(now);
        self.clients.streams.leaders.insert(|index| {
            let mut leader =
                Leader::new(name, Log::new(shard, index, number, head), now, dispatch_at);
            leader.definition = definition;
            leader.lifecycle = lifecycle;
            leader
        })
    }

    /// Creates an empty stream without a filter.
    pub(crate) fn create_stream(&mut self, name: Arc<str>) -> SessionIndex {
        let head = StreamHead {
            id: self.rng.next() | 1,
            ..StreamHead::default()
        };
        let index = self.insert_stream(name, Number(0), head, Lifecycle::default());
        self.purge_stream(index);
        index
    }

    /// Replaces a stream's session record, so that garbage collection deletes its messages.
    pub(super) fn purge_stream(&mut self, index: SessionIndex) -> Option<()> {
        let name = Arc::clone(&self.clients.streams.leaders.at(index)?.name);
        let (_, partition) = self.stream_home(&name);
        let (leader, store) = (
            self.clients.streams.leaders.at(index)?,
            &mut self.clients.store,
        );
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

    pub(super) fn set_stream_filter(
        &mut self,
        index: SessionIndex,
        filter: Option<&TopicFilter>,
        out: &mut Outputs,
    ) -> Option<()> {
        let leader =
            self.clients.streams.leaders.at(index).filter(|it| {
                it.filter.as_ref() != filter && dead_letter_owner(&it.name).is_none()
            })?;
        let session = leader.log.number;
        if let Some(old) = leader.filter.take() {
            self.clients.store.push(Operation::DropSubscription {
                session,
                filter: old.as_str().into(),
            });
            self.unsubscribe_stream(index, session, &old, out);
        }
        self.clients.store.push(put_filter(session, filter?));
        let interested = self.subscribe_stream(index, filter?.clone())?;
        let awaited = self
            .interest_handler()
            .announce(&interested, Request::Stream, out);
        self.clients.streams.unconfirmed += awaited;
        if self.cluster.is_replicated() {
            for owner in self.interest_handler().owners_of(&interested) {
                self.clients.streams.unconfirmed += 1;
                let id = self.rings.register(Request::Stream);
                self.await_all_nodes((owner, id), true, out);
            }
        }
        Some(())
    }

    /// Counts an owner's confirmation of a stream's filter, and wakes all streams after the last one.
    pub(crate) fn confirm_stream_filter(&mut self) {
        self.clients.streams.unconfirmed -= 1;
        if self.clients.streams.unconfirmed == 0 {
            for index in self.clients.streams.leaders.indices() {
                self.wake_stream(index);
            }
        }
    }

    fn subscribe_stream(&mut self, index: SessionIndex, filter: TopicFilter) -> Option<Interested> {
        let leader = self.clients.streams.leaders.at(index)?;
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

    fn unsubscribe_stream(
        &mut self,
        index: SessionIndex,
        session: Number,
        filter: &TopicFilter,
        out: &mut Outputs,
    ) {
        let target = FilterTarget::Plain(filter.as_ref());
        if let Some(id) = self.router.index().find(target) {
            self.router.index_mut().unsubscribe(id, index);
            self.interest_handler().withdraw(
                &Interested::new(target, Mark::Persistent, Presence::Offline, Some(session)),
                out,
            );
        }
    }

    pub(crate) fn unload_stream(&mut self, index: SessionIndex, out: &mut Outputs) {
        let leaders = &mut self.clients.streams.leaders;
        leaders.count_discards(index, &mut self.clients.counters);
        if let Some(leader) = leaders.remove(index)
            && let Some(filter) = leader.filter
        {
            self.unsubscribe_stream(index, leader.log.number, &filter, out);
        }
    }

    #[inline(never)]
    pub(crate) fn wake_stream(&mut self, index: SessionIndex) {
        self.clients.streams.leaders.touch(index);
        self.wake_streams();
    }

    /// Takes an answer of the store, unless the stream has been purged since.
    pub(crate) fn stream_read(
        &mut self,
        index: SessionIndex,
        number: Number,
        is_request: bool,
        answer: Answer,
    ) {
        if let Some(leader) = self
            .clients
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
            leader.handle_chunk(chunk, is_request, &mut self.clients.store);
            self.wake_stream(index);
        }
    }

    /// Publishes a stream's dead letters and answers its pending requests.
    pub(super) fn run_leader(
        &mut self,
        index: SessionIndex,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<()> {
        let leader = self.clients.streams.leaders.at(index)?;
        let (name, partition) = (Arc::clone(&leader.name), leader.log.number.partition());
        for message in leader.take_dead_letters(now, &mut self.clients.store) {
            self.publish_dead_letter(&name, partition, message);
            let leader = self.clients.streams.leaders.at(index)?;
            leader.await_dead_letter(&mut self.clients.store);
        }
        if self.clients.streams.unconfirmed > 0 || !self.cluster.serves_partition(partition) {
            return None;
        }
        // Publishes that wait for the disk budget must not stop the consumers that free it.
        let journal = self.clients.store.journal();
        let has_room =
            (self.internal.has_room() || journal.is_exhausted()) && !journal.is_overfull();
        let leader = self.clients.streams.leaders.at(index)?;
        for reply in leader.advance(has_room, now, &mut self.clients.store) {
            self.send_stream_reply(Arc::clone(&name), reply, out);
        }
        self.run_queue(index, out);
        Some(())
    }

    pub(super) fn send_stream_reply(
        &mut self,
        name: Arc<str>,
        (to, sequence, body): (Requester, u64, StreamBody),
        out: &mut Outputs,
    ) {
        let rpc = StreamRpc {
            name,
            shard: to.shard,
            requester: to.id,
            sequence,
            body,
        };
        if to.channel.is_some() {
            self.send_to_node(to.channel, &rpc);
        } else {
            self.route_stream_rpc(None, rpc, out);
        }
    }

    /// Stores a message ahead of its deletion from the queue, until its subscribers have it.
    fn publish_dead_letter(&mut self, queue: &str, partition: Option<u16>, message: Arc<Message>) {
        let admitted = self.clients.admit_message("", &(*message).as_ref());
        let definition = self.clients.streams.catalog.find(queue);
        let returns = |it: &Message| {
            let target = TopicRef::new(split_prefix(it.topic().as_str()).1);
            let matches = |target| definition.is_some_and(|it| it.filter.as_ref().matches(target));
            target.is_ok_and(matches)
        };
        // It keeps the declared topic if the effective one is refused, or leads back into its queue.
        let admitted = admitted.ok().flatten().filter(|it| !returns(it));
        let message = admitted.unwrap_or(message);
        if let Some(partition) = partition {
            return self
                .outbox_writer()
                .dead_letter_to_outbox(partition, &message);
        }
        let key = self.clients.store.write_delayed(self.clients.now, &message);
        let removal = key.map(|it| Operation::DropDelayed {
            due: it.due,
            number: it.number,
        });
        self.internal.push(message, removal.into_iter().collect());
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
