//! Nothing is accepted or delivered that the ACL certainly denied, and nothing is refused or lost that it certainly allowed.
//!
//! A version of the ACL may be in force from the operator's request until all shards have confirmed a later one. A backend's
//! is in force until the cache time after the next change. What is published while its subscription is denied may be lost.
//!
//! Source: guide/security-reference.md, "Reloading". The clauses of the known faults of denials and grants are stricter than that page.

use shard_engine::Engine;
use wire_mqtt::ReasonCode;

use super::tenants::has_subscription_prefix;
use super::{TenancyOracle, missing};
use crate::history::{
    Connection, Delivery, History, PublishId, Published, Right, Seq, Session, Subscription,
    WillState,
};
use crate::known_fault::{Findings, KnownFault};
use crate::tenancy::Scenario;
use crate::violation::{Checked, Violation, catch_panic, ensure};

/// Later than all events.
const END: Seq = Seq(u64::MAX);

impl TenancyOracle<'_> {
    /// Checks the answers to PUBLISH and SUBSCRIBE, the deliveries, and the wills.
    pub(super) fn check_access(&mut self) -> Checked {
        let history = self.history;
        for (id, message) in history.messages() {
            if let Some(sent) = message.first_sent() {
                let arrivals = history.sessions.iter().filter_map(|it| it.arrived.get(&id));
                let accepted = arrivals.copied().chain(message.acknowledged).min();
                let right = Right::Publish(message.publisher, message.topic.clone());
                self.check_answer(&right, sent, accepted, message.refused)?;
            }
        }
        for session in &history.sessions {
            for it in &session.subscriptions {
                self.check_answer(&right_to(session, it), it.requested, it.granted, it.refused)?;
            }
            for delivery in &session.deliveries {
                self.check_delivery(session, delivery)?;
            }
        }
        history
            .connections
            .iter()
            .try_for_each(|it| self.check_will(it))
    }

    /// Checks that each stored session has what was acknowledged, unless a limit or a denial excuses that.
    pub(crate) fn check_received(&mut self) -> Checked {
        let history = self.history;
        for session in history.sessions.iter().filter(|it| it.is_stored) {
            if self.scenario.may_drop(session.tenant) {
                continue;
            }
            let expected = session.subscriptions.iter().flat_map(|it| &it.expected);
            let received = expected.filter(|id| session.arrived.contains_key(id));
            self.stats.required_deliveries += received.count() as u64;
            for id in missing(history, session) {
                self.check_missing(session, id)?;
            }
        }
        Ok(())
    }

    fn check_answer(
        &mut self,
        right: &Right,
        sent: Seq,
        accepted: Option<Seq>,
        refused: Option<(Seq, ReasonCode)>,
    ) -> Checked {
        let acl = &self.history.acl;
        if let Some(accepted) = accepted {
            ensure(
                !acl.certainly_denies(right, sent, accepted),
                "access",
                || format!("{right:?} is denied at {sent:?}, and was accepted"),
            )?;
        }
        let Some((refused, ReasonCode::NotAuthorized)) = refused else {
            return Ok(());
        };
        match right {
            Right::Publish(..) => self.stats.denied_publishes += 1,
            Right::Subscribe(..) => self.stats.denied_subscribes += 1,
        }
        ensure(
            !acl.certainly_allows(right, sent, refused),
            "access",
            || format!("{right:?} is allowed at {sent:?}, and was refused"),
        )
    }

    /// The broker has sent a delivery after its message was published, and after the CONNECT of its connection.
    fn check_delivery(&mut self, session: &Session, delivery: &Delivery) -> Checked {
        let history = self.history;
        let Some(id) = delivery.message else {
            return Ok(());
        };
        let connected = history.connections[delivery.link.0].begun;
        let sent = history.message(id).first_sent().unwrap_or(connected);
        let matching = || {
            session
                .subscriptions
                .iter()
                .filter(|it| it.matches(&delivery.topic))
        };
        let may_allow = |it: &Subscription, from| {
            !(history.acl).certainly_denies(&right_to(session, it), from, delivery.arrived)
        };
        let mut causes = matching().filter(|it| it.qos >= delivery.qos);
        if causes.any(|it| may_allow(it, sent.max(connected))) || matching().next().is_none() {
            return Ok(());
        }
        let fault = if self.history.acl.has_backend && matching().any(|it| may_allow(it, connected))
        {
            Some(KnownFault::BackendGrantOutlastsCache)
        } else {
            let mut shared = matching().filter(|it| it.group.is_some());
            (shared.any(|it| may_allow(it, sent.max(connected))))
                .then_some(KnownFault::SharedSubscriptionLiftsDenial)
        };
        let (name, topic) = (&session.client_id, &delivery.topic);
        let text = format!("{name} gets {id} on {topic} through a subscription that is denied");
        self.enforce(Err(Violation::new("access", text)), fault)
    }

    fn check_will(&mut self, connection: &Connection) -> Checked {
        let Some((id, ended)) = self.denied_will(connection) else {
            return Ok(());
        };
        self.stats.denied_wills += 1;
        let mut arrivals = self
            .history
            .sessions
            .iter()
            .filter_map(|it| it.arrived.get(&id));
        let clause = ensure(arrivals.all(|it| *it < ended), "access", || {
            format!("the will {id} is denied when it is due, and was published")
        });
        let has_backend = self.history.acl.has_backend;
        self.enforce(
            clause,
            has_backend.then_some(KnownFault::BackendGrantOutlastsCache),
        )
    }

    /// A connection's will and its end, if the will was certainly denied when it became due.
    fn denied_will(&self, connection: &Connection) -> Option<(PublishId, Seq)> {
        let ((id, _), (ended, ..)) = connection.will.zip(connection.ended)?;
        let will = self.history.message(id);
        let right = Right::Publish(will.publisher, will.topic.clone());
        let is_denied = self.history.acl.certainly_denies(&right, ended, END);
        (will.will == Some(WillState::Due) && is_denied).then_some((id, ended))
    }

    fn check_missing(&mut self, session: &Session, id: PublishId) -> Checked {
        let (history, message) = (self.history, self.history.message(id));
        let mut connections = history.connections.iter();
        let of_will =
            connections.find(|it| message.is_will() && it.will.is_some_and(|it| it.0 == id));
        let queued = message.acknowledged.filter(|_| message.delay_s.is_none());
        let (property, fault) = if let Some(connection) = of_will {
            if self.denied_will(connection).is_some() {
                return Ok(());
            }
            let right = Right::Publish(message.publisher, message.topic.clone());
            let was_denied = !history.acl.certainly_allows(&right, connection.begun, END);
            (
                "access",
                was_denied.then_some(KnownFault::DenialRemovesWill),
            )
        } else if has_subscription_prefix(message) {
            ("tenants", Some(KnownFault::PublishEscapesMountPoint))
        } else if may_withhold(self.history, session, message, queued.unwrap_or(END)) {
            self.stats.withheld += 1;
            return Ok(());
        } else {
            let is_denied_later =
                may_withhold(self.history, session, message, self.overtaken(session, id));
            (
                "access",
                is_denied_later.then_some(KnownFault::DenialDropsQueue),
            )
        };
        let (name, tenant, topic) = (&session.client_id, session.tenant, &message.topic);
        let text = format!("{name} of {tenant:?} misses {id} on {topic}, which was allowed");
        self.enforce(Err(Violation::new(property, text)), fault)
    }

    /// When a session first got a later message that must not overtake this one.
    fn overtaken(&self, session: &Session, id: PublishId) -> Seq {
        let message = self.history.message(id);
        let is_later = |other: &Published| {
            (other.publisher, &other.topic) == (message.publisher, &message.topic)
                && other.first_sent() > message.acknowledged
        };
        let live = session
            .deliveries
            .iter()
            .filter(|it| !it.retain && it.qos.bits() > 0);
        let mut later = live.filter(|it| {
            it.message
                .is_some_and(|id| is_later(self.history.message(id)))
        });
        later.next().map_or(END, |it| it.arrived)
    }
}

/// Whether the ACL may have denied a session's subscription to a message, between its publication and `to`.
pub(super) fn may_withhold(
    history: &History,
    session: &Session,
    message: &Published,
    to: Seq,
) -> bool {
    let mut from = message.first_sent().unwrap_or(session.begun);
    if history.acl.has_backend {
        // A backend is asked again about a denial only after a pause.
        let connections = history.connections.iter().rev();
        let mut earlier = connections.filter(|it| it.client == Some(session.client));
        let current = earlier.find(|it| it.connected.is_some_and(|(at, _)| at < from));
        from = current.map_or(from, |it| it.begun);
    }
    let plain = session.subscriptions.iter().filter(|it| it.group.is_none());
    let mut matching = plain.filter(|it| it.matches(&message.topic));
    matching.any(|it| {
        !history
            .acl
            .certainly_allows(&right_to(session, it), from, to)
    })
}

fn right_to(session: &Session, subscription: &Subscription) -> Right {
    Right::Subscribe(session.client, subscription.filter.clone())
}

/// Asserts an engine's invariants. They cannot be checked one by one, so the known fault ends their checks for the run.
pub(crate) fn check_invariants(
    engine: &Engine,
    scenario: Option<Scenario>,
    findings: &mut Findings,
) {
    let fault = KnownFault::DeniedMemberBreaksInvariant;
    if !scenario.is_some_and(|it| it.denies_members) {
        engine.check_invariants();
    } else if !findings.contains(fault) {
        let outcome = catch_panic(|| {
            engine.check_invariants();
            Ok(())
        });
        if let Err(violation) = &outcome {
            assert!(
                violation.text.contains("is online in its groups"),
                "{violation}"
            );
        }
        findings.record(fault, outcome);
    }
}
