//! Subscriptions.

use std::collections::BTreeSet;

use wire_mqtt::{FilterRequest, PacketId, ReasonCode, SubscribeProperties, UserProperties};

use super::{Client, Event, Recorder};
use crate::history::{Subscription, mount_of};
use crate::violation::{Violation, ensure};

/// A pending request, with the indices of the subscriptions that it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Subscribe(Vec<usize>),
    Unsubscribe(Vec<usize>),
}

impl Client {
    /// A filter as the history has it.
    pub(crate) fn mounted_filter(&self, text: &str) -> String {
        let mount = mount_of(self.tenant);
        match split_group(text) {
            (Some(group), filter) => format!("$share/{group}/{mount}{filter}"),
            (None, filter) => mount + filter,
        }
    }

    /// Sends SUBSCRIBE if it is connected. That may replace subscriptions.
    pub(crate) fn subscribe(
        &mut self,
        requests: &[FilterRequest<'_>],
        identifier: Option<u32>,
        to: &mut Recorder<'_>,
    ) {
        let texts: Vec<_> = requests
            .iter()
            .map(|it| self.mounted_filter(it.filter))
            .collect();
        let (true, Some(connection), Some(session)) =
            (self.is_connected(), &mut self.connection, self.session)
        else {
            return;
        };
        let requested = to.history.next();
        let recorded = &mut to.history.session(session).subscriptions;
        let first = recorded.len();
        for (request, text) in requests.iter().zip(texts) {
            for earlier in recorded.iter_mut().filter(|it| it.text() == text) {
                earlier.replaced.get_or_insert(requested);
            }
            let (group, filter) = split_group(&text);
            recorded.push(Subscription {
                filter: filter.to_owned(),
                group: group.map(str::to_owned),
                qos: request.qos,
                no_local: request.no_local,
                retain_as_published: request.retain_as_published,
                identifier,
                requested,
                granted: None,
                refused: None,
                unsubscribe_sent: None,
                replaced: None,
                unsubscribed: None,
                expected: BTreeSet::new(),
            });
        }
        let properties = SubscribeProperties {
            subscription_id: identifier,
            ..SubscribeProperties::default()
        };
        let sent = self
            .protocol
            .subscribe(requests, properties, to.now, &mut connection.unsent);
        connection.requests.insert(
            sent.expect("the packet is valid"),
            Request::Subscribe((first..recorded.len()).collect()),
        );
        self.log(format_args!("SUBSCRIBE {requests:?}"), to);
    }

    /// Sends UNSUBSCRIBE if it is connected. That also ends the replaced subscriptions to the filter.
    pub(crate) fn unsubscribe(&mut self, filter: &str, to: &mut Recorder<'_>) {
        let text = self.mounted_filter(filter);
        let (true, Some(connection), Some(session)) =
            (self.is_connected(), &mut self.connection, self.session)
        else {
            return;
        };
        let requested = to.history.next();
        let recorded = &mut to.history.session(session).subscriptions;
        let indices: Vec<_> = (0..recorded.len())
            .filter(|index| recorded[*index].text() == text)
            .collect();
        for index in &indices {
            recorded[*index].unsubscribe_sent.get_or_insert(requested);
        }
        let none = UserProperties::NONE;
        let sent = self
            .protocol
            .unsubscribe(&[filter], none, to.now, &mut connection.unsent);
        let packet_id = sent.expect("the packet is valid");
        connection
            .requests
            .insert(packet_id, Request::Unsubscribe(indices));
        self.log(format_args!("UNSUBSCRIBE {filter}"), to);
    }

    /// Records SUBACK or UNSUBACK. The protocol has matched it with its request.
    pub(super) fn answered(
        &mut self,
        packet_id: PacketId,
        codes: &[ReasonCode],
        to: &mut Recorder<'_>,
    ) -> Result<Event, Violation> {
        let request = self.current().requests.remove(&packet_id);
        let (request, session) = request.zip(self.session).expect("a request was sent");
        let (now, has_failed) = (to.history.next(), codes.iter().any(|it| it.is_error()));
        let subscriptions = &mut to.history.session(session).subscriptions;
        match request {
            Request::Subscribe(indices) => {
                for (index, code) in indices.into_iter().zip(codes) {
                    let subscription = &mut subscriptions[index];
                    if code.is_error() {
                        subscription.refused = Some((now, *code));
                        subscription.unsubscribe_sent.get_or_insert(now);
                        continue;
                    }
                    // [v5 3.9.3-1]. A queue delivers with QoS 1 at most.
                    let is_granted = code.byte() == subscription.qos.bits() || self.reads_stream;
                    ensure(is_granted, "well_formed", || {
                        format!("{}: {} was answered {code:?}", self.id, subscription.filter)
                    })?;
                    subscription.granted = Some(now);
                }
                Ok(Event::Subscribed { has_failed })
            }
            Request::Unsubscribe(indices) => {
                for index in indices.into_iter().filter(|_| !has_failed) {
                    subscriptions[index].unsubscribed.get_or_insert(now);
                }
                Ok(Event::Unsubscribed { has_failed })
            }
        }
    }
}

/// The group of a shared subscription, and the filter itself.
fn split_group(text: &str) -> (Option<&str>, &str) {
    let shared = text
        .strip_prefix("$share/")
        .and_then(|it| it.split_once('/'));
    shared.map_or((None, text), |(group, filter)| (Some(group), filter))
}
