//! Continuing when the store has answered a read or made a write durable.

use store_model::{Answer, Operation, RequestId};
use wire_message::Instant;

use crate::clients::Wait;
use crate::engine::Engine;
use crate::interface::{AdminReply, ControlOutput, ControlRequestId, Outputs};
use crate::key::ConnectionKey;
use crate::persistence::{
    Continuation, DeferredKey, DurableWaiter, QueuedPacket, ReadKind, Reader, Watermarks,
};

impl Engine {
    /// Dispatches the result of a store read. Its session may have ended meanwhile.
    pub(super) fn store_answered(
        &mut self,
        id: RequestId,
        mut answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (key, asked) = match self.clients.store.reads_mut().answered(id) {
            Some(Reader::Session(key, asked)) => (key, asked),
            Some(Reader::Admin(question)) => {
                let finding = AdminReply::Stored(Box::new(answer), self.info.clock);
                return out.control(ControlOutput::Reply {
                    id: question,
                    reply: finding,
                });
            }
            Some(Reader::Group(shard)) => return self.group_backlog_read(shard, answer, now, out),
            Some(Reader::Stream(index, number, is_request)) => {
                return self.stream_read(index, number, is_request, answer);
            }
            Some(Reader::Item(key)) => return self.handle_dedup_records(key, answer, now),
            None => return,
        };
        if let Answer::Queue(chunk) = &mut answer {
            self.clients.store.reads_mut().share(chunk);
        }
        match (asked, answer) {
            (ReadKind::Flights(turn), Answer::Flights(flights)) => {
                self.inflight_loaded(key, turn, flights, now, out);
            }
            (
                ReadKind::Measure,
                Answer::Measured {
                    entries,
                    bytes,
                    flying,
                    flying_bytes,
                },
            ) => {
                let (waiting, flying) = ((entries, bytes), (flying, flying_bytes));
                self.clients.measured(key, waiting, flying);
            }
            (ReadKind::Apart(turn), Answer::Queue(chunk)) => {
                self.entries_loaded(key, turn, chunk, now, out);
            }
            (ReadKind::Oldest { only_qos0 }, Answer::Oldest(oldest)) => {
                self.clients.oldest_answered(key, only_qos0, oldest);
            }
            (ReadKind::Page(turn), Answer::Queue(chunk)) => {
                self.page_answered(key, turn, chunk, now, out);
            }
            (ReadKind::Receipts(turn), Answer::Receipts(receipts)) => {
                self.dedup_records_loaded(key, turn, receipts, now, out);
            }
            (asked, Answer::Unreadable) => self.handle_read_failure(key, asked, now, out),
            (asked, answer) => unreachable!("{answer:?} is no answer to {asked:?}"),
        }
    }

    /// Writes `operations` once `waits` is durable.
    pub(crate) fn write_after(&mut self, waits: Watermarks, operations: Vec<Operation>) {
        if operations.is_empty() {
            return;
        }
        // This shard's own writes reach the disk in order anyway.
        let waits = waits.without(self.info.shard);
        let store = &mut self.clients.store;
        let Some(unmet) = store.unmet(&waits) else {
            return self.write_all(operations);
        };
        let key = store.defer(waits, Continuation::Write(operations));
        store.register(unmet, DurableWaiter::Deferred(key));
    }

    /// Replies to the control plane once `waits` is durable.
    pub(crate) fn answer_when_durable(
        &mut self,
        question: ControlRequestId,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        self.reply_when_durable(question, AdminReply::Done(true), waits, out);
    }

    /// The same with any reply.
    pub(crate) fn reply_when_durable(
        &mut self,
        question: ControlRequestId,
        reply: AdminReply,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        if waits.shards().any(|shard| shard == self.info.shard) {
            self.clients.store.journal_mut().request_sync();
        }
        let then = Continuation::Answer(question, Box::new(reply));
        let key = self.clients.store.defer(waits, then);
        self.write_deferred(key, out);
    }

    /// Runs a deferred continuation if all its watermarks are durable.
    pub(super) fn write_deferred(&mut self, key: DeferredKey, out: &mut Outputs) {
        match self.clients.store.poll_deferred(key) {
            Some(Continuation::Answer(id, reply)) => {
                out.control(ControlOutput::Reply { id, reply: *reply });
            }
            Some(Continuation::Write(operations)) => self.write_all(operations),
            None => {}
        }
    }

    fn write_all(&mut self, operations: Vec<Operation>) {
        self.clients.store.journal_mut().begin();
        for operation in operations {
            if let Operation::Remove(place) = &operation {
                self.clients.finish_entry_move(place);
            }
            self.clients.store.push(operation);
        }
    }

    /// Sends the packets at the front of the ack queue whose watermarks are durable.
    pub(super) fn advance_ack_queue(
        &mut self,
        key: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        let clients = &mut self.clients;
        loop {
            let Some(connection) = clients.connections.get_mut(key) else {
                return;
            };
            let Some(acks) = connection.acks.as_mut() else {
                return;
            };
            let Some(waits) = acks.front() else {
                connection.acks = None;
                return;
            };
            if let Some(unmet) = clients.store.unmet(waits) {
                acks.restart(now);
                let waiter = DurableWaiter::Connection(key);
                clients.store.register(unmet, waiter);
                clients.arm_connection(key, now + clients.settings.store_wait_max);
                return;
            }
            let start = out.bytes.len();
            let Some(packet) = acks.pop(&mut out.bytes) else {
                return;
            };
            // Other packets were counted as sent when they were queued.
            let received_at = match packet {
                QueuedPacket::Publish(id) => clients.received_at(key, id),
                QueuedPacket::Bytes(_)
                | QueuedPacket::Connack(_)
                | QueuedPacket::Qos0(_)
                | QueuedPacket::SubscriptionAck(_)
                | QueuedPacket::Puback(..)
                | QueuedPacket::Pubacks(_) => None,
            };
            let received_at = received_at.unwrap_or(now);
            clients.send_waited(key, received_at, now, |clients| {
                clients.send_queued(key, packet, start, out);
            });
            match packet {
                QueuedPacket::Connack(_) => {
                    self.start_deliveries(key, now, out);
                    return self.advance_ack_queue(key, now, out);
                }
                QueuedPacket::SubscriptionAck(_) => {
                    if let Some(session) = self.clients.connections.get(key).and_then(|c| c.session)
                    {
                        self.pump(session, now, out);
                    }
                    return self.advance_ack_queue(key, now, out);
                }
                QueuedPacket::Puback(..) => clients.count_acknowledged(key, 1),
                QueuedPacket::Pubacks(count) => clients.count_acknowledged(key, count),
                QueuedPacket::Bytes(_) | QueuedPacket::Qos0(_) | QueuedPacket::Publish(_) => {}
            }
        }
    }

    /// Resumes reading a connection once its ack queue has room.
    pub(crate) fn resume_after_acks(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let connection = self.clients.connections.get(key);
        let acks = connection.and_then(|connection| connection.acks.as_ref());
        if !acks.is_some_and(|acks| acks.is_full()) {
            self.clients.resume(key, Wait::Sent, out);
        }
    }

    /// Starts deliveries after CONNACK has been sent.
    fn start_deliveries(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        connection.silent = false;
        connection.congested = connection.unsent > connection.unsent_max;
        if let Some(session) = connection.session {
            self.pump(session, now, out);
        }
    }
}
