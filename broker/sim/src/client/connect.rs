//! Connecting and disconnecting.

use core::num::NonZeroU16;

use wire_client::VerbError;
use wire_message::{Qos, ShardId, TopicRef};
use wire_mqtt::{
    Connect, ConnectProperties, Disconnect, DisconnectProperties, ReasonCode, Version, Will,
    WillProperties,
};

use super::wire::{Ghost, Wire};
use super::{Behavior, Client, Kind};
use crate::history::{Ending, PublishId, Published, Seq};
use crate::links::LinkId;
use crate::outside::SimContext;
use crate::violation::{Checked, Violation, ensure};

/// A session expiry interval longer than any run, in seconds.
pub(super) const LONG_S: u32 = 100_000;

/// The default expiry interval of MQTT 3.x sessions, in seconds.
const V3_EXPIRY_S: u32 = 7_200;

/// The parameters of the CONNECT packet.
#[derive(Clone, Debug)]
pub(crate) struct Wish {
    /// When it was sent.
    pub(super) sent: Seq,
    pub(super) clean_start: bool,
    /// Session expiry, seconds.
    pub(super) expiry_s: u32,
    /// Keep alive, seconds.
    pub(super) keep_alive_s: u16,
    /// Receive maximum; before 5.0 there is none.
    pub(super) receive_max: Option<NonZeroU16>,
    /// Topic alias maximum.
    pub(super) aliases_max: u16,
    /// The expected Session Present flag, if it is predictable.
    expects: Option<bool>,
    /// Will and delay.
    will: Option<(PublishId, u32)>,
}

impl Client {
    /// Connects, if the client wants to.
    pub(super) fn maybe_connect(
        &mut self,
        behavior: Behavior,
        context: &mut SimContext,
    ) -> Result<Option<(ShardId, LinkId)>, Violation> {
        let pending = self.memory.pending.map(|link| &context.links[link]);
        if pending.is_some_and(|link| link.closed_by_broker.is_none()) {
            return Ok(None);
        }
        let wants = match behavior {
            Behavior::Random => self.kind == Kind::Observer || context.rng.chance(100),
            Behavior::Calm => true,
            Behavior::Leaving => !self.has_left,
        };
        wants.then(|| self.connect(behavior, context)).transpose()
    }

    /// Connects, taking over any existing connection.
    pub(super) fn connect(
        &mut self,
        behavior: Behavior,
        context: &mut SimContext,
    ) -> Result<(ShardId, LinkId), Violation> {
        if let Some(wire) = self.wire.take() {
            self.ended(&wire, Ending::TakenOver, context);
            self.ghosts.push(Ghost::new(wire, false));
        }
        let (capacity, delay) = (context.plan.pipe_bytes, context.plan.pipe_delay);
        let link = context.links.open(capacity, delay);
        context.history.begin_connection(Some(self.number));
        context.monitors.open(link, Some(self.number), self.version);
        let wish = self.wish(behavior, link, context);
        context.note(format_args!("{} connects on {link:?}: {wish:?}", self.id));
        let mut wire = Wire::new(link, wish);
        self.send_connect(&mut wire, context)?;
        self.wire = Some(wire);
        let shard = context.rng.below(context.plan.shards);
        Ok((
            ShardId(u8::try_from(shard).expect("the shard count is small")),
            link,
        ))
    }

    fn wish(&mut self, behavior: Behavior, link: LinkId, context: &mut SimContext) -> Wish {
        let rng = &mut context.rng;
        let is_settled = behavior != Behavior::Random || self.kind == Kind::Observer;
        let clean_start = behavior == Behavior::Leaving
            || self.version == Version::V31
            || self.memory.is_uncertain
            || (!is_settled && rng.chance(200));
        let expiry_s = match self.version {
            _ if behavior == Behavior::Leaving || self.kind == Kind::Transient => 0,
            Version::V31 | Version::V311 if clean_start => 0,
            Version::V31 | Version::V311 => V3_EXPIRY_S,
            Version::V5 if is_settled => LONG_S,
            Version::V5 => rng.pick(&[0, 2, LONG_S, LONG_S]),
        };
        let expects = match self.memory.expiry_s {
            _ if clean_start || self.memory.session.is_none() => Some(false),
            0 => Some(false),
            V3_EXPIRY_S.. => Some(true),
            short_s => self.has_expired(short_s, context).then_some(false),
        };
        let is_v5 = self.version == Version::V5;
        let mut wish = Wish {
            sent: context.history.next(),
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
            expects,
            will: None,
        };
        if self.kind == Kind::Observer || !is_v5 {
            wish.receive_max = None;
        }
        if self.kind == Kind::Ordinary && context.rng.chance(400) {
            let delay_s = if is_v5 {
                context.rng.pick(&[0, 0, 1, 5])
            } else {
                0
            };
            wish.will = Some((self.make_will(context), delay_s));
            context.history.connection(link).will = wish.will;
        }
        wish
    }

    fn make_will(&self, context: &mut SimContext) -> PublishId {
        context.history.publish(Published {
            publisher: self.number,
            session: None,
            topic: format!("will/{}", self.number.0),
            qos: context
                .rng
                .pick(&[Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]),
            retain: false,
            payload_bytes: 8,
            has_properties: false,
            expiry_s: None,
            delay_s: None,
            transmissions: Vec::new(),
            accepted: None,
            acknowledged: None,
            may_be_lost: false,
        })
    }

    fn send_connect(&mut self, wire: &mut Wire, context: &SimContext) -> Checked {
        let wish = wire.wish.clone();
        let will = wish.will.map(|(id, delay_s)| {
            let message = &context.history.published[id.0];
            (message, message.payload(id), delay_s)
        });
        let will = will.as_ref().map(|(message, payload, delay_s)| Will {
            topic: TopicRef::new(&message.topic).expect("the simulator's topics are valid"),
            payload,
            qos: message.qos,
            retain: message.retain,
            properties: WillProperties {
                delay_interval_s: (*delay_s > 0).then_some(*delay_s),
                ..WillProperties::default()
            },
        });
        let connect = Connect {
            clean_start: wish.clean_start,
            keep_alive_s: wish.keep_alive_s,
            will,
            properties: ConnectProperties {
                session_expiry_interval_s: (wish.expiry_s > 0).then_some(wish.expiry_s),
                receive_maximum: wish.receive_max,
                topic_alias_maximum: (wish.aliases_max > 0).then_some(wish.aliases_max),
                ..ConnectProperties::default()
            },
            ..Connect::new(self.version, &self.id)
        };
        self.protocol
            .connect(&connect, context.now, &mut wire.unsent)
            .map_err(verb_violation)
    }

    /// CONNACK arrived.
    pub(super) fn handle_connack(&mut self, present: bool, context: &mut SimContext) -> Checked {
        let wire = self.wire.as_mut().expect("a packet implies a connection");
        let (link, wish) = (wire.link, wire.wish.clone());
        // [v5 3.1.2-4] to [v5 3.1.2-6], [v5 3.2.2-2], [v5 3.2.2-3], [v311 3.2.2-1] to
        // [v311 3.2.2-3]
        ensure(
            wish.expects.is_none_or(|expected| expected == present),
            "takeover",
            || {
                format!(
                    "{} on {link:?}: session present {present}, not {:?}",
                    self.id, wish.expects
                )
            },
        )?;
        wire.is_up = true;
        let is_lost = !present && self.must_have_survived(link, &wish, context);
        ensure(!is_lost, "takeover", || {
            format!(
                "{} on {link:?}: its session ended with the process",
                self.id
            )
        })?;
        context.stats.resumed_after_start += u64::from(present && self.has_restarted(context));
        self.forget_retained(context);
        let now = context.history.next();
        context.stats.connected += 1;
        context.stats.resumed += u64::from(present);
        let kept = self.memory.session.filter(|_| present);
        let session = kept.unwrap_or_else(|| {
            if let Some(former) = self.memory.session {
                context
                    .history
                    .session(former)
                    .ended
                    .get_or_insert(wish.sent);
            }
            self.memory.unreleased.clear();
            self.memory.retained.clear();
            context.history.begin_session(self.number, wish.sent)
        });
        self.memory.session = Some(session);
        self.memory.expiry_s = wish.expiry_s;
        self.memory.is_uncertain = false;
        let connection = context.history.connection(link);
        connection.session = Some(session);
        connection.connected = Some((now, context.now));
        connection.is_resumed = present;
        connection.is_session_short = wish.expiry_s == 0;
        self.record_resent(context);
        Ok(())
    }

    /// Disconnects, and ends the session if this connection can.
    pub(super) fn leave(&mut self, context: &mut SimContext) -> Checked {
        let Some(wire) = self.wire.as_ref().filter(|wire| wire.is_up) else {
            return Ok(());
        };
        let is_session_ended = wire.wish.expiry_s == 0 || self.version == Version::V5;
        self.has_left = is_session_ended;
        self.send_disconnect(is_session_ended, ReasonCode::Success, context)
    }

    /// Sends DISCONNECT; the connection closes once it is flushed.
    pub(super) fn send_disconnect(
        &mut self,
        ends_session: bool,
        reason: ReasonCode,
        context: &mut SimContext,
    ) -> Checked {
        if !self.is_connected() {
            return Ok(());
        }
        let Some(mut wire) = self.wire.take() else {
            return Ok(());
        };
        let is_changed = ends_session && wire.wish.expiry_s > 0 && self.version == Version::V5;
        let disconnect = Disconnect {
            reason,
            properties: DisconnectProperties {
                session_expiry_interval_s: is_changed.then_some(0),
                ..DisconnectProperties::default()
            },
        };
        self.protocol
            .disconnect(&disconnect, &mut wire.unsent)
            .map_err(verb_violation)?;
        let is_clean = reason == ReasonCode::Success || self.version != Version::V5;
        if is_clean {
            let end = wire.end(context);
            context.history.connection(wire.link).disconnect_end = Some(end);
        }
        context.note(format_args!(
            "{} says goodbye on {:?}: {disconnect:?}",
            self.id, wire.link
        ));
        self.ended(
            &wire,
            if is_clean { Ending::Clean } else { Ending::Cut },
            context,
        );
        if is_changed {
            // Should the packet be lost, the session is still there.
            self.memory.is_uncertain = true;
            self.end_session(context);
        }
        self.ghosts.push(Ghost::new(wire, true));
        Ok(())
    }

    /// Closes the connection without DISCONNECT.
    pub(super) fn cut(&mut self, context: &mut SimContext) {
        let Some(wire) = self.wire.take() else { return };
        self.protocol.connection_lost();
        context.note(format_args!("{} cuts {:?}", self.id, wire.link));
        let now = context.now;
        context
            .links
            .close_by_client(wire.link, now, &mut context.rng);
        self.ended(&wire, Ending::Cut, context);
    }

    /// Records the end of a connection as the client sees it.
    pub(super) fn ended(&mut self, wire: &Wire, ending: Ending, context: &mut SimContext) {
        let seq = context.history.next();
        let now = context.now;
        context.history.connection(wire.link).ended = Some((seq, now, ending));
        if wire.is_up {
            if wire.wish.expiry_s == 0 {
                self.end_session(context);
            }
        } else {
            // The broker may or may not have processed CONNECT, so the session state is unknown.
            let keeps = self.memory.expiry_s >= V3_EXPIRY_S && wire.wish.expiry_s >= V3_EXPIRY_S;
            self.memory.is_uncertain |= wire.wish.clean_start || !keeps;
            self.memory.pending = Some(wire.link);
        }
    }

    fn end_session(&self, context: &mut SimContext) {
        let seq = context.history.next();
        if let Some(session) = self.memory.session {
            context.history.session(session).ended.get_or_insert(seq);
        }
    }
}

/// Converts a client error to a violation: the simulator makes only valid requests.
pub(super) fn verb_violation(error: VerbError) -> Violation {
    Violation::new("well_formed", error.to_string())
}
