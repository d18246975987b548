//! Connecting and disconnecting.

use core::num::NonZeroU16;

use wire_message::{Qos, ShardId};
use wire_mqtt::{ReasonCode, Version};

use super::transport::AbandonedConnection;
use super::{Behavior, Kind, Script};
use crate::client::{ConnectOptions, Connection};
use crate::context::SimContext;
use crate::history::{Ending, Published};
use crate::links::LinkId;
use crate::violation::{Checked, ensure};

/// A session expiry interval longer than any run, in seconds.
pub(super) const LONG_S: u32 = 100_000;

/// The default expiry interval of MQTT 3.x sessions, in seconds.
pub(super) const V3_EXPIRY_S: u32 = 7_200;

impl Script {
    /// Connects if the behaviour calls for it and no earlier CONNECT is in transit.
    pub(super) fn maybe_connect(
        &mut self,
        behavior: Behavior,
        context: &mut SimContext,
    ) -> Option<(ShardId, LinkId)> {
        let pending = self.pending.map(|link| &context.links[link]);
        if pending.is_some_and(|link| link.closed_by_broker.is_none()) {
            return None;
        }
        let should_connect = match behavior {
            Behavior::Random => {
                self.kind == Kind::Observer || self.pod.is_some() || context.rng.chance(100)
            }
            Behavior::Quiescing => true,
            Behavior::Leaving => !self.has_left,
        };
        should_connect.then(|| self.connect(behavior, context))
    }

    /// Connects, taking over any existing connection.
    pub(super) fn connect(
        &mut self,
        behavior: Behavior,
        context: &mut SimContext,
    ) -> (ShardId, LinkId) {
        if let Some(old) = self
            .client
            .leave(Ending::TakenOver, &mut context.recorder())
        {
            self.abandon(old, false);
        }
        let options = self.choose_options(behavior, context);
        self.expected_present = match self.expiry_s {
            _ if options.clean_start || self.client.session.is_none() => Some(false),
            0 => Some(false),
            V3_EXPIRY_S.. => Some(true),
            short_s => self.has_expired(short_s, context).then_some(false),
        };
        let link = self.client.connect(options, &mut context.recorder());
        let (capacity, delay) = (context.plan.pipe_bytes, context.plan.pipe_delay);
        assert_eq!(context.links.open(capacity, delay), link);
        let (number, version) = (self.client.number, self.client.version);
        context.monitors.open(link, Some(number), version);
        if let Some((will, _)) = context.history.connection(link).will {
            context.history.expect(will);
        }
        self.received.clear();
        let shard = context.rng.below(context.plan.shards);
        let shard = u8::try_from(shard).expect("the shard count is small");
        (ShardId(shard), link)
    }

    fn choose_options(&self, behavior: Behavior, context: &mut SimContext) -> ConnectOptions {
        let rng = &mut context.rng;
        let is_stable =
            behavior != Behavior::Random || self.kind == Kind::Observer || self.pod.is_some();
        let is_clean = behavior == Behavior::Leaving || self.pod.is_some_and(|it| it.is_clean);
        let clean_start = is_clean
            || self.client.version == Version::V31
            || self.is_uncertain
            || (!is_stable && rng.chance(200));
        let expiry_s = match self.client.version {
            _ if is_clean || self.kind == Kind::Transient => 0,
            Version::V31 | Version::V311 if clean_start => 0,
            Version::V31 | Version::V311 => V3_EXPIRY_S,
            Version::V5 if is_stable => LONG_S,
            Version::V5 => rng.pick(&[0, 2, LONG_S, LONG_S]),
        };
        let is_v5 = self.client.version == Version::V5;
        let mut options = ConnectOptions {
            clean_start,
            expiry_s,
            // A large packet through a small pipe may take longer than a short keep alive.
            keep_alive_s: if context.plan.is_slow() {
                context.rng.pick(&[0, 60])
            } else {
                context.rng.pick(&[0, 5, 60])
            },
            receive_max: context
                .rng
                .pick(&[None, NonZeroU16::new(1), NonZeroU16::new(10)]),
            aliases_max: context.rng.pick(&[0, 2, 10]),
            will: None,
        };
        if self.kind == Kind::Observer || !is_v5 {
            options.receive_max = None;
        }
        if self.kind == Kind::Ordinary && context.rng.chance(400) {
            let delay_s = if is_v5 {
                context.rng.pick(&[0, 0, 1, 5])
            } else {
                0
            };
            let levels = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
            let topic = format!("will/{}", self.client.number.0);
            options.will = Some((Published::new(topic, context.rng.pick(&levels), 8), delay_s));
        }
        options
    }

    /// Checks Session Present: [v5 3.1.2-4] to [v5 3.1.2-6], [v5 3.2.2-2], [v5 3.2.2-3], [v311 3.2.2-1] to [v311 3.2.2-3].
    pub(super) fn handle_connack(&mut self, present: bool, context: &mut SimContext) -> Checked {
        let connection = self.client.connection.as_ref();
        let Connection { link, options, .. } = connection.expect("a packet implies a connection");
        let (id, expected) = (&self.client.id, self.expected_present);
        ensure(expected.is_none_or(|it| it == present), "takeover", || {
            format!("{id} on {link:?}: session present {present}, not {expected:?}")
        })?;
        let is_lost = !present && self.must_have_survived(*link, options.clean_start, context);
        ensure(!is_lost, "takeover", || {
            format!("{id} on {link:?}: its session ended with the process")
        })?;
        (self.expiry_s, self.is_uncertain) = (options.expiry_s, false);
        if !present {
            self.retained.clear();
        }
        self.forget_retained(context);
        context.stats.resumed_after_restart += u64::from(present && self.has_restarted(context));
        context.stats.connected += 1;
        context.stats.resumed += u64::from(present);
        context.stats.resent += self.client.outbound.len() as u64;
        Ok(())
    }

    /// Disconnects, and ends the session if this connection can.
    pub(super) fn leave(&mut self, context: &mut SimContext) {
        let connection = self.client.connection.as_ref();
        if let Some(connection) = connection.filter(|it| it.is_accepted) {
            self.has_left = connection.options.expiry_s == 0 || self.client.version == Version::V5;
            self.send_disconnect(self.has_left, ReasonCode::Success, context);
        }
    }

    /// Sends DISCONNECT; the connection closes once it is flushed.
    pub(super) fn send_disconnect(
        &mut self,
        ends_session: bool,
        reason: ReasonCode,
        context: &mut SimContext,
    ) {
        let to = &mut context.recorder();
        if let Some(old) = self.client.disconnect(reason, ends_session, to) {
            // If the packet is lost, the session survives.
            self.is_uncertain |=
                ends_session && old.options.expiry_s > 0 && self.client.version == Version::V5;
            self.abandon(old, true);
        }
    }

    /// Closes the connection without DISCONNECT.
    pub(super) fn close(&mut self, ending: Ending, context: &mut SimContext) -> Option<Connection> {
        let connection = self.client.leave(ending, &mut context.recorder())?;
        let (link, now) = (connection.link, context.now);
        context.links.close_by_client(link, now, &mut context.rng);
        if !connection.is_accepted {
            // The broker may or may not have processed CONNECT, so the session state is unknown.
            let is_persistent = self.expiry_s.min(connection.options.expiry_s) >= V3_EXPIRY_S;
            self.is_uncertain |= connection.options.clean_start || !is_persistent;
            self.pending = Some(link);
        }
        Some(connection)
    }

    /// Leaves an accepted connection for the broker to close.
    fn abandon(&mut self, connection: Connection, sent_disconnect: bool) {
        let received = core::mem::take(&mut self.received);
        let old = AbandonedConnection::new(connection, received, sent_disconnect);
        self.abandoned.push(old);
    }
}
