//! The actions that a client initiates.

use core::time::Duration;

use shard_replication::PartitionMap;
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, Disconnect, FilterRequest, Publish, SubscribeProperties, UserProperties, Version,
    Will, WillProperties,
};

use super::{Client, Connection, Environment, LONG_EXPIRY_S, Request, TOPICS};
use crate::replicated::context::{CLOCK_SKEW_MS, Context, label};
use crate::replicated::faults::Trigger;
use crate::replicated::logs::payload;
use crate::replicated::machine::ConnectionId;
use crate::replicated::oracle::{GROUP_TOPIC, Kind, SECOND_GROUP, State, is_match, is_shared};
use crate::replicated::world::running;

/// How long a client waits for an answer, or for a sign of a subscription that is in doubt.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The prefix of the retained topics. No wildcard matches it.
const RETAINED: &str = "$retained/r";

const PINGREQ: [u8; 2] = [0xC0, 0];

impl Client {
    pub(super) fn act(&mut self, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let (now, has_faults) = (context.now, context.has_faults);
        self.act_at = context.after(1, if has_faults { 400 } else { 100 });
        let Some(connection) = &mut self.connection else {
            self.connect(environment);
            return;
        };
        if connection.request.is_none() && self.in_flight.is_empty() {
            connection.progress_at = now;
        }
        // After the faults a client never gives up, since reconnecting would hide a hang.
        if has_faults
            && now.since(connection.progress_at) >= RESPONSE_TIMEOUT
            && context.rng.chance(200)
        {
            self.leave("times out", true, environment);
            return;
        }
        if connection.request.is_some() {
            return;
        }
        let reconnects = has_faults
            && context
                .rng
                .chance(if self.home.is_some() { 10 } else { 40 });
        if reconnects || connection.expiry_s != self.expiry_s {
            let closes = context.rng.chance(500);
            self.leave(
                if closes {
                    "closes its connection"
                } else {
                    "abandons its connection"
                },
                closes,
                environment,
            );
        } else if self.filters.is_empty() {
            self.act_as_publisher(environment);
        } else if self.filters[0] == SECOND_GROUP {
            self.act_in_second_group(environment);
        } else if self.expiry_s > 0 {
            self.act_as_stored_subscriber(environment);
        } else if !connection.has_subscribed {
            self.subscribe(self.filters[0], environment);
        }
    }

    fn connect(&mut self, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let (now, number) = (context.now, self.number);
        let machine_index = self
            .home
            .unwrap_or(context.rng.below(environment.nodes.len()));
        let Some(node) = environment.nodes[machine_index]
            .as_mut()
            .filter(|it| it.is_reading(now))
        else {
            self.act_at = context.after(1, 50);
            return;
        };
        let is_v5 = self.version == Version::V5;
        let is_clean = self.discards_session && (!is_v5 || context.rng.chance(500));
        let expiry_s = if is_clean { 0 } else { self.expiry_s };
        let clean_start = self.discards_session || expiry_s == 0;
        if clean_start {
            environment.oracle.end_session(number);
            self.protocol.forget_unreleased();
            self.unreleased = 0;
        }
        // A will from after the faults would be mistaken for a probe.
        let may_have_will = context.will_grace_s == 0 && (context.has_faults || self.connects == 0);
        let will = (may_have_will && expiry_s > 0 && context.rng.chance(500)).then(|| {
            let topic = context.rng.pick(&TOPICS);
            let will = environment.oracle.add_will(number, topic, now);
            context.log(format_args!("c{number} has will m{will} {topic}"));
            (will, topic)
        });
        let unsent = self.encode_connect(clean_start, expiry_s, will, now);
        self.connects += 1;
        let socket = ConnectionId(self.connects * 100 + number);
        node.machine.open(socket, now);
        context.log(format_args!(
            "c{number} CONNECT n{} id {} p{} {:?} clean {clean_start} expiry {expiry_s}",
            label(node.process.member.node),
            self.id,
            self.partition().0,
            self.version
        ));
        self.connection = Some(Connection {
            node: node.process.member,
            socket,
            expiry_s,
            leader: None,
            connected_at: None,
            will: will.map(|(message, _)| message),
            request: Some((Request::Connect, now)),
            progress_at: now,
            has_subscribed: false,
            unsent,
            is_closing: false,
        });
    }

    fn encode_connect(
        &mut self,
        clean_start: bool,
        expiry_s: u32,
        will: Option<(usize, &str)>,
        now: Instant,
    ) -> Vec<u8> {
        let will = will.map(|(message, topic)| (payload(message), topic));
        let mut connect = Connect {
            clean_start,
            keep_alive_s: 0,
            will: will.as_ref().map(|(text, topic)| Will {
                topic: TopicRef::new(topic).expect("the topic is valid"),
                payload: text.as_bytes(),
                qos: Qos::ExactlyOnce,
                retain: false,
                properties: WillProperties::default(),
            }),
            ..Connect::new(self.version, &self.id)
        };
        connect.properties.session_expiry_interval_s =
            (self.version == Version::V5).then_some(expiry_s);
        connect.properties.receive_maximum = self.receive_max;
        let mut bytes = Vec::new();
        self.protocol
            .connect(&connect, now, &mut bytes)
            .expect("the packet is valid");
        bytes
    }

    fn act_as_publisher(&mut self, environment: &mut Environment<'_>) {
        if environment.context.has_faults {
            let rng = &mut environment.context.rng;
            let focus = environment.schedule.focus.filter(|_| rng.chance(400));
            let topics = topics_of(focus.unwrap_or("#"));
            let mut topic = rng.pick(&topics);
            for _ in 0..rng.pick(&[0, 1, 1, 1, 3]) {
                self.publish(topic, environment);
                if environment.context.rng.chance(400) {
                    topic = environment.context.rng.pick(&TOPICS);
                }
            }
            if environment.context.rng.chance(400) {
                self.publish(GROUP_TOPIC, environment);
            }
            self.publish_retained(environment);
        } else if self.probes > 0 && self.in_flight.is_empty() {
            self.publish(
                TOPICS[(2 * self.number + self.probes) % TOPICS.len()],
                environment,
            );
        }
    }

    /// Sometimes publishes a retained message. Conflicts are resolved by wall clock, which a restart can set back, so a
    /// new connection first waits out the clock skew.
    fn publish_retained(&mut self, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let since = self.connection.as_ref().and_then(|it| it.connected_at);
        let skew = Duration::from_millis(CLOCK_SKEW_MS.into());
        if since.is_some_and(|at| context.now.since(at) > skew) && context.rng.chance(250) {
            self.publish(RETAINED, environment);
        }
    }

    /// Lets a publisher send a message at once that matches a filter which has just changed.
    pub(in crate::replicated) fn publish_to(
        &mut self,
        filter: &str,
        environment: &mut Environment<'_>,
    ) {
        if self.filters.is_empty()
            && let Some(topic) = topics_of(filter).first().copied()
        {
            self.publish(topic, environment);
        }
    }

    /// Mixes QoS 1 and 2, if the run has both. Of two probes, the first has QoS 2.
    fn next_kind(&self, context: &mut Context) -> Kind {
        if context.has_qos2() && (self.probes == 2 || context.has_faults && context.rng.chance(500))
        {
            Kind::Qos2((self.expiry_s > 0).then(|| self.partition()))
        } else {
            Kind::Qos1
        }
    }

    fn publish(&mut self, topic: &'static str, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let (mut kind, mut prefix) = (self.next_kind(context), String::new());
        if context.has_faults && topic != RETAINED && context.rng.chance(120) {
            let delay_s = context.rng.between(0, 2);
            kind = Kind::Delayed(kind.qos(), self.partition(), delay_s);
            prefix = format!("$delayed/{delay_s}/");
        }
        let Some(connection) = self
            .connection
            .as_mut()
            .filter(|it| it.connected_at.is_some())
        else {
            return;
        };
        let (now, message) = (environment.context.now, environment.oracle.next_message());
        let mut text = payload(message);
        if topic == TOPICS[0] && !message.is_multiple_of(3) {
            // Three stored sessions want this topic, so a large message is pooled.
            text.push_str(&".".repeat(600));
        }
        let retain = topic == RETAINED;
        // Only clean publishers stay on one machine. A deposed leader may stamp a stored one's old message with a later time.
        let full_topic = match (retain, self.expiry_s) {
            (false, _) => prefix + topic,
            (true, 0) => format!("{topic}/c{}", self.number),
            (true, _) => format!("{topic}/m{message}"),
        };
        let name = TopicRef::new(&full_topic).expect("the topic is valid");
        let publish = Publish {
            qos: kind.qos(),
            retain,
            ..Publish::new(name, text.as_bytes())
        };
        if let Ok(Some(id)) = self.protocol.publish(&publish, now, &mut connection.unsent) {
            let (number, host) = (self.number, connection.host());
            self.in_flight.insert(id, message);
            if retain {
                environment.oracle.retained.published(message, &full_topic);
            }
            environment.oracle.published(number, kind, topic, host, now);
            if kind != Kind::Qos1 {
                environment
                    .schedule
                    .observe_start(Trigger::Qos2Publish, host, environment.context);
            }
            environment.context.log(format_args!(
                "c{number} PUBLISH m{message} {topic} {kind:?} on n{}",
                label(host)
            ));
        }
    }

    fn act_as_stored_subscriber(&mut self, environment: &mut Environment<'_>) {
        let Some(connection) = &mut self.connection else {
            return;
        };
        let context = &mut *environment.context;
        let filter = context.rng.pick(self.filters);
        let state = environment.oracle.state(self.number, filter);
        let has_waited = context.has_faults
            && connection
                .connected_at
                .is_some_and(|at| context.now.since(at) >= RESPONSE_TIMEOUT);
        // Giving up a subscription while a message is owed would hide the loss of that message.
        let may_give_up =
            context.has_faults && !environment.oracle.has_missing_deliveries(self.number);
        let unsubscribes = if environment.schedule.awaits_subscriber() {
            400
        } else {
            60
        };
        if state == State::Ended || state == State::InDoubt && has_waited {
            if self.unreleased > 0 && self.has_unanswered_connect && self.expiry_s < LONG_EXPIRY_S {
                // That CONNECT may have begun a new session, which would reuse the packet identifiers.
                self.go_offline(true, environment);
            } else {
                self.subscribe(filter, environment);
            }
        } else if may_give_up
            && state == State::Active
            && !environment.oracle.is_first_member(self.number)
            && context.rng.chance(unsubscribes)
        {
            let sent = self.protocol.unsubscribe(
                &[filter],
                UserProperties::default(),
                context.now,
                &mut connection.unsent,
            );
            sent.expect("the client is connected");
            connection.request = Some((Request::Unsubscribe(filter), context.now));
            context.log(format_args!("c{} UNSUBSCRIBE {filter}", self.number));
            environment
                .oracle
                .set_state(self.number, filter, State::InDoubt);
            environment
                .schedule
                .observe(Trigger::Unsubscribe, connection.host());
            environment.schedule.filter_changed(filter);
        } else if may_give_up && context.rng.chance(70) {
            self.go_offline(false, environment);
        } else if self.expiry_s < LONG_EXPIRY_S {
            connection.unsent.extend(PINGREQ);
            connection.request = Some((Request::Ping, context.now));
        }
    }

    fn go_offline(&mut self, must_discard: bool, environment: &mut Environment<'_>) {
        if let Some(connection) = &mut self.connection {
            // The will is still published if a fault loses the DISCONNECT, as it can on a proxied connection.
            let leader = connection.leader.filter(|it| it.member == connection.node);
            self.withdrawal = connection.will.take().zip(leader);
            let sent = self
                .protocol
                .disconnect(&Disconnect::default(), &mut connection.unsent);
            sent.expect("the client is connected");
        }
        self.leave("DISCONNECT", true, environment);
        let context = &mut *environment.context;
        // A member's queue would end with its session.
        self.discards_session = must_discard || !self.is_member() && context.rng.chance(200);
        self.act_at = context.after(1, if self.discards_session { 300 } else { 3000 });
    }

    pub(super) fn subscribe(&mut self, filter: &'static str, environment: &mut Environment<'_>) {
        let (now, partition) = (environment.context.now, self.partition());
        let Some(connection) = &mut self.connection else {
            return;
        };
        let version = connection.leader.map(|leader| {
            let map = running(environment.nodes, leader.member).and_then(|it| it.map_of(partition));
            let appointed = shard_replication::Version(leader.epoch.0);
            map.map_or(appointed, PartitionMap::version)
        });
        let qos = if self.leaving_member.is_some() {
            Qos::AtLeastOnce
        } else {
            environment.context.qos_max
        };
        let request = FilterRequest::new(filter, qos);
        let sent = self.protocol.subscribe(
            &[request],
            SubscribeProperties::default(),
            now,
            &mut connection.unsent,
        );
        sent.expect("the client is connected");
        connection.request = Some((Request::Subscribe(filter, version.unwrap_or_default()), now));
        // From here on a delivery proves nothing about an earlier subscription.
        environment
            .oracle
            .set_state(self.number, filter, State::Ended);
        environment
            .schedule
            .observe(Trigger::Subscribe, connection.host());
        environment
            .context
            .log(format_args!("c{} SUBSCRIBE {filter}", self.number));
    }
}

fn topics_of(filter: &str) -> Vec<&'static str> {
    if is_shared(filter) {
        return vec![GROUP_TOPIC];
    }
    TOPICS
        .into_iter()
        .filter(|it| is_match(filter, it))
        .collect()
}
