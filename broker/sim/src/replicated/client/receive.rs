//! Reports the broker's packets to the oracle.

use wire_client::Event;
use wire_message::{Instant, Qos};
use wire_mqtt::{PacketId, PacketType, ReasonCode};

use super::{Client, Connection, Environment, Request};
use crate::replicated::context::label;
use crate::replicated::faults::Trigger;
use crate::replicated::logs::messages_in;
use crate::replicated::oracle::State;
use crate::replicated::world::running;
use crate::violation::{Checked, Violation};

/// An event that does not borrow from the input.
enum Incoming {
    Abandoned(PacketId),
    /// SUBACK, UNSUBACK or PINGRESP, and whether it reports a failure.
    Answer(bool),
    /// With Session Present.
    Connected(bool),
    Delivered(usize, Qos),
    Ended(&'static str, ReasonCode),
    /// PUBACK, PUBCOMP, or a PUBREC that reports a failure.
    Published(PacketId, ReasonCode),
    /// A successful PUBREC.
    Received(PacketId),
    /// PUBREL, and whether it is the first for its message.
    Released(bool),
    Unexpected(String),
}

impl Incoming {
    fn new(event: &Event<'_>, is_stored: bool) -> Self {
        let unexpected = || Self::Unexpected(format!("{event:?}"));
        match *event {
            Event::Abandoned(id) => Self::Abandoned(id),
            Event::Connected(connack) => Self::Connected(connack.session_present),
            Event::Delivered(delivery) => messages_in(delivery.publish.payload)
                .next()
                .map_or_else(unexpected, |it| Self::Delivered(it, delivery.publish.qos)),
            Event::Disconnected(disconnect) => Self::Ended("DISCONNECT", disconnect.reason),
            Event::Pong => Self::Answer(false),
            Event::Published(id, reason) => Self::Published(id, reason),
            Event::Refused(connack) => Self::Ended("CONNACK", connack.reason),
            Event::Subscribed(suback) => {
                Self::Answer(suback.codes.iter().any(ReasonCode::is_error))
            }
            Event::Unsubscribed(unsuback) => {
                Self::Answer(unsuback.codes.iter().any(ReasonCode::is_error))
            }
            Event::Received(id, _) => Self::Received(id),
            Event::Released(_) => Self::Released(true),
            // A resumed session repeats PUBREL if the PUBCOMP was lost.
            Event::Stray(PacketType::Pubrel, _, ReasonCode::Success) if is_stored => {
                Self::Released(false)
            }
            Event::Auth(_) | Event::Stray(..) => unexpected(),
        }
    }
}

impl Client {
    pub(super) fn receive(&mut self, bytes: &[u8], environment: &mut Environment<'_>) -> Checked {
        let mut connection = self.connection.take().expect("the bytes came from it");
        let (now, number, mut events) = (environment.context.now, self.number, Vec::new());
        let written = connection.unsent.len();
        let result = self
            .protocol
            .handle_input(bytes, now, &mut connection.unsent, |event| {
                events.push(Incoming::new(&event, self.expiry_s > 0));
            });
        if self.leaving_member.is_some() {
            connection.unsent.truncate(written);
        }
        if let Err(error) = result {
            events.push(Incoming::Unexpected(error.to_string()));
        }
        for event in events {
            match event {
                Incoming::Abandoned(id) => {
                    self.in_flight.remove(&id);
                }
                Incoming::Answer(has_failed) => {
                    self.answered(&mut connection, has_failed, environment);
                }
                Incoming::Connected(is_present) => {
                    self.connected(&mut connection, is_present, environment)?;
                    self.leaving_member_connected(is_present, environment);
                }
                Incoming::Delivered(message, qos) => {
                    self.unreleased += usize::from(qos == Qos::ExactlyOnce);
                    self.delivered(&connection, (message, qos), environment)?;
                }
                Incoming::Ended(packet, reason) => {
                    environment
                        .context
                        .log(format_args!("c{number} gets {packet} {reason:?}"));
                }
                Incoming::Published(id, reason) => {
                    connection.progress_at = now;
                    self.published(&connection, id, reason, environment)?;
                }
                Incoming::Received(id) => {
                    connection.progress_at = now;
                    self.received(&connection, id, environment)?;
                }
                Incoming::Released(is_first) => {
                    self.unreleased -= usize::from(is_first);
                    environment
                        .schedule
                        .observe(Trigger::Pubrel, connection.host());
                }
                Incoming::Unexpected(text) => {
                    return Err(Violation::new("well_formed", format!("c{number}: {text}")));
                }
            }
        }
        self.connection = Some(connection);
        Ok(())
    }

    fn published(
        &mut self,
        connection: &Connection,
        id: PacketId,
        reason: ReasonCode,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let message = self
            .in_flight
            .remove(&id)
            .expect("the message is in flight");
        let is_pubcomp = environment.oracle.is_acknowledged(message);
        let packet = if is_pubcomp {
            "PUBCOMP"
        } else if reason.is_error() {
            "is refused"
        } else {
            "PUBACK"
        };
        environment.context.log(format_args!(
            "c{} {packet} m{message} {reason:?}",
            self.number
        ));
        if is_pubcomp || reason.is_error() {
            return Ok(());
        }
        environment
            .schedule
            .observe(Trigger::Puback, connection.host());
        self.acknowledged(connection, message, environment)
    }

    fn received(
        &mut self,
        connection: &Connection,
        id: PacketId,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let (message, host) = (self.in_flight[&id], connection.host());
        environment
            .context
            .log(format_args!("c{} PUBREC m{message}", self.number));
        environment.schedule.observe(Trigger::Pubrec, host);
        environment
            .schedule
            .observe_start(Trigger::Pubrel, host, environment.context);
        self.acknowledged(connection, message, environment)
    }

    fn acknowledged(
        &mut self,
        connection: &Connection,
        message: usize,
        environment: &mut Environment<'_>,
    ) -> Checked {
        self.probes = self.probes.saturating_sub(1);
        if connection.will.is_some() && self.has_current_leader(connection, environment) {
            let sent_at = environment.oracle.sent_at(message);
            self.renew(connection, sent_at, environment);
        }
        environment
            .oracle
            .acknowledged(message, environment.context)
    }

    /// Whether the connection's leader is still current. A successor may have started the expiry and published the will.
    fn has_current_leader(&self, connection: &Connection, environment: &Environment<'_>) -> bool {
        let latest = environment.consensus.map().partition(self.partition());
        latest.is_some_and(|it| it.leader == connection.leader)
    }

    /// Tells the oracle that the session had this connection at `at` or later.
    fn renew(&self, connection: &Connection, at: Instant, environment: &mut Environment<'_>) {
        let oracle = &mut *environment.oracle;
        oracle.renew_session(self.number, at, connection.expiry_s);
        if let Some(will) = connection.will {
            oracle.renew_will(will, connection.host(), at);
        }
    }

    fn connected(
        &mut self,
        connection: &mut Connection,
        is_present: bool,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let context = &mut *environment.context;
        let (number, partition) = (self.number, self.partition());
        let (_, sent_at) = connection.request.take().expect("CONNECT was sent");
        connection.connected_at = Some(context.now);
        connection.progress_at = context.now;
        self.discards_session = false;
        if !is_present {
            self.unreleased = 0;
        }
        if connection.expiry_s > 0 {
            // A node proxies to the leader in its own map, and closes the connection if that changes.
            connection.leader = running(environment.nodes, connection.node)
                .and_then(|it| it.map_of(partition)?.partition(partition)?.leader);
        }
        if let Some((will, leader)) = self.withdrawal.take()
            && connection.leader == Some(leader)
        {
            environment.oracle.withdraw_will(will, context);
        }
        let host = connection.host();
        context.stats.proxied += u64::from(host != connection.node.node);
        context.log(format_args!(
            "c{number} CONNACK present {is_present} on n{}",
            label(host)
        ));
        environment
            .oracle
            .connected(number, is_present, self.has_unanswered_connect, context)?;
        for message in self.in_flight.values() {
            if !environment.oracle.is_acknowledged(*message) {
                context.log(format_args!("c{number} PUBLISH m{message} again"));
                environment.oracle.repeated(*message, host, context);
            }
        }
        if connection.expiry_s > 0 {
            self.renew(connection, sent_at, environment);
            environment.schedule.observe(Trigger::Connack, host);
        }
        Ok(())
    }

    fn delivered(
        &mut self,
        connection: &Connection,
        (message, qos): (usize, Qos),
        environment: &mut Environment<'_>,
    ) -> Checked {
        let number = self.number;
        environment
            .context
            .log(format_args!("c{number} gets m{message}"));
        environment
            .schedule
            .observe(Trigger::Delivery, connection.host());
        environment
            .oracle
            .check_due(message, environment.context.now)?;
        if let Some(leaving_member) = &mut self.leaving_member {
            leaving_member.withheld.push(message);
            return Ok(());
        }
        if self.is_member() {
            return environment.oracle.delivered_to_group(
                self.filters[0],
                (message, qos),
                environment.context,
            );
        }
        environment.oracle.delivered(
            number,
            message,
            connection.connected_at.filter(|_| self.expiry_s == 0),
        )?;
        let unsubscribing = if let Some((Request::Unsubscribe(filter), _)) = connection.request {
            Some(filter)
        } else {
            None
        };
        let connected_at = connection.connected_at.expect("CONNACK comes first");
        environment.oracle.confirm(
            (number, connected_at),
            message,
            unsubscribing,
            environment.context,
        )
    }

    /// Handles SUBACK, UNSUBACK or PINGRESP.
    fn answered(
        &self,
        connection: &mut Connection,
        has_failed: bool,
        environment: &mut Environment<'_>,
    ) {
        let (number, partition) = (self.number, self.partition());
        let (request, sent_at) = connection.request.take().expect("a request was sent");
        let is_stored = connection.expiry_s > 0;
        if is_stored && self.has_current_leader(connection, environment) {
            self.renew(connection, sent_at, environment);
        }
        match request {
            Request::Connect | Request::Ping => {}
            Request::Subscribe(filter, version) => {
                environment.context.log(format_args!(
                    "c{number} SUBACK {filter} failed {has_failed}"
                ));
                connection.has_subscribed = !has_failed;
                if is_stored && !has_failed {
                    let maps = environment
                        .consensus
                        .maps
                        .iter()
                        .filter(|it| it.version() >= version);
                    environment.oracle.subscribed(
                        number,
                        partition,
                        filter,
                        maps.cloned().collect(),
                        environment.context.now,
                    );
                    environment
                        .schedule
                        .observe(Trigger::Suback, connection.host());
                    environment.schedule.filter_changed(filter);
                }
            }
            Request::Unsubscribe(filter) => {
                environment.context.log(format_args!(
                    "c{number} UNSUBACK {filter} failed {has_failed}"
                ));
                if !has_failed {
                    environment.oracle.set_state(number, filter, State::Ended);
                }
            }
        }
    }
}
