//! Planned disconnects and connection loss.

use loadgen_plan::Reading;
use wire_message::{Instant, Qos};
use wire_mqtt::{Disconnect, DisconnectProperties, ReasonCode, Version};

use super::ClientPool;
use super::group::GroupState;
use super::member::{Flags, Phase};
use crate::limits::READY_TIME;
use crate::{Action, Out};

impl ClientPool {
    pub(super) fn disconnect_group(
        &mut self,
        group: u16,
        abrupt: bool,
        forget: bool,
        now: Instant,
        out: &mut Out,
    ) {
        self.cancel_connects(group);
        let state = &mut self.groups[usize::from(group)];
        state.cycling = false;
        let members = state.members..state.members + state.share;
        self.reconnects
            .retain(|(_, local)| !members.contains(local));
        self.returning.retain(|local| !members.contains(local));
        for local in members {
            self.disconnect_member(local, abrupt, forget, now, out);
        }
    }

    /// Disconnects a client as planned, sending DISCONNECT unless `abrupt`. With `forget`, an MQTT 5.0
    /// session expires immediately.
    pub(super) fn disconnect_member(
        &mut self,
        local: u32,
        abrupt: bool,
        forget: bool,
        now: Instant,
        out: &mut Out,
    ) {
        let phase = self.members[local as usize].phase;
        if matches!(phase, Phase::Offline | Phase::Closing) {
            return;
        }
        let publishing = self.groups.iter().any(GroupState::is_sending);
        let forget = forget && self.group_of(local).keeps_session;
        let raw = self.plan.target.raw;
        if abrupt && phase.is_connected() {
            self.expect_will(local);
        }
        let member = self.member(local);
        if publishing {
            member.flags.set(Flags::LEFT_EARLY, true);
        }
        if phase.is_transitional() && now.since(member.requested_at) < READY_TIME {
            member.flags.set(Flags::CANCELLED, true);
        }
        if !abrupt && !raw && phase != Phase::Opening {
            let expiry = (forget && member.client.version() == Version::V5).then_some(0);
            let disconnect = Disconnect {
                reason: ReasonCode::Success,
                properties: DisconnectProperties {
                    session_expiry_interval_s: expiry,
                    ..DisconnectProperties::default()
                },
            };
            // Fails harmlessly if the protocol client is not connected.
            let _ = member.client.disconnect(&disconnect, &mut out.bytes);
            self.emit_send(local, now, out);
        }
        self.counters.tally.connections.closed += 1;
        self.close(local, abrupt, out);
    }

    /// Counts the will deliveries that an abrupt disconnect of this client must cause.
    fn expect_will(&mut self, local: u32) {
        if self.awaits_wills {
            let (client, _) = self.number(local);
            self.counters.wills_due += u64::from(self.audience.will_copies(client.0));
        }
    }

    /// Records an unplanned disconnect and closes the transport.
    pub(super) fn lost(&mut self, local: u32, out: &mut Out) {
        self.count_lost(local);
        self.close(local, true, out);
    }

    fn count_lost(&mut self, local: u32) {
        self.counters.tally.connections.lost += 1;
        let group = usize::from(self.members[local as usize].group);
        // A broker may disconnect a slow consumer.
        if self.plan.groups[group].reading == Reading::Full {
            let (client, _) = self.number(local);
            self.checker.disconnected(client);
        }
    }

    /// Closes the transport and resets the per-connection state.
    pub(super) fn close(&mut self, local: u32, abrupt: bool, out: &mut Out) {
        let (client, _) = self.number(local);
        // Drop output that has not been handed to the transport.
        out.discard();
        out.actions.push(Action::Close { client, abrupt });
        self.end_connection(local, abrupt);
        self.enter(local, Phase::Closing);
    }

    /// Handles a closed transport.
    pub(super) fn closed(&mut self, local: u32, now: Instant, out: &mut Out) {
        let phase = self.members[local as usize].phase;
        match phase {
            Phase::Offline => return,
            Phase::Closing => {}
            Phase::Opening | Phase::Connecting => {
                self.counters.tally.connections.failed += 1;
                self.end_connection(local, true);
            }
            Phase::Subscribing | Phase::Ready => {
                self.count_lost(local);
                self.end_connection(local, true);
            }
        }
        self.enter(local, Phase::Offline);
        self.retry_reconnect(local, now);
        if self.group_of(local).cycling {
            self.open(local, false, now, out);
        }
    }

    /// Resets the per-connection state, and exempts messages lost with the connection from the loss check.
    fn end_connection(&mut self, local: u32, abrupt: bool) {
        let keeps_session = self.group_of(local).keeps_session;
        self.has_disconnected |= self.has_published;
        let member = self.member(local);
        member.client.connection_lost();
        member.pending = Vec::new();
        member.queued = 0;
        member.flags.set(Flags::PINGED, false);
        member.flags.set(Flags::PAUSED, false);
        let publisher = member.publisher;
        let had_birth = member.outbox.as_mut().is_some_and(|it| it.end_connection());
        self.counters.births_open -= u64::from(had_birth);
        self.slow.forget(local);
        if !self.group_of(local).ack_delay.is_zero() {
            self.delayed_acks.forget(local);
        }
        let Some(at) = publisher else {
            return;
        };
        if !keeps_session {
            self.discard_inflight(at);
        }
        let publisher = &mut self.publishers[at as usize];
        publisher.alias = None;
        if let Some(window) = &mut publisher.window {
            window.reset();
        }
        self.counters.clears -= u64::from(core::mem::take(&mut publisher.clears));
        let settings = self.groups[usize::from(publisher.group)].settings.as_ref();
        if abrupt && settings.is_some_and(|settings| settings.qos == Qos::AtMostOnce) {
            let recent = publisher.take_recent();
            publisher.uncertain.add(recent);
        }
    }

    /// Drops the in-flight messages of a publisher and exempts them from the loss check.
    pub(super) fn discard_inflight(&mut self, publisher: u32) {
        let publisher = &mut self.publishers[publisher as usize];
        if let Some(inflight) = publisher.inflight.take() {
            for sent in inflight.iter() {
                let next = sent.sequence.saturating_add(1);
                publisher.uncertain.add(sent.sequence..next);
            }
            self.counters.unacknowledged -= u64::from(inflight.open());
        }
    }
}
