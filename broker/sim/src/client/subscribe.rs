//! Subscriptions.

use wire_message::Qos;
use wire_mqtt::{
    FilterRequest, PacketId, ReasonCode, RetainHandling, SubscribeProperties, UserProperties,
    Version,
};

use super::connect::verb_violation;
use super::wire::Request;
use super::{Client, Kind};
use crate::history::{Seq, Subscription};
use crate::outside::SimContext;
use crate::violation::{Checked, Violation, ensure};

impl Client {
    /// Subscribes to one or two filters, possibly replacing a subscription.
    pub(super) fn subscribe(&mut self, context: &mut SimContext) -> Checked {
        let Some(session) = self.memory.session.filter(|_| self.is_connected()) else {
            return Ok(());
        };
        let mut wanted = vec![filter(self.kind, self.number.0, context)];
        if self.kind == Kind::Ordinary && context.rng.chance(200) {
            let another = filter(self.kind, self.number.0, context);
            if another != wanted[0] {
                wanted.push(another);
            }
        }
        let is_v5 = self.version == Version::V5 && self.kind != Kind::Observer;
        let identifier = (is_v5 && context.rng.chance(500)).then(|| context.rng.between(1, 300));
        let mut requests = Vec::new();
        let mut places = Vec::new();
        for text in &wanted {
            let request = self.request(text, context);
            let requested = context.history.next();
            let (group, filter) = split(text);
            let known = context.history.session(session);
            replace(&mut known.subscriptions, text, requested);
            places.push(known.subscriptions.len());
            known.subscriptions.push(Subscription {
                filter,
                group,
                qos: request.qos,
                no_local: request.no_local,
                retain_as_published: request.retain_as_published,
                identifier,
                requested,
                granted: None,
                withdrawn: None,
                replaced: None,
                gone: None,
            });
            requests.push(request);
        }
        context.note(format_args!("{} subscribes to {requests:?}", self.id));
        let properties = SubscribeProperties {
            subscription_id: identifier,
            ..SubscribeProperties::default()
        };
        let Some(wire) = &mut self.wire else {
            return Ok(());
        };
        let packet_id = self
            .protocol
            .subscribe(&requests, properties, context.now, &mut wire.unsent)
            .map_err(verb_violation)?;
        wire.requests.insert(packet_id, Request::Subscribe(places));
        Ok(())
    }

    /// A request with options that suit the client.
    fn request<'a>(&self, filter: &'a str, context: &mut SimContext) -> FilterRequest<'a> {
        let all = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
        if matches!(self.kind, Kind::Observer | Kind::Transient) {
            return FilterRequest::new(filter, Qos::ExactlyOnce);
        }
        let rng = &mut context.rng;
        let request = FilterRequest::new(filter, rng.pick(&all));
        if self.version != Version::V5 {
            return request;
        }
        let handling = [
            RetainHandling::Always,
            RetainHandling::IfNew,
            RetainHandling::Never,
        ];
        FilterRequest {
            no_local: !filter.starts_with("$share/") && rng.chance(150),
            retain_as_published: rng.chance(300),
            retain_handling: rng.pick(&handling),
            ..request
        }
    }

    /// Subscribes, if there is no subscription.
    pub(super) fn subscribe_once(&mut self, context: &mut SimContext) -> Checked {
        let is_asked = self
            .wire
            .as_ref()
            .is_some_and(|wire| !wire.requests.is_empty());
        // A request on a closed connection may have been lost.
        let is_needed = !is_asked
            && self.memory.session.is_some_and(|session| {
                let mut all = context.history.session(session).subscriptions.iter();
                !all.any(|one| one.is_wanted() && one.granted.is_some())
            });
        if is_needed {
            self.subscribe(context)
        } else {
            Ok(())
        }
    }

    /// Unsubscribes from one filter.
    pub(super) fn unsubscribe(&mut self, context: &mut SimContext) -> Checked {
        let Some(session) = self.memory.session.filter(|_| self.is_connected()) else {
            return Ok(());
        };
        let Some(wire) = &mut self.wire else {
            return Ok(());
        };
        let requested = context.history.next();
        let known = &mut context.history.session(session).subscriptions;
        let live: Vec<usize> = (0..known.len())
            .filter(|place| known[*place].is_wanted())
            .collect();
        if live.is_empty() {
            return Ok(());
        }
        let place = context.rng.pick(&live);
        let known = &mut context.history.session(session).subscriptions;
        let text = known[place].text();
        // Those that it replaced end with it.
        let places: Vec<usize> = (0..known.len())
            .filter(|place| known[*place].text() == text)
            .collect();
        for place in &places {
            known[*place].withdrawn.get_or_insert(requested);
        }
        context.note(format_args!("{} unsubscribes from {text}", self.id));
        let none = UserProperties::NONE;
        let packet_id = self
            .protocol
            .unsubscribe(&[text.as_str()], none, context.now, &mut wire.unsent)
            .map_err(verb_violation)?;
        wire.requests
            .insert(packet_id, Request::Unsubscribe(places));
        Ok(())
    }

    /// SUBACK arrived.
    pub(super) fn handle_suback(
        &mut self,
        packet_id: PacketId,
        codes: &[ReasonCode],
        context: &mut SimContext,
    ) -> Checked {
        let request = self.answered(packet_id)?;
        let (Request::Subscribe(places), Some(session)) = (request, self.memory.session) else {
            return Err(Violation::new(
                "well_formed",
                format!("{} got SUBACK", self.id),
            ));
        };
        let now = context.history.next();
        let may_disk_fail = context.may_disk_fail();
        let subscriptions = &mut context.history.session(session).subscriptions;
        for (place, code) in places.into_iter().zip(codes) {
            let subscription = &mut subscriptions[place];
            if code.is_error() && may_disk_fail {
                subscription.withdrawn.get_or_insert(now);
                continue;
            }
            // [v5 3.9.3-1], and no filter of these is refused.
            ensure(
                code.byte() == subscription.qos.bits(),
                "well_formed",
                || format!("{}: {} was answered {code:?}", self.id, subscription.filter),
            )?;
            subscription.granted = Some(now);
        }
        Ok(())
    }

    /// UNSUBACK arrived.
    pub(super) fn handle_unsuback(
        &mut self,
        packet_id: PacketId,
        context: &mut SimContext,
    ) -> Checked {
        let request = self.answered(packet_id)?;
        let (Request::Unsubscribe(places), Some(session)) = (request, self.memory.session) else {
            return Err(Violation::new(
                "well_formed",
                format!("{} got UNSUBACK", self.id),
            ));
        };
        let now = context.history.next();
        let subscriptions = &mut context.history.session(session).subscriptions;
        for place in places {
            subscriptions[place].gone.get_or_insert(now);
        }
        Ok(())
    }

    fn answered(&mut self, packet_id: PacketId) -> Result<Request, Violation> {
        let wire = self.wire.as_mut().expect("a packet implies a connection");
        wire.requests.remove(&packet_id).ok_or_else(|| {
            Violation::new(
                "well_formed",
                format!("{}: nothing was asked by {packet_id:?}", self.id),
            )
        })
    }
}

/// Marks what a new SUBSCRIBE replaces.
fn replace(known: &mut [Subscription], text: &str, requested: Seq) {
    for subscription in known {
        if subscription.text() == text {
            subscription.replaced.get_or_insert(requested);
        }
    }
}

/// A filter that suits the client.
fn filter(kind: Kind, number: usize, context: &mut SimContext) -> String {
    let topic = context.rng.below(context.plan.topics);
    let is_selective = context.plan.is_selective();
    match kind {
        Kind::Observer if is_selective && number == 0 => "will/+".into(),
        Kind::Observer => "#".into(),
        Kind::Transient => "$passing/#".into(),
        Kind::Member if number.is_multiple_of(2) => "$share/even/work/#".into(),
        Kind::Member => "$share/odd/work/+".into(),
        Kind::Ordinary => match context.rng.below(14) {
            0..5 => format!("room/{}/{topic}", topic % 3),
            5 => format!("room/+/{topic}"),
            6 => format!("room/{}/#", topic % 3),
            7 => "room/#".into(),
            8 if !is_selective => "#".into(),
            9 => format!("+/+/{topic}"),
            10 => format!("work/{topic}"),
            11 => "will/+".into(),
            _ => format!("inbox/{number}/+"),
        },
    }
}

/// Splits `$share/<group>/<filter>`.
fn split(text: &str) -> (Option<String>, String) {
    match text
        .strip_prefix("$share/")
        .and_then(|rest| rest.split_once('/'))
    {
        Some((group, filter)) => (Some(group.to_owned()), filter.to_owned()),
        None => (None, text.to_owned()),
    }
}
