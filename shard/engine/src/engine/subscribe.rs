//! Calls [`Subscribing`](crate::subscribing::Subscribing): authorizes a request before, and tells the owners of its filters and
//! its client afterwards.

mod interest;
mod operator;
mod register;
mod unsubscribe;

use wire_message::Instant;
use wire_mqtt::{ReasonCode, Subscribe, Version};

use super::Engine;
use super::receive::Step;
use crate::clients::{Authorization, Clients, Wait};
use crate::interface::{Cause, Outputs};
use crate::key::{ConnectionKey, SessionKey, SubscribeKey};
use crate::settings::RewriteAction;
use crate::subscribing::{
    Barriers, FilterCheck, Item, Reply, Requested, SubscribeRequest, start_property, violation_in,
    wait_property,
};

pub(crate) use self::interest::InterestHandler;

impl Engine {
    pub(super) fn handle_subscribe(
        &mut self,
        key: ConnectionKey,
        subscribe: &Subscribe<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let Some((session, _)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        self.broadcast_handler().catch_up(session, out);
        let connection = self.clients.connections.get(key);
        let is_bridge = connection.is_some_and(|connection| connection.is_bridge);
        let is_v5 = connection.is_some_and(|connection| connection.version == Version::V5);
        if let Some(violation) = violation_in(subscribe, is_v5) {
            return self.disconnect_violator(key, violation, now, out);
        }
        let (authorization, decision_counts) = self
            .acl_handler()
            .authorize_subscribe(key, session, subscribe, out);
        self.clients.counters.count_decisions(decision_counts);
        self.clients
            .raise_subscribe(session, subscribe, (&authorization, decision_counts));
        let verdicts = match authorization {
            Authorization::Deferred => return Step::Parked,
            Authorization::Disconnect => {
                self.clients.counters.packets_subscribe_auth_error += 1;
                return self.disconnect(key, ReasonCode::NotAuthorized, now, out);
            }
            Authorization::Known(verdicts) => verdicts,
        };
        self.clients.counters.packets_subscribe_received += 1;
        self.clients.signal_subscribe(session, subscribe);

        let start = start_property(subscribe);
        let mut items = Vec::with_capacity(verdicts.len().max(1));
        for (position, request) in subscribe.requests.iter().enumerate() {
            let (text, qos) = (request.filter, request.qos);
            let requested = Requested::of(request, subscribe, is_bridge);
            let verdict = verdicts.get(position).copied().unwrap_or(Ok(()));
            let verdict = verdict.and_then(|()| self.clients.hook_subscribe(session, text, qos));
            if let Err(reason) = verdict {
                self.clients.note(session, cause_of(reason), Some(text));
            }
            // The only failure code of a 3.x SUBACK would look like a denial.
            if !is_v5 && verdict == Err(Authorization::UNAVAILABLE) {
                return self.disconnect(key, Authorization::UNAVAILABLE, now, out);
            }
            let item = self
                .clients
                .check_subscription(session, &requested, verdict, start);
            if let Some(limit) = item.exceeded_limit(&self.clients.settings.mqtt) {
                self.clients.note_limit(session, limit, Some(item.text()));
            }
            items.push(item);
        }
        self.clients.count_subscribe(&items);
        let waits = self.cluster.is_joined()
            && wait_property(subscribe).unwrap_or_else(|| {
                // A stored session has missed nothing for the filters that it repeats.
                self.clients.mqtt_of(session).subscribe_everywhere
                    && !(self.clients.sessions.stored(session).is_some()
                        && self.subscription_handler().has_all(session, &items))
            });
        let reply = (Reply::Suback(subscribe.packet_id), waits);
        let request = self.start_subscribing((key, session), reply, items, now, out);
        if self.subscribing.is_pending(request) {
            self.clients.park(key, Wait::Subscribed);
        }
        Step::Done
    }

    /// Adds the configured auto-subscriptions. CONNACK waits until new ones are in force on all nodes.
    pub(super) fn subscribe_automatically(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        requested: &[Requested<'_>],
        now: Instant,
        out: &mut Outputs,
    ) {
        let items = requested.iter();
        let items = items.map(|requested| {
            self.clients
                .check_subscription(session, requested, Ok(()), None)
        });
        let items: Vec<_> = items.collect();
        let reply = if self.subscription_handler().has_all(session, &items) {
            self.release_connack(key, now, out);
            (Reply::None, false)
        } else {
            // The barrier of a stored session serves it already.
            (
                Reply::Connack,
                self.clients.sessions.stored(session).is_none(),
            )
        };
        self.start_subscribing((key, session), reply, items, now, out);
    }

    /// Starts registering a connected client's filters. `waits` is whether the reply waits for all nodes.
    fn start_subscribing(
        &mut self,
        (connection, session): (ConnectionKey, SessionKey),
        (reply, waits): (Reply, bool),
        items: Vec<Item>,
        now: Instant,
        out: &mut Outputs,
    ) -> SubscribeKey {
        let barriers = Barriers {
            replicated: self.cluster.is_replicated()
                && self.clients.sessions.stored(session).is_some(),
            routing: waits,
        };
        let connection = Some(connection);
        let key = self.subscribing.begin(
            SubscribeRequest {
                connection,
                session,
                reply,
                items,
            },
            barriers,
        );
        self.subscribe_slice(key, now, out);
        key
    }
}

impl Clients {
    fn filter_check(&self, session: SessionKey) -> FilterCheck<'_> {
        FilterCheck {
            client: self.mqtt_of_client(session),
            global: &self.settings.mqtt,
            catalog: &self.catalog,
            now: self.store.clock().at(self.now),
        }
    }

    /// Rewrites, mounts and checks a filter.
    fn check_subscription(
        &self,
        session: SessionKey,
        requested: &Requested<'_>,
        verdict: Result<(), ReasonCode>,
        start: Option<&str>,
    ) -> Item {
        let text = self.name(session, requested.text, RewriteAction::Subscribe);
        self.filter_check(session)
            .item(requested, text.into(), verdict, start)
    }

    fn count_subscribe(&mut self, items: &[Item]) {
        if items
            .iter()
            .any(|it| it.code() == ReasonCode::NotAuthorized)
        {
            self.counters.packets_subscribe_auth_error += 1;
        } else if items.iter().any(|it| it.code().is_error()) {
            self.counters.packets_subscribe_error += 1;
        }
    }
}

/// The diagnostic for a filter that the ACL or a hook has not allowed.
fn cause_of(reason: ReasonCode) -> Cause {
    if reason == Authorization::UNAVAILABLE {
        Cause::SubscribeUnchecked
    } else {
        Cause::SubscribeDenied
    }
}
