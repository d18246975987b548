//! The send path for PUBLISH packets.

use std::collections::VecDeque;

use wire_message::{Instant, Qos};
use wire_mqtt::{AckKind, ReasonCode, encode_ack};

use super::ClientPool;
use super::group::GroupState;
use super::header::Alias;
use super::member::Phase;
use super::publisher::{Outgoing, PayloadContext};
use crate::Out;
use crate::inflight::WaitsFor;
use crate::limits::QUEUED_BYTES_MAX;

/// Bytes written between checks of a publisher's queue limit.
const SEND_CHUNK_BYTES: usize = 64 * 1024;

impl ClientPool {
    /// Whether a group that is below its message limit has a publisher that can send the rest. One
    /// that was refused or has lost its connection cannot.
    pub(super) fn can_continue(&self, group: &GroupState) -> bool {
        let is_connecting = !self.pending_connects.is_empty() || !self.reconnects.is_empty();
        if group.online == group.share || is_connecting {
            return true;
        }
        let limit = group.settings.as_ref().map_or(0, |settings| settings.limit);
        let own = &self.publishers[group.publishers as usize..][..group.share as usize];
        // Publishers finish in order, so a search from the end is short.
        let mut unfinished = own.iter().rev().filter(|it| it.sequence < limit);
        group.online > 0
            && unfinished.any(|it| self.members[it.member as usize].phase == Phase::Ready)
    }

    /// Whether a publisher could send a message now.
    pub(super) fn can_send(&self, at: usize) -> bool {
        let publisher = &self.publishers[at];
        let member = &self.members[publisher.member as usize];
        if member.phase != Phase::Ready || member.queued > QUEUED_BYTES_MAX {
            return false;
        }
        let (inflight, maximum) = (publisher.inflight.as_ref(), self.receive_maximum(at));
        inflight.map_or(maximum > 0, |inflight| inflight.has_room(maximum))
    }

    /// What the client's outbox leaves of the broker's Receive Maximum.
    fn receive_maximum(&self, at: usize) -> u16 {
        let publisher = &self.publishers[at];
        let outbox = self.members[publisher.member as usize].outbox.as_ref();
        let taken = outbox.map_or(0, |outbox| outbox.unacknowledged());
        publisher.receive_maximum.saturating_sub(taken)
    }

    /// Writes as many of `count` messages as flow control allows, and returns their number. The caller
    /// must then call [`Self::emit_send`].
    pub(super) fn send(
        &mut self,
        at: usize,
        count: u32,
        intended: Instant,
        now: Instant,
        out: &mut Out,
    ) -> u32 {
        let mut sent = 0;
        while sent < count && self.can_send(at) {
            let publisher = &self.publishers[at];
            let maximum = self.receive_maximum(at);
            let inflight = publisher.inflight.as_ref();
            let mut room = inflight.map_or(maximum.into(), |inflight| inflight.room(maximum));
            if self.has_sequence_topic(at) {
                self.rebuild_header(at, publisher.sequence);
                room = 1;
            }
            match self.send_batch(at, room.min(count - sent), intended, now, out) {
                0 => break,
                more => sent += more,
            }
        }
        sent
    }

    /// Whether the topic of a publisher contains the sequence number.
    fn has_sequence_topic(&self, at: usize) -> bool {
        let group = &self.groups[usize::from(self.publishers[at].group)];
        group.settings.as_ref().is_some_and(|of| of.has_sequence)
    }

    /// Writes up to `count` messages and returns how many, which is fewer if they are large. The
    /// publisher must have capacity for all of them, and a current header.
    fn send_batch(
        &mut self,
        at: usize,
        count: u32,
        intended: Instant,
        now: Instant,
        out: &mut Out,
    ) -> u32 {
        let publisher = &mut self.publishers[at];
        let group = &mut self.groups[usize::from(publisher.group)];
        let (Some(settings), counters) = (&group.settings, &mut self.counters) else {
            return 0;
        };
        let context = PayloadContext {
            filler: &self.filler,
            run: self.run.0,
            seed: self.plan.seed,
        };
        if settings.qos == Qos::AtMostOnce {
            publisher.note_recent(now);
        }
        let (start, first) = (out.bytes.len(), publisher.sequence);
        let mut message = Outgoing {
            sequence: first,
            intended,
            sent: now,
            packet_id: None,
            dup: false,
        };
        if count > 1 {
            let room = SEND_CHUNK_BYTES.saturating_sub(out.unassigned());
            let run = (&message, count);
            publisher.sequence +=
                publisher.write_batch((settings, context), run, room, &mut out.bytes);
        }
        // Bound the batch, so that a backlog is not written all at once.
        while publisher.sequence - first < count && out.unassigned() <= SEND_CHUNK_BYTES {
            let sequence = publisher.sequence;
            publisher.sequence += 1;
            if settings.qos != Qos::AtMostOnce {
                let id = publisher.expect_acknowledgement(settings.qos, sequence, intended, now);
                message.packet_id = Some(id);
            }
            message.sequence = sequence;
            publisher.write(settings, context, &message, &mut out.bytes);
        }
        let sent = publisher.sequence - first;
        if let Some(window) = &mut publisher.window {
            window.sent(sent, now);
        }
        let messages = u64::from(sent);
        group.left = group.left.saturating_sub(messages);
        counters.expected +=
            messages * (u64::from(publisher.copies) << u32::from(settings.is_request));
        if settings.qos != Qos::AtMostOnce {
            counters.unacknowledged += messages;
        }
        counters.tally.messages.sent += messages;
        counters.tally.messages.sent_bytes += (out.bytes.len() - start) as u64;
        if out.unassigned() > SEND_CHUNK_BYTES {
            let local = publisher.member;
            self.emit_send(local, now, out);
        }
        sent
    }

    /// Writes a retransmission.
    fn write_retransmission(&mut self, at: usize, message: &Outgoing, out: &mut Out) {
        let publisher = &mut self.publishers[at];
        let settings = self.groups[usize::from(publisher.group)].settings.as_ref();
        if let Some(settings) = settings {
            let (run, seed) = (self.run.0, self.plan.seed);
            let context = PayloadContext {
                filler: &self.filler,
                run,
                seed,
            };
            publisher.write(settings, context, message, &mut out.bytes);
        }
    }

    /// Rebuilds the header for a topic that contains the sequence number.
    fn rebuild_header(&mut self, at: usize, sequence: u32) {
        let mut variables = self.variables(self.publishers[at].member);
        variables.sequence = sequence;
        let publisher = &mut self.publishers[at];
        if let Some(publishing) = &self.plan.groups[usize::from(publisher.group)].publish {
            publisher.header = publisher.header.with_topic(publishing, &variables);
        }
    }

    /// Emits a send action for a member, covering the bytes written since the last call.
    pub(super) fn emit_send(&mut self, local: u32, now: Instant, out: &mut Out) {
        let (client, _) = self.number(local);
        let bytes = out.emit_send(client);
        if bytes == 0 {
            return;
        }
        let member = &mut self.members[local as usize];
        member.last_sent = now;
        member.queued = member
            .queued
            .saturating_add(u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// Sends for every publisher in the send queue.
    pub(super) fn drain_send_queue(&mut self, now: Instant, out: &mut Out) {
        let mut send_queue = core::mem::take(&mut self.send_queue);
        for &at in &send_queue {
            let at = at as usize;
            let local = self.publishers[at].member;
            self.publishers[at].is_send_queued = false;
            self.send_backlog(at, now, out);
            self.send_clears(at, now, out);
            self.fill_window(at, now, out);
            self.emit_send(local, now, out);
        }
        send_queue.clear();
        // Reuse the allocation. Sending never queues a publisher, so nothing is overwritten.
        self.send_queue = send_queue;
    }

    /// Sends what fits in the window of a publisher.
    fn fill_window(&mut self, at: usize, now: Instant, out: &mut Out) {
        let group = &self.groups[usize::from(self.publishers[at].group)];
        let Some(settings) = group.settings.as_ref().filter(|_| group.publishing) else {
            return;
        };
        let publisher = &self.publishers[at];
        let window = publisher.window.as_ref().map_or(0, |window| window.room());
        let left = settings.limit.saturating_sub(publisher.sequence);
        let sent = self.send(at, window.min(left), now, now, out);
        self.counters.tally.messages.scheduled += u64::from(sent);
    }

    fn send_backlog(&mut self, at: usize, now: Instant, out: &mut Out) {
        while let Some(&due) = self.publishers[at].backlog.front() {
            let burst = self.publishers[at]
                .backlog
                .iter()
                .take_while(|next| **next == due);
            let count = u32::try_from(burst.count()).expect("the backlog is bounded");
            let sent = self.send(at, count, due, now, out);
            self.publishers[at].backlog.drain(..sent as usize);
            self.counters.backlog -= u64::from(sent);
            if sent < count {
                return;
            }
        }
        // Free the allocation, because backlogs are rare.
        self.publishers[at].backlog = VecDeque::new();
    }

    /// Applies the limits from CONNACK to a publisher.
    pub(super) fn prepare_publisher(
        &mut self,
        at: u32,
        receive_maximum: u16,
        allows_aliases: bool,
    ) {
        let publisher = &self.publishers[at as usize];
        let group = usize::from(publisher.group);
        let variables = self.variables(publisher.member);
        let version = self.groups[group].version;
        let publishing = self.plan.groups[group].publish.as_ref();
        let aliased = publishing.filter(|publishing| publishing.alias && allows_aliases);
        let alias = aliased.map(|publishing| Box::new(Alias::new(publishing, &variables, version)));
        let publisher = &mut self.publishers[at as usize];
        publisher.receive_maximum = receive_maximum;
        publisher.alias = alias;
    }

    /// Retransmits the in-flight messages after a reconnect, oldest first.
    ///
    /// # Specification
    ///
    /// \[v5 4.4.0-1\], \[v311 4.4.0-1\].
    pub(super) fn retransmit(&mut self, at: u32, now: Instant, out: &mut Out) {
        let at = at as usize;
        let version = self.groups[usize::from(self.publishers[at].group)].version;
        let Some(inflight) = &mut self.publishers[at].inflight else {
            return;
        };
        inflight.repeat_pubrels();
        for sent in inflight.iter().collect::<Vec<_>>() {
            let packet_id = sent.packet_id();
            if sent.waits_for == WaitsFor::Pubcomp {
                let reason = ReasonCode::Success;
                encode_ack(AckKind::Pubrel, packet_id, reason, version, &mut out.bytes);
                continue;
            }
            let message = Outgoing {
                sequence: sent.sequence,
                intended: sent.intended,
                sent: sent.at,
                packet_id: Some(packet_id),
                dup: true,
            };
            if self.has_sequence_topic(at) {
                self.rebuild_header(at, sent.sequence);
            }
            self.write_retransmission(at, &message, out);
            self.has_resent = true;
        }
        let local = self.publishers[at].member;
        self.emit_send(local, now, out);
    }

    /// Starts clearing the retained messages of a group.
    pub(super) fn begin_clearing(&mut self, group: u16) {
        let state = &self.groups[usize::from(group)];
        let Some(settings) = &state.settings else {
            return;
        };
        let has_sequence = settings.has_sequence;
        let own = state.publishers..state.publishers + state.share;
        for at in own {
            let publisher = &mut self.publishers[at as usize];
            if self.members[publisher.member as usize].phase == Phase::Ready {
                publisher.clears = if has_sequence { publisher.sequence } else { 1 };
                self.counters.clears += u64::from(publisher.clears);
                self.queue_send(at as usize);
            }
        }
    }

    /// Sends empty retained messages of QoS 0, one for each topic.
    fn send_clears(&mut self, at: usize, now: Instant, out: &mut Out) {
        while self.publishers[at].clears > 0 && self.can_send(at) {
            let publisher = &mut self.publishers[at];
            publisher.clears -= 1;
            let (sequence, local) = (publisher.clears, publisher.member);
            self.counters.clears -= 1;
            let group = &self.groups[usize::from(self.publishers[at].group)];
            let version = group.version;
            if self.has_sequence_topic(at) {
                self.rebuild_header(at, sequence);
            }
            self.publishers[at]
                .header
                .write_empty(version, &mut out.bytes);
            self.emit_send(local, now, out);
        }
    }
}
