//! The actions that a script initiates.

use core::time::Duration;

use wire_message::{FilterRef, Qos, TopicRef};
use wire_mqtt::Version;

use super::{Connection, Request, Script, TOPICS};
use crate::client::ConnectOptions;
use crate::history::{Ending, Published};
use crate::property::missing;
use crate::replicated::context::CLOCK_SKEW_MS;
use crate::replicated::faults::Trigger;
use crate::replicated::node_client::{Environment, LONG_EXPIRY_S};
use crate::replicated::oracle::{GROUP_TOPIC, SECOND_GROUP, State};

/// How long a client waits for an answer, or for a sign of a subscription that is in doubt.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The prefix of the retained topics. No wildcard matches it.
const RETAINED: &str = "$retained/r";

/// Enough for the marker by which a message is found in a log.
const PAYLOAD_BYTES: usize = 15;

impl Script {
    pub(super) fn act(&mut self, environment: &mut Environment<'_>) {
        let (context, connection) = (&mut *environment.context, &mut self.connection);
        let (now, has_faults) = (context.now, context.has_faults);
        self.act_at = context.after(1, if has_faults { 400 } else { 100 });
        if self.client.connection.is_none() {
            return self.connect(environment);
        }
        if connection.request.is_none() && self.client.outbound.is_empty() {
            connection.progress_at = now;
        }
        // After the faults a client never gives up, since reconnecting would hide a hang.
        if has_faults
            && now.since(connection.progress_at) >= RESPONSE_TIMEOUT
            && context.rng.chance(200)
        {
            return self.leave(Ending::Cut, environment);
        }
        if connection.request.is_some() {
            return;
        }
        let reconnects = if self.home.is_some() { 10 } else { 40 };
        if has_faults && context.rng.chance(reconnects) || connection.expiry_s != self.expiry_s {
            let closes = context.rng.chance(500);
            self.leave(
                if closes {
                    Ending::Cut
                } else {
                    Ending::TakenOver
                },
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
        let any = environment.context.rng.below(environment.nodes.len());
        let machine = self.home.unwrap_or(any);
        if !environment.is_reading(machine) {
            self.act_at = environment.context.after(1, 50);
            return;
        }
        let context = &mut *environment.context;
        let is_v5 = self.client.version == Version::V5;
        let is_clean = self.discards_session && (!is_v5 || context.rng.chance(500));
        let expiry_s = if is_clean { 0 } else { self.expiry_s };
        let clean_start = self.discards_session || expiry_s == 0;
        if clean_start {
            environment.oracle.end_session(self.client.session);
            self.client.forget_unreleased();
        }
        // A will from after the faults would be mistaken for a probe.
        let is_first = !self.client.has_connected();
        let may_have_will = context.will_grace_s == 0 && (context.has_faults || is_first);
        let will = (may_have_will && expiry_s > 0 && context.rng.chance(500)).then(|| {
            let topic = context.rng.pick(&TOPICS);
            context.fleet_messages += 1;
            (Published::new(topic, Qos::ExactlyOnce, PAYLOAD_BYTES), 0)
        });
        let options = ConnectOptions {
            clean_start,
            expiry_s,
            receive_max: self.receive_max,
            will,
            ..ConnectOptions::default()
        };
        let now = context.now;
        self.connection = Connection {
            expiry_s,
            will: self.client.connect(machine, options, environment),
            request: Some((Request::Connect, now)),
            progress_at: now,
            ..Connection::default()
        };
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
        } else if self.probes > 0 && self.client.outbound.is_empty() {
            let topic = TOPICS[(2 * self.number + self.probes) % TOPICS.len()];
            self.publish(topic, environment);
        }
    }

    /// Sometimes publishes a retained message. Conflicts are resolved by wall clock, which a restart can set back, so a
    /// new connection first waits out the clock skew.
    fn publish_retained(&mut self, environment: &mut Environment<'_>) {
        let (context, since) = (&mut *environment.context, self.connection.connected_at);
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
    fn publish(&mut self, topic: &'static str, environment: &mut Environment<'_>) {
        let (context, retain) = (&mut *environment.context, topic == RETAINED);
        let is_qos2 = context.has_qos2()
            && (self.probes == 2 || context.has_faults && context.rng.chance(500));
        let is_delayed = context.has_faults && !retain && context.rng.chance(120);
        let number = context.fleet_messages;
        // Only clean publishers stay on one machine. A deposed leader may stamp a stored one's old message with a later time.
        let name = match (retain, self.expiry_s) {
            (false, _) => topic.to_owned(),
            (true, 0) => format!("{topic}/c{}", self.number),
            (true, _) => format!("{topic}/m{number}"),
        };
        // Three stored sessions want this topic, so a large message is pooled.
        let is_large = topic == TOPICS[0] && !number.is_multiple_of(3);
        let qos = if is_qos2 {
            Qos::ExactlyOnce
        } else {
            Qos::AtLeastOnce
        };
        let message = Published {
            retain,
            delay_s: is_delayed.then(|| context.rng.between(0, 2)),
            ..Published::new(name, qos, PAYLOAD_BYTES + 600 * usize::from(is_large))
        };
        if self.client.publish(message, environment).is_some() {
            environment.context.fleet_messages += 1;
            if is_qos2 || is_delayed {
                let (trigger, host) = (Trigger::Qos2Publish, self.client.host());
                let schedule = &mut *environment.schedule;
                schedule.observe_start(trigger, host, environment.context);
            }
        }
    }

    fn act_as_stored_subscriber(&mut self, environment: &mut Environment<'_>) {
        let (context, connection) = (&mut *environment.context, &self.connection);
        let session = self.client.session.expect("it is connected");
        let (filter, history) = (context.rng.pick(self.filters), &context.history);
        let state = self.state(filter, history);
        let waited = connection.connected_at.map(|at| context.now.since(at));
        let has_waited = context.has_faults && waited >= Some(RESPONSE_TIMEOUT);
        // Giving up a subscription while a message is owed would hide the loss of that message.
        let may_give_up =
            context.has_faults && missing(history, &history.sessions[session.0]).is_empty();
        let is_awaited = environment.schedule.awaits_subscriber();
        if state == State::Ended || state == State::InDoubt && has_waited {
            let may_have_expired = self.has_unanswered_connect && self.expiry_s < LONG_EXPIRY_S;
            if may_have_expired && !self.client.unreleased.is_empty() {
                // That CONNECT may have begun a new session, which would reuse the packet identifiers.
                self.go_offline(true, environment);
            } else {
                self.subscribe(filter, environment);
            }
        } else if may_give_up
            && state == State::Active
            && !environment.oracle.is_first_member(session, history)
            && context.rng.chance(if is_awaited { 400 } else { 60 })
        {
            self.client.unsubscribe(filter, &mut context.recorder());
            self.connection.request = Some((Request::Unsubscribe(filter), context.now));
            let schedule = &mut *environment.schedule;
            schedule.observe(Trigger::Unsubscribe, self.client.host());
            schedule.filter_changed(filter);
        } else if may_give_up && context.rng.chance(70) {
            self.go_offline(false, environment);
        } else if self.expiry_s < LONG_EXPIRY_S {
            self.client.ping(context.now);
            self.connection.request = Some((Request::Ping, context.now));
        }
    }

    fn go_offline(&mut self, must_discard: bool, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        // The will is still published if a fault loses the DISCONNECT, as it can on a proxied connection.
        let leader = self
            .client
            .leader
            .filter(|it| it.member == self.client.node());
        self.withdrawal = self.connection.will.zip(leader);
        let old = self.client.disconnect(false, context);
        self.abandon(old, true, context);
        // A member's queue would end with its session.
        self.discards_session = must_discard || !self.is_member() && context.rng.chance(200);
        self.act_at = context.after(1, if self.discards_session { 300 } else { 3000 });
    }

    pub(super) fn subscribe(&mut self, filter: &'static str, environment: &mut Environment<'_>) {
        let qos = match self.withheld {
            Some(_) => Qos::AtLeastOnce,
            None => environment.context.qos_max,
        };
        self.client.subscribe(&[filter], qos, environment);
        self.connection.request = Some((Request::Subscribe(filter), environment.context.now));
        let host = self.client.host();
        environment.schedule.observe(Trigger::Subscribe, host);
    }
}

fn topics_of(filter: &str) -> Vec<&'static str> {
    if filter.starts_with("$share/") {
        return vec![GROUP_TOPIC];
    }
    let filter = FilterRef::new(filter).expect("the filter is valid");
    let matches = |it: &&str| filter.matches(TopicRef::new(it).expect("the topic is valid"));
    TOPICS.into_iter().filter(matches).collect()
}
