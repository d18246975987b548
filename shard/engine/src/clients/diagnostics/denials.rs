//! Reporting denied actions to operators: the client, the action and the reason.
//!
//! Nothing here runs unless something is denied. Beyond a rate limit, denials are only counted, and reported as a number.

use core::net::SocketAddr;
use core::time::Duration;

use shard_session::{Charge, Limiter, Rate};
use wire_message::{ClientId, Instant, TopicRef};
use wire_mqtt::{Connect, Publish, ReasonCode, Will};

use crate::access::{AclAction, Granted};
use crate::clients::Clients;
use crate::clients::timer::TimerId;
use crate::interface::{ControlOutput, Denial, DeniedAction, DenyReason, Outputs, OwnedPrincipal};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::DENIALS_PER_S_MAX;
use crate::settings::ListenerId;

/// Rate limits for reporting denials, and the number of unreported ones.
#[derive(Debug, Default)]
pub(super) struct Denials {
    limiter: Limiter,
    /// For connections whose clients were not heard, so that no crowd of them hides what others may not.
    listener_limiter: Limiter,
    untold: u64,
}

impl Clients {
    /// Tells of a connection that was closed before its client was heard.
    pub(crate) fn report_closed(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.now = now;
        let asker = |clients: &Self| {
            let settings = clients.listeners.of(listener);
            Some(OwnedPrincipal {
                client: ClientId::new(""),
                username: None,
                is_user: false,
                peer,
                listener: settings.name.clone(),
                zone: settings.zone_name.clone(),
                grant: None,
            })
        };
        let why = (DenyReason::Door, reason);
        self.report_denial(asker, DeniedAction::Connect, why, out);
    }

    /// A connected client as the control side knows it.
    pub(crate) fn asker(&self, key: SessionKey) -> Option<OwnedPrincipal> {
        let session = self.sessions.get(key)?;
        let connection = self.connections.get(session.connection?)?;
        let who = session.who(connection, &self.listeners);
        let (peer, grant) = (connection.peer.into(), session.shared_grant());
        Some(OwnedPrincipal::new(&session.client, &who, peer, grant))
    }

    /// The same for a client that wants to connect.
    pub(crate) fn new_asker(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
    ) -> Option<OwnedPrincipal> {
        let who = self.newcomer(key, connect, client, granted)?;
        let peer = self.connections.get(key)?.peer.into();
        let grant = granted.more.as_ref();
        Some(OwnedPrincipal::new(client, &who, peer, grant))
    }

    /// Tells what a connected client may not.
    #[cold]
    pub(crate) fn deny(
        &mut self,
        key: SessionKey,
        act: DeniedAction,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let asker = |clients: &Self| clients.asker(key);
        self.report_denial(asker, act, (DenyReason::Access, reason), out);
    }

    /// `asker` is asked for only if there is something to tell.
    #[cold]
    pub(crate) fn report_denial(
        &mut self,
        asker: impl FnOnce(&Self) -> Option<OwnedPrincipal>,
        act: DeniedAction,
        (deny_reason, reason): (DenyReason, ReasonCode),
        out: &mut Outputs,
    ) {
        let rate = Rate::per_second(DENIALS_PER_S_MAX, DENIALS_PER_S_MAX);
        let denials = &mut self.diagnostics.denials;
        let limiter = if deny_reason == DenyReason::Door {
            &mut denials.listener_limiter
        } else {
            &mut denials.limiter
        };
        if limiter.charge(1, rate, self.now) != Charge::Passed {
            if denials.untold == 0 {
                let later = self.now + Duration::from_secs(1);
                self.wheel.schedule(later, TimerId::Denials.to_bits());
            }
            denials.untold += 1;
            return;
        }
        let denial = asker(self).map(|asker| Denial {
            asker,
            act,
            deny_reason,
            reason,
        });
        if let Some(denial) = denial {
            out.control(ControlOutput::Denied(Box::new(denial)));
        }
    }

    /// Tells of a message that a connected client may not publish because of its topic, if that is why.
    #[cold]
    pub(crate) fn deny_topic(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        topic: TopicRef<'_>,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let intent = AclAction::Publish {
            topic: topic.as_str(),
            qos: publish.qos,
            retain: publish.retain,
        };
        if is_about_topic(reason) {
            let act = DeniedAction::Wish(intent.to_request());
            let why = (DenyReason::Topic, reason);
            self.report_denial(|clients| clients.asker(key), act, why, out);
        }
    }

    /// The same for a will.
    #[cold]
    pub(crate) fn deny_will(
        &mut self,
        asker: impl FnOnce(&Self) -> Option<OwnedPrincipal>,
        will: &Will<'_>,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let intent = AclAction::Publish {
            topic: will.topic.as_str(),
            qos: will.qos,
            retain: will.retain,
        };
        if is_about_topic(reason) {
            let act = DeniedAction::Will(intent.to_request());
            let why = (DenyReason::Topic, reason);
            self.report_denial(asker, act, why, out);
        }
    }

    /// Tells how many denials were not told.
    pub(crate) fn report_omitted(&mut self, out: &mut Outputs) {
        let untold = core::mem::take(&mut self.diagnostics.denials.untold);
        if untold > 0 {
            out.control(ControlOutput::DeniedMore(untold));
        }
    }
}

const fn is_about_topic(reason: ReasonCode) -> bool {
    matches!(
        reason,
        ReasonCode::NotAuthorized | ReasonCode::TopicNameInvalid
    )
}
