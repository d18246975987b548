//! Reports the broker's packets to the oracle.

use wire_client::Event;
use wire_mqtt::{PacketId, ReasonCode};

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
    Delivered(usize),
    Ended(&'static str, ReasonCode),
    Published(PacketId, ReasonCode),
    Unexpected(String),
}

impl Incoming {
    fn new(event: &Event<'_>) -> Self {
        let unexpected = || Self::Unexpected(format!("{event:?}"));
        match *event {
            Event::Abandoned(id) => Self::Abandoned(id),
            Event::Connected(connack) => Self::Connected(connack.session_present),
            Event::Delivered(delivery) => messages_in(delivery.publish.payload)
                .next()
                .map_or_else(unexpected, Self::Delivered),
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
            Event::Auth(_) | Event::Received(..) | Event::Released(_) | Event::Stray(..) => {
                unexpected()
            }
        }
    }
}

impl Client {
    pub(super) fn receive(&mut self, bytes: &[u8], environment: &mut Environment<'_>) -> Checked {
        let mut connection = self.connection.take().expect("the bytes came from it");
        let (now, number, mut events) = (environment.context.now, self.number, Vec::new());
        let result = self
            .protocol
            .handle_input(bytes, now, &mut connection.unsent, |event| {
                events.push(Incoming::new(&event));
            });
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
                }
                Incoming::Delivered(message) => {
                    self.delivered(&connection, message, environment)?;
                }
                Incoming::Ended(packet, reason) => {
                    environment
                        .context
                        .log(format_args!("c{number} gets {packet} {reason:?}"));
                }
                Incoming::Published(id, reason) => {
                    connection.progress_at = now;
                    let message = self
                        .in_flight
                        .remove(&id)
                        .expect("the message is in flight");
                    environment
                        .context
                        .log(format_args!("c{number} PUBACK m{message} {reason:?}"));
                    if !reason.is_error() {
                        self.probes = self.probes.saturating_sub(1);
                        environment
                            .schedule
                            .observe(Trigger::Puback, connection.host());
                        environment
                            .oracle
                            .acknowledged(message, environment.context)?;
                    }
                }
                Incoming::Unexpected(text) => {
                    return Err(Violation::new("well_formed", format!("c{number}: {text}")));
                }
            }
        }
        self.connection = Some(connection);
        Ok(())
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
        if connection.expiry_s > 0 {
            // A node proxies to the leader in its own map, and closes the connection if that changes.
            connection.leader = running(environment.nodes, connection.node)
                .and_then(|it| it.map_of(partition)?.partition(partition)?.leader);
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
        if connection.expiry_s > 0 {
            environment
                .oracle
                .renew_session(number, sent_at, connection.expiry_s);
            environment.schedule.observe(Trigger::Connack, host);
        }
        for message in self.in_flight.values() {
            context.log(format_args!("c{number} PUBLISH m{message} again"));
            environment.oracle.repeated(*message, host);
        }
        Ok(())
    }

    fn delivered(
        &self,
        connection: &Connection,
        message: usize,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let number = self.number;
        environment
            .context
            .log(format_args!("c{number} gets m{message}"));
        environment
            .schedule
            .observe(Trigger::Delivery, connection.host());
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

    fn answered(
        &self,
        connection: &mut Connection,
        has_failed: bool,
        environment: &mut Environment<'_>,
    ) {
        let (number, partition) = (self.number, self.partition());
        let (request, sent_at) = connection.request.take().expect("a request was sent");
        let is_stored = connection.expiry_s > 0;
        // The successor of a deposed leader may have started the expiry interval already.
        let latest = environment.consensus.map().partition(partition);
        if is_stored && latest.is_some_and(|it| it.leader == connection.leader) {
            environment
                .oracle
                .renew_session(number, sent_at, connection.expiry_s);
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
