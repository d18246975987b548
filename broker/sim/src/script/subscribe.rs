//! Subscriptions.

use wire_message::Qos;
use wire_mqtt::{FilterRequest, RetainHandling, Version};

use super::{Kind, Script};
use crate::context::SimContext;
use crate::history::Subscription;

impl Script {
    /// Subscribes to one or two filters, possibly replacing a subscription.
    pub(super) fn subscribe(&mut self, context: &mut SimContext) {
        if !self.client.is_connected() {
            return;
        }
        // All pods join one group.
        let number = if self.pod.is_some() {
            0
        } else {
            self.client.number.0
        };
        let mut wanted = vec![filter(self.kind, number, context)];
        if self.kind == Kind::Ordinary && context.rng.chance(200) {
            let another = filter(self.kind, self.client.number.0, context);
            if another != wanted[0] {
                wanted.push(another);
            }
        }
        let is_v5 = self.client.version == Version::V5 && self.kind != Kind::Observer;
        let identifier = (is_v5 && context.rng.chance(500)).then(|| context.rng.between(1, 300));
        let requests: Vec<_> = wanted.iter().map(|it| self.request(it, context)).collect();
        self.client
            .subscribe(&requests, identifier, &mut context.recorder());
    }

    /// A request with random options that are valid for the client's role and protocol version.
    fn request<'a>(&self, filter: &'a str, context: &mut SimContext) -> FilterRequest<'a> {
        let all = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
        if matches!(self.kind, Kind::Observer | Kind::Transient) {
            return FilterRequest::new(filter, Qos::ExactlyOnce);
        }
        let lowest = usize::from(self.kind == Kind::Member && !context.plan.has_qos0_members());
        let rng = &mut context.rng;
        let request = FilterRequest::new(filter, rng.pick(&all[lowest..]));
        if self.client.version != Version::V5 {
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
    pub(super) fn subscribe_once(&mut self, context: &mut SimContext) {
        let connection = self.client.connection.as_ref();
        // A request on a closed connection may have been lost.
        if connection.is_some_and(|it| !it.has_request())
            && !self.subscriptions(context).any(|it| it.granted.is_some())
        {
            self.subscribe(context);
        }
    }

    /// Unsubscribes from one filter.
    pub(super) fn unsubscribe(&mut self, context: &mut SimContext) {
        let filters: Vec<_> = self
            .subscriptions(context)
            .map(Subscription::text)
            .collect();
        if self.client.is_connected() && !filters.is_empty() {
            let filter = &filters[context.rng.below(filters.len())];
            self.client.unsubscribe(filter, &mut context.recorder());
        }
    }

    /// The subscriptions that the client has neither ended nor replaced.
    pub(super) fn subscriptions<'a>(
        &self,
        context: &'a SimContext,
    ) -> impl Iterator<Item = &'a Subscription> + use<'a> {
        let session = self
            .client
            .session
            .map(|it| &context.history.sessions[it.0]);
        let all = session.into_iter().flat_map(|it| &it.subscriptions);
        all.filter(|it| it.is_current())
    }
}

/// A random topic filter for the client's role.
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
