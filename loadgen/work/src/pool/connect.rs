//! Connection setup: transport, CONNECT, CONNACK, SUBSCRIBE, SUBACK.

mod packets;

use core::net::IpAddr;
use core::num::NonZeroU32;

use wire_client::Client;
use wire_message::Instant;

use super::ClientPool;
use super::member::{Flags, Phase};
use crate::pacer::Pacer;
use crate::{Action, Out};
use loadgen_plan::Schedule;

/// The pending connects of one group.
#[derive(Debug)]
pub(super) struct PendingConnects {
    /// `None` connects all clients at once.
    pacer: Option<Pacer>,
    window: Option<NonZeroU32>,
    group: u16,
    next: u32,
    end: u32,
    subscribe: bool,
    since: Instant,
}

/// Connection parameters from a successful CONNACK.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accepted {
    session_present: bool,
    receive_maximum: u16,
    allows_aliases: bool,
    keep_alive_s: Option<u16>,
}

impl PendingConnects {
    pub(super) fn new(
        pool: &ClientPool,
        group: u16,
        rate_per_s: Option<f64>,
        window: Option<NonZeroU32>,
        subscribe: bool,
        since: Instant,
    ) -> Self {
        let state = &pool.groups[usize::from(group)];
        let worker = pool.worker;
        let part = f64::from(state.share) / f64::from(state.clients.max(1));
        let phase = f64::from(worker.index) / f64::from(worker.count);
        let pacer = rate_per_s
            .filter(|_| state.share > 0)
            .map(|rate| Pacer::new(since, rate * part, Schedule::Constant, phase, 0));
        Self {
            pacer,
            window,
            group,
            next: state.members,
            end: state.members + state.share,
            subscribe,
            since,
        }
    }

    pub(super) fn next(&self) -> Instant {
        self.pacer.as_ref().map_or(self.since, Pacer::next)
    }

    /// Whether the window admits another connect while `transitional` clients are connecting or closing.
    pub(super) fn has_room(&self, transitional: u64) -> bool {
        self.window
            .is_none_or(|window| transitional < u64::from(window.get()))
    }

    pub(super) fn left(&self) -> u32 {
        self.end - self.next
    }
}

impl ClientPool {
    /// Starts the connects that are due.
    pub(super) fn run_connects(&mut self, now: Instant, out: &mut Out) {
        let mut pending_connects = core::mem::take(&mut self.pending_connects);
        for pending in &mut pending_connects {
            while pending.next < pending.end && pending.has_room(self.counters.transitional) {
                let due = match &mut pending.pacer {
                    Some(pacer) => pacer.take_due(now).is_some(),
                    None => true,
                };
                if !due {
                    break;
                }
                let local = pending.next;
                pending.next += 1;
                if self.members[local as usize].phase == Phase::Offline {
                    self.open(local, pending.subscribe, now, out);
                }
            }
        }
        pending_connects.retain(|pending| pending.next < pending.end);
        self.pending_connects = pending_connects;
    }

    /// Cancels the pending connects of `group`.
    pub(super) fn cancel_connects(&mut self, group: u16) {
        self.pending_connects
            .retain(|pending| pending.group != group);
    }

    /// Starts connecting a client. It subscribes after CONNACK if `subscribe` is set.
    pub(super) fn open(&mut self, local: u32, subscribe: bool, now: Instant, out: &mut Out) {
        let (client, _) = self.number(local);
        let target = &self.plan.target;
        out.actions.push(Action::Connect {
            client,
            broker: target.brokers[target.broker_of(client.0)],
            local: target.source_of(client.0).map(IpAddr::V4),
        });
        self.counters.tally.connections.attempted += 1;
        let has_published = self.has_published;
        let member = self.member(local);
        member.requested_at = now;
        member.flags.set(Flags::SUBSCRIBE, subscribe);
        if has_published {
            if !member.flags.has(Flags::WAS_READY) {
                member.flags.set(Flags::LATE, true);
            }
            member.epoch = member.epoch.wrapping_add(1);
        }
        self.enter(local, Phase::Opening);
    }

    /// Changes the phase of a member and updates the gauges.
    pub(super) fn enter(&mut self, local: u32, phase: Phase) {
        let member = &mut self.members[local as usize];
        let group = &mut self.groups[usize::from(member.group)];
        let before = core::mem::replace(&mut member.phase, phase);
        let counters = &mut self.counters;
        let change = |count: &mut u64, was: bool, is: bool| {
            *count = *count + u64::from(is) - u64::from(was);
        };
        change(
            &mut counters.transitional,
            before.is_transitional(),
            phase.is_transitional(),
        );
        change(
            &mut counters.connected,
            before.is_connected(),
            phase.is_connected(),
        );
        let ready = |phase| u32::from(phase == Phase::Ready);
        group.online = group.online + ready(phase) - ready(before);
    }

    /// Starts the MQTT handshake on a newly opened transport.
    pub(super) fn opened(&mut self, local: u32, now: Instant, out: &mut Out) {
        if self.members[local as usize].phase != Phase::Opening {
            return;
        }
        self.enter(local, Phase::Connecting);
        if self.plan.target.raw {
            self.write_relay_greeting(local, out);
        } else {
            self.member(local).client = Client::new(wire_client::Settings::default());
            self.write_connect(local, now, out);
        }
        self.emit_send(local, now, out);
    }

    pub(super) fn open_failed(&mut self, local: u32, now: Instant) {
        if self.members[local as usize].phase == Phase::Opening {
            self.counters.tally.connections.failed += 1;
        }
        self.enter(local, Phase::Offline);
        self.retry_reconnect(local, now);
    }

    /// Handles a successful CONNACK.
    pub(super) fn accepted(&mut self, local: u32, accepted: Accepted, now: Instant, out: &mut Out) {
        let member = &mut self.members[local as usize];
        let waited = now.since(member.requested_at).as_nanos();
        let tally = &mut self.counters.tally;
        tally
            .connect
            .saturating_record(u64::try_from(waited).unwrap_or(u64::MAX));
        tally.connections.connected += 1;
        let group = usize::from(member.group);
        member.flags.set(Flags::PINGED, false);
        member.unanswered = 0;
        let planned = self.plan.groups[group].connect.keep_alive_s;
        member.keep_alive_s = accepted.keep_alive_s.unwrap_or(planned);
        if !accepted.session_present {
            member.awaiting_pubrel.clear();
        }
        if self.groups[group].cycling {
            self.member(local).flags.set(Flags::CANCELLED, true);
            self.disconnect_member(local, false, false, now, out);
            return;
        }
        if let Some(publisher) = member.publisher {
            self.prepare_publisher(publisher, accepted.receive_maximum, accepted.allows_aliases);
            if !accepted.session_present {
                self.discard_inflight(publisher);
            }
        }
        self.open_outbox(
            local,
            accepted.receive_maximum,
            accepted.session_present,
            now,
        );
        let subscribes = !self.plan.groups[group].subscribe.is_empty();
        if subscribes
            && self.members[local as usize].flags.has(Flags::SUBSCRIBE)
            && !self.plan.target.raw
        {
            self.member(local).requested_at = now;
            self.write_subscribe(local, now, out);
            self.enter(local, Phase::Subscribing);
        } else {
            self.ready(local, now, out);
        }
    }

    /// Marks a client as ready and resumes its publishing.
    pub(super) fn ready(&mut self, local: u32, now: Instant, out: &mut Out) {
        self.member(local).flags.set(Flags::WAS_READY, true);
        self.enter(local, Phase::Ready);
        self.returning.remove(&local);
        if let Some(publisher) = self.members[local as usize].publisher {
            self.retransmit(publisher, now, out);
            self.take_group_backlog(publisher);
            self.queue_send(publisher as usize);
        }
    }
}
