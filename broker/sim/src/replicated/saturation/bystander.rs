//! The script of a client on a healthy node, and what it waits for.
//!
//! Each has one job, so that a late answer of one kind does not hide those of another.

use std::collections::BTreeMap;

use wire_client::Settings;
use wire_message::{Instant, Qos};
use wire_mqtt::ReasonCode;

use super::{DELAY_MAX, Load};
use crate::client::Event;
use crate::history::{Ending, PublishId, Published};
use crate::known_fault::KnownFault;
use crate::replicated::context::{Context, machine_index};
use crate::replicated::node_client::{Environment, NodeClient, session};
use crate::violation::{Checked, Violation, ensure};

/// The topic of the receivers with a clean session, and of those with a stored one.
const TOPICS: [&str; 2] = ["$clean", "$stored"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Reconnect,
    /// Subscribes to ever new filters.
    Subscribe,
    PublishToClean,
    PublishToStored,
    Receive,
}

impl Job {
    pub(super) const ALL: [Self; 5] = [
        Self::Reconnect,
        Self::Subscribe,
        Self::PublishToClean,
        Self::PublishToStored,
        Self::Receive,
    ];
}

/// What a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Awaited {
    Connack,
    Suback,
    /// PUBACK, or PUBREC and PUBCOMP.
    Acknowledgement(PublishId),
    Delivery(PublishId),
}

/// A message that a client has just sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    id: PublishId,
    /// Whether its publisher's session runs at an end of a saturated link.
    is_from_end: bool,
}

pub(super) struct Bystander {
    job: Job,
    machine: usize,
    is_stored: bool,
    load: Load,
    client: NodeClient,
    /// Each with its deadline, and the known fault that can make it late.
    awaited: BTreeMap<Awaited, (Instant, Option<KnownFault>)>,
    act_at: Instant,
}

impl Bystander {
    pub(super) fn new(
        job: Job,
        machine: usize,
        is_stored: bool,
        load: Load,
        context: &mut Context,
    ) -> Self {
        let kind = if is_stored { "stored" } else { "clean" };
        // The number varies the partition.
        let id = format!("n{}-{job:?}-{kind}-{}", machine + 1, context.rng.below(100));
        let settings = Settings {
            inflight_max: 16,
            ..Settings::default()
        };
        Self {
            job,
            machine,
            is_stored,
            load,
            client: NodeClient::new(id, settings, context),
            awaited: BTreeMap::new(),
            act_at: Instant::ZERO,
        }
    }

    pub(super) fn check_idle(&self) -> Checked {
        let is_served = self.client.is_connected() && self.client.has_no_work();
        ensure(is_served && self.awaited.is_empty(), "liveness", || {
            format!("{} still waits for {:?}", self.client.id, self.awaited)
        })
    }

    /// Awaits another client's message, if it is subscribed to that. A saturated link may drop one with QoS 0.
    pub(super) fn expect(&mut self, sent: Sent, context: &mut Context) {
        let message = context.history.message(sent.id);
        let may_cross = sent.is_from_end && self.host() == self.load.far;
        let may_be_dropped = may_cross && message.qos == Qos::AtMostOnce;
        if self.job == Job::Receive && message.topic == self.topic() && !may_be_dropped {
            let fault = may_cross.then_some(KnownFault::SlowLinkDelaysStoredDelivery);
            self.wait_for(Awaited::Delivery(sent.id), fault, context);
        }
    }

    /// Handles what has arrived, and does its job if it `is_active`.
    pub(super) fn step(
        &mut self,
        is_active: bool,
        environment: &mut Environment<'_>,
    ) -> Result<Option<Sent>, Violation> {
        let now = environment.context.now;
        if self.client.connection.is_none() {
            let options = session(self.is_stored);
            self.client.connect(self.machine, options, environment);
            self.wait_for(Awaited::Connack, None, environment.context);
        }
        let (events, has_ended) = self.client.poll(environment)?;
        for event in &events {
            self.handle(event, environment)?;
        }
        self.check_deadlines(environment.context)?;
        let mut sent = None;
        if has_ended {
            self.handle_close(environment)?;
        } else if is_active && now >= self.act_at && self.client.is_connected() {
            self.act_at = environment.context.after(200, 800);
            sent = self.act(environment);
        }
        self.client.flush(environment.nodes, now);
        Ok(sent)
    }

    fn topic(&self) -> &'static str {
        TOPICS[usize::from(self.is_stored)]
    }

    /// The machine that runs its session.
    fn host(&self) -> usize {
        machine_index(self.client.host())
    }

    fn is_at_saturated_end(&self) -> bool {
        self.load.saturates() && [self.load.near, self.load.far].contains(&self.host())
    }

    /// Whether its messages may have to be stored across a saturated link.
    fn stores_across(&self) -> bool {
        self.job == Job::PublishToStored && self.is_at_saturated_end()
    }

    fn wait_for(&mut self, awaited: Awaited, fault: Option<KnownFault>, context: &mut Context) {
        context.stats.bystander_deadlines += u64::from(self.load.saturates() && fault.is_none());
        self.awaited
            .insert(awaited, (context.now + DELAY_MAX, fault));
    }

    fn act(&mut self, environment: &mut Environment<'_>) -> Option<Sent> {
        let now = environment.context.now;
        match self.job {
            Job::Reconnect => {
                let old = self.client.disconnect(false, environment.context)?;
                old.closing_at(now).flush(environment.nodes, now);
            }
            Job::Subscribe if self.client.has_no_work() => {
                let filter = format!("$unrelated/{}", now.as_millis());
                self.subscribe(&filter, environment);
            }
            Job::PublishToClean | Job::PublishToStored => return self.publish(environment),
            Job::Subscribe | Job::Receive => {}
        }
        None
    }

    fn publish(&mut self, environment: &mut Environment<'_>) -> Option<Sent> {
        let topic = TOPICS[usize::from(self.job == Job::PublishToStored)];
        let levels = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
        let qos = environment.context.rng.pick(&levels);
        let id = self
            .client
            .publish(Published::new(topic, qos, 16), environment)?;
        if qos != Qos::AtMostOnce {
            let fault = self
                .stores_across()
                .then_some(KnownFault::SlowLinkDelaysPuback);
            self.wait_for(Awaited::Acknowledgement(id), fault, environment.context);
        }
        let is_from_end = self.is_at_saturated_end();
        Some(Sent { id, is_from_end })
    }

    fn subscribe(&mut self, filter: &str, environment: &mut Environment<'_>) {
        self.client
            .subscribe(&[filter], Qos::ExactlyOnce, environment);
        let fault = self
            .is_at_saturated_end()
            .then_some(KnownFault::SlowLinkDelaysSuback);
        self.wait_for(Awaited::Suback, fault, environment.context);
    }

    fn handle(&mut self, event: &Event, environment: &mut Environment<'_>) -> Checked {
        let (awaited, has_failed) = match *event {
            Event::Connected { is_present } => {
                if self.job == Job::Receive && !is_present {
                    self.subscribe(self.topic(), environment);
                }
                (Some(Awaited::Connack), false)
            }
            Event::Delivered(ref arrival) => (arrival.message.map(Awaited::Delivery), false),
            Event::Finished(id, reason) => {
                // A PUBREL that is repeated on a new connection may find its exchange complete.
                let is_repeated = reason == ReasonCode::PacketIdentifierNotFound
                    && environment.context.history.message(id).transmissions.len() > 1;
                (
                    Some(Awaited::Acknowledgement(id)),
                    reason.is_error() && !is_repeated,
                )
            }
            Event::Refused(_) => (None, true),
            Event::Subscribed { has_failed } => (Some(Awaited::Suback), has_failed),
            Event::Accepted(_)
            | Event::Disconnected(_)
            | Event::Pong
            | Event::Released(_)
            | Event::Unsubscribed { .. } => (None, false),
        };
        self.awaited.retain(|it, _| Some(*it) != awaited);
        ensure(!has_failed, "slow_link", || {
            format!("{} gets {event:?}", self.client.id)
        })
    }

    /// A message is no longer due if its publisher's connection has ended without an acknowledgement.
    fn check_deadlines(&mut self, context: &mut Context) -> Checked {
        let (now, history) = (context.now, &context.history);
        let is_void = |id: PublishId| {
            let message = history.message(id);
            let connection = &history.connections[message.transmissions[0].link.0];
            message.acknowledged.is_none() && connection.ended.is_some()
        };
        self.awaited
            .retain(|it, _| !matches!(it, Awaited::Delivery(id) if is_void(*id)));
        for (awaited, (_, fault)) in self.awaited.extract_if(.., |_, it| now > it.0) {
            let text = format!(
                "{} waits for {awaited:?} for over {DELAY_MAX:?}",
                self.client.id
            );
            report(fault, text, context)?;
        }
        Ok(())
    }

    fn handle_close(&mut self, environment: &mut Environment<'_>) -> Checked {
        let (map, context) = (environment.consensus.map(), &mut *environment.context);
        let is_failed_over = self.client.leader.is_some_and(|it| !map.is_live(it.member));
        let old = self.client.leave(Ending::ByBroker, context);
        let reason = old.and_then(|it| it.connection.disconnect_reason);
        self.awaited.clear();
        if is_failed_over {
            return Ok(());
        }
        let has_timed_out = self.stores_across() && reason == Some(ReasonCode::QuotaExceeded);
        let fault = has_timed_out.then_some(KnownFault::SlowLinkDisconnectsPublisher);
        report(
            fault,
            format!("{} is disconnected: {reason:?}", self.client.id),
            context,
        )
    }
}

/// Fails the run, unless a known fault explains the violation.
fn report(fault: Option<KnownFault>, text: String, context: &mut Context) -> Checked {
    let violation = Err(Violation::new("slow_link", text));
    let Some(fault) = fault else {
        return violation;
    };
    context.findings.record(fault, violation);
    Ok(())
}
