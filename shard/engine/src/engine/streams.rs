//! Calls [`Streams`](crate::streams::Streams), and performs the actions that it returns.

mod deliver;

use store_model::Operation;
use wire_message::{Instant, Message, TopicRef};
use wire_mqtt::ReasonCode;

use super::Engine;
use crate::catalog::Catalog;
use crate::clients::split_prefix;
use crate::interface::{AdminReply, ControlOutput, Outputs, RingMessage};
use crate::routing::Request;
use crate::settings::StreamDefinition;
use crate::streams::{DeadLetter, StreamAction, StreamHandler};

impl Engine {
    /// Calls the streams, and performs their actions before it returns.
    pub(crate) fn with_streams<T>(
        &mut self,
        out: &mut Outputs,
        call: impl FnOnce(&mut StreamHandler<'_>) -> T,
    ) -> T {
        let mut handler = StreamHandler {
            streams: &mut self.streams,
            catalog: &self.clients.catalog,
            sessions: &mut self.clients.sessions,
            connections: &self.clients.connections,
            filtered: &self.clients.filtered,
            router: &mut self.router,
            store: &mut self.clients.store,
            timers: &mut self.clients.timers,
            counters: &mut self.clients.counters,
            rng: &mut self.rng,
            settings: &self.clients.settings,
            info: &self.info,
            partitions: self.cluster.partitions(),
            serves: &|partition| self.cluster.serves_partition(partition),
            now: self.clients.now,
            actions: Vec::new(),
        };
        let result = call(&mut handler);
        for action in handler.actions {
            self.perform_stream_action(action, out);
        }
        result
    }

    fn perform_stream_action(&mut self, action: StreamAction, out: &mut Outputs) {
        let now = self.clients.now;
        match action {
            StreamAction::Wake => self.internal.wake_streams(),
            StreamAction::SendToShard(to, rpc) => {
                self.rings.push(to, RingMessage::Stream(Box::new(rpc)), out);
            }
            StreamAction::SendToNode(channel, rpc) => self.send_to_node(channel, &rpc),
            StreamAction::Reply(id, reply) => {
                let reply = AdminReply::Stream(Box::new(reply));
                out.control(ControlOutput::Reply { id, reply });
            }
            StreamAction::AnnounceFilter(interested) => {
                let awaited = self
                    .interest_handler()
                    .announce(&interested, Request::Stream, out);
                self.streams.expect_confirmations(awaited);
                if self.cluster.is_replicated() {
                    for owner in self.interest_handler().owners_of(&interested) {
                        self.streams.expect_confirmations(1);
                        let id = self.rings.register(Request::Stream);
                        self.await_all_nodes((owner, id), true, out);
                    }
                }
            }
            StreamAction::AnnounceMember(interested) => {
                self.interest_handler()
                    .announce(&interested, Request::Ignored, out);
            }
            StreamAction::Withdraw(interested) => {
                self.interest_handler().withdraw(&interested, out);
            }
            StreamAction::Block(notice) => self.backpressure_handler().announce_block(&notice, out),
            StreamAction::Subscribed(key) => self.handle_subscribe_reply(key, now, out),
            StreamAction::Disconnect(connection) => {
                let why = Some("The stream is unavailable");
                self.disconnect_because(connection, ReasonCode::ServerBusy, why, now, out);
            }
            StreamAction::Authorize(mut consumers) => {
                consumers.retain(|&(key, id)| {
                    let target = self.router.index().target(id);
                    let qos = self.router.subscription(id, key).map(|it| it.qos);
                    qos.is_some_and(|it| self.clients.denied_source_of(key, target, it).is_some())
                });
                for (key, _) in consumers {
                    self.force_recheck(key, now, out);
                }
            }
        }
    }

    pub(super) fn declare_streams(&mut self, definitions: &[StreamDefinition], out: &mut Outputs) {
        if self.info.store.is_some() {
            self.clients.catalog = Catalog::new(definitions, self.info.seed);
            self.update_tapped_topics();
            self.with_streams(out, |it: &mut StreamHandler<'_>| it.declare());
        }
    }

    /// Runs the leaders and readers that have work.
    pub(super) fn run_streams(&mut self, now: Instant, out: &mut Outputs) {
        self.streams.begin_run();
        while let Some(index) = self.streams.next_due() {
            for letter in self.with_streams(out, |it| it.take_dead_letters(index)) {
                self.publish_dead_letter(letter, now);
                self.streams
                    .await_dead_letter(index, &mut self.clients.store);
            }
            let can_publish = self.internal.has_room();
            self.with_streams(out, |it| it.run_leader(index, can_publish));
        }
        while self.with_streams(out, |it: &mut StreamHandler<'_>| it.report_stopped()) {}
        for id in self.streams.due_readers(self.rng.next()) {
            if let Some(mut reader) = self.streams.take_reader(id) {
                let room = self.deliver_pages(&mut reader, out).unwrap_or(0);
                self.with_streams(out, |it| it.return_reader(id, reader, room));
            }
        }
    }

    /// Stores a message ahead of its deletion from the queue, until its subscribers have it.
    fn publish_dead_letter(&mut self, letter: DeadLetter, now: Instant) {
        let admitted = self.clients.admit_message("", &(*letter.message).as_ref());
        let definition = self.clients.catalog.find(&letter.queue);
        let returns = |it: &Message| {
            let target = TopicRef::new(split_prefix(it.topic().as_str()).1);
            let matches = |target| definition.is_some_and(|it| it.filter.as_ref().matches(target));
            target.is_ok_and(matches)
        };
        // It keeps the declared topic if the effective one is refused, or leads back into its queue.
        let admitted = admitted.ok().flatten().filter(|it| !returns(it));
        let message = admitted.unwrap_or(letter.message);
        if let Some(partition) = letter.partition {
            return self
                .outbox_writer()
                .dead_letter_to_outbox(partition, &message);
        }
        let key = self.clients.store.write_delayed(now, &message);
        let removal = key.map(|it| Operation::DropDelayed {
            due: it.due,
            number: it.number,
        });
        self.internal.push(message, removal.into_iter().collect());
    }
}
