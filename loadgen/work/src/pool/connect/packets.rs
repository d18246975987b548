//! Encodes CONNECT and SUBSCRIBE, and handles control packets from the broker.

use std::sync::Arc;

use loadgen_plan::{Subscription, TemplateContext};
use wire_client::Event;
use wire_message::{Instant, TopicName};
use wire_mqtt::{
    Connack, Connect, ConnectProperties, FilterRequest, ReasonCode, SubscribeProperties, Will,
    WillProperties,
};

use super::Accepted;
use crate::pool::ClientPool;
use crate::pool::member::Flags;
use crate::stamp::{Stamp, WILL};
use crate::{Out, Refusal, RefusingPacket};

/// An owned summary of a protocol client event.
#[derive(Clone, Copy, Debug)]
enum ControlEvent {
    Accepted(Accepted),
    Refused(ReasonCode),
    /// The first failure code, and the number of filters granted a lower QoS than requested.
    Subscribed {
        refused: Option<ReasonCode>,
        lower: u32,
    },
    Pong,
    Disconnected(ReasonCode),
}

impl Accepted {
    /// Parameters for a raw relay, which has no limits.
    pub(in crate::pool) const RAW: Self = Self {
        session_present: false,
        receive_maximum: u16::MAX,
        allows_aliases: false,
        keep_alive_s: Some(0),
    };

    fn new(connack: &Connack<'_>) -> Self {
        let properties = &connack.properties;
        Self {
            session_present: connack.session_present,
            receive_maximum: properties.receive_maximum.map_or(u16::MAX, Into::into),
            allows_aliases: properties
                .topic_alias_maximum
                .is_some_and(|maximum| maximum > 0),
            keep_alive_s: properties.server_keep_alive_s,
        }
    }
}

impl ControlEvent {
    fn new(event: Event<'_>, requested: &[Subscription]) -> Option<Self> {
        match event {
            Event::Connected(connack) => Some(Self::Accepted(Accepted::new(&connack))),
            Event::Refused(connack) => Some(Self::Refused(connack.reason)),
            Event::Subscribed(suback) => {
                let refused = suback.codes.iter().find(|code| code.is_error());
                // A success code equals the granted QoS.
                let granted = suback.codes.iter().zip(requested);
                let lower = granted.filter(|(code, requested)| code.byte() < requested.qos.bits());
                let lower = u32::try_from(lower.count()).unwrap_or(u32::MAX);
                Some(Self::Subscribed { refused, lower })
            }
            Event::Pong => Some(Self::Pong),
            Event::Disconnected(disconnect) => Some(Self::Disconnected(disconnect.reason)),
            Event::Abandoned(_)
            | Event::Auth(_)
            | Event::Delivered(_)
            | Event::Published(..)
            | Event::Received(..)
            | Event::Released(_)
            | Event::Stray(..)
            | Event::Unsubscribed(_) => None,
        }
    }
}

impl ClientPool {
    pub(super) fn write_connect(&mut self, local: u32, now: Instant, out: &mut Out) {
        let plan = Arc::clone(&self.plan);
        let variables = self.variables(local);
        let member = &mut self.members[local as usize];
        let planned = &plan.groups[usize::from(member.group)].connect;
        let login = planned.login(&variables);
        let mut payload = Vec::new();
        let will_topic = planned.will.as_ref().map(|will| {
            let stamp = Stamp {
                stream: WILL | variables.number,
                sequence: 0,
                run: self.run.0,
                intended: now,
                sent: Some(now),
            };
            self.filler.append(will.bytes.into(), &stamp, &mut payload);
            TopicName::try_from(will.topic.text(&variables).as_str())
        });
        let will = planned.will.as_ref().zip(will_topic.as_ref());
        let will = will.and_then(|(will, topic)| {
            Some(Will {
                topic: topic.as_ref().ok()?.as_ref(),
                payload: &payload,
                qos: will.qos,
                retain: will.retain,
                properties: WillProperties {
                    delay_interval_s: (will.delay_s > 0).then_some(will.delay_s),
                    ..WillProperties::default()
                },
            })
        });
        let connect = Connect {
            clean_start: planned.clean_start,
            keep_alive_s: planned.keep_alive_s,
            will,
            username: login.username.as_deref(),
            password: login.password.as_deref().map(str::as_bytes),
            properties: ConnectProperties {
                session_expiry_interval_s: planned.session_expiry_s,
                ..ConnectProperties::default()
            },
            ..Connect::new(planned.version, &login.client_id)
        };
        let written = member.client.connect(&connect, now, &mut out.bytes);
        written.expect("the plan's texts fit a CONNECT");
    }

    pub(super) fn write_subscribe(&mut self, local: u32, now: Instant, out: &mut Out) {
        let plan = Arc::clone(&self.plan);
        let variables = self.variables(local);
        let member = &mut self.members[local as usize];
        let planned = &plan.groups[usize::from(member.group)].subscribe;
        let filters = planned
            .iter()
            .map(|subscription| subscription.filter.text(&variables));
        let filters = filters.collect::<Vec<_>>();
        let requests = filters.iter().zip(planned);
        let requests =
            requests.map(|(filter, subscription)| FilterRequest::new(filter, subscription.qos));
        let requests = requests.collect::<Vec<_>>();
        let properties = SubscribeProperties::default();
        // Fails only if the broker's limits are tiny. The client is then reported as never ready.
        let _ = member
            .client
            .subscribe(&requests, properties, now, &mut out.bytes);
    }

    /// Passes a control packet to the protocol client. Returns `false` on a protocol violation.
    pub(in crate::pool) fn handle_control(
        &mut self,
        local: u32,
        packet: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let plan = Arc::clone(&self.plan);
        let member = &mut self.members[local as usize];
        let requested = &plan.groups[usize::from(member.group)].subscribe;
        let client = &mut member.client;
        let mut control = None;
        let result = client.handle_input(packet, now, &mut out.bytes, |event| {
            control = ControlEvent::new(event, requested);
        });
        if result.is_err() {
            return false;
        }
        match control {
            Some(ControlEvent::Accepted(accepted)) => self.accepted(local, accepted, now, out),
            Some(ControlEvent::Refused(reason)) => {
                self.note_refusal(RefusingPacket::Connack, reason);
                self.checker.faults.count_denials(reason, 1);
                self.counters.tally.connections.refused += 1;
                self.close(local, true, out);
            }
            Some(ControlEvent::Subscribed {
                refused: Some(reason),
                ..
            }) => {
                self.note_refusal(RefusingPacket::Suback, reason);
                self.checker.faults.count_denials(reason, 1);
                self.checker.faults.refused += 1;
                self.returning.remove(&local);
                self.counters.tally.connections.refused += 1;
                self.disconnect_member(local, false, false, now, out);
            }
            Some(ControlEvent::Subscribed { lower, .. }) => {
                if lower > 0 {
                    let (client, _) = self.number(local);
                    let what = "a lower QoS for its subscription than it asked for";
                    self.checker.downgraded(client, what, lower.into());
                }
                self.ready(local, now, out);
            }
            Some(ControlEvent::Pong) => {
                let member = self.member(local);
                member.flags.set(Flags::PINGED, false);
                member.unanswered = 0;
            }
            Some(ControlEvent::Disconnected(reason)) => {
                self.note_refusal(RefusingPacket::Disconnect, reason);
                self.lost(local, out);
            }
            None => {}
        }
        true
    }

    fn note_refusal(&mut self, packet: RefusingPacket, reason: ReasonCode) {
        let refusal = Refusal { packet, reason };
        *self.counters.refusals.entry(refusal).or_default() += 1;
    }

    /// The template variables of a member.
    pub(in crate::pool) fn variables(&self, local: u32) -> TemplateContext {
        let (client, index) = self.number(local);
        TemplateContext {
            index,
            number: client.0,
            run: self.run,
            seed: self.plan.seed,
            sequence: 0,
        }
    }
}
