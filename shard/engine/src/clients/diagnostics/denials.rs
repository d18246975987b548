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
    /// A separate limit for connections refused before CONNECT, so that a flood of them cannot hide
    /// other denials.
    listener_limiter: Limiter,
    suppressed: u64,
}

impl Clients {
    /// Reports a connection that was refused before CONNECT.
    pub(crate) fn report_closed(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.now = now;
        let principal = |clients: &Self| {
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
        let why = (DenyReason::Listener, reason);
        self.report_denial(principal, DeniedAction::Connect, why, out);
    }

    /// The principal of a connected client, for the control plane.
    pub(crate) fn principal(&self, key: SessionKey) -> Option<OwnedPrincipal> {
        let session = self.sessions.get(key)?;
        let connection = self.connections.get(session.connection?)?;
        let who = session.who(connection, &self.listeners);
        let (peer, grant) = (connection.peer.into(), session.shared_grant());
        Some(OwnedPrincipal::new(&session.client, &who, peer, grant))
    }

    /// The principal of a connecting client.
    pub(crate) fn new_principal(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
    ) -> Option<OwnedPrincipal> {
        let who = self.connecting_principal(key, connect, client, granted)?;
        let peer = self.connections.get(key)?.peer.into();
        let grant = granted.full.as_ref();
        Some(OwnedPrincipal::new(client, &who, peer, grant))
    }

    /// Reports that the policy denied an action of a connected client.
    #[cold]
    pub(crate) fn deny(
        &mut self,
        key: SessionKey,
        act: DeniedAction,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let principal = |clients: &Self| clients.principal(key);
        self.report_denial(principal, act, (DenyReason::Access, reason), out);
    }

    /// Reports a denial. The principal is built only if the rate limit allows the report.
    #[cold]
    pub(crate) fn report_denial(
        &mut self,
        principal: impl FnOnce(&Self) -> Option<OwnedPrincipal>,
        act: DeniedAction,
        (deny_reason, reason): (DenyReason, ReasonCode),
        out: &mut Outputs,
    ) {
        let rate = Rate::per_second(DENIALS_PER_S_MAX, DENIALS_PER_S_MAX);
        let denials = &mut self.diagnostics.denials;
        let limiter = if deny_reason == DenyReason::Listener {
            &mut denials.listener_limiter
        } else {
            &mut denials.limiter
        };
        if limiter.charge(1, rate, self.now) != Charge::Passed {
            if denials.suppressed == 0 {
                let later = self.now + Duration::from_secs(1);
                self.wheel.schedule(later, TimerId::Denials.to_bits());
            }
            denials.suppressed += 1;
            return;
        }
        let denial = principal(self).map(|principal| Denial {
            principal,
            action: act,
            deny_reason,
            reason,
        });
        if let Some(denial) = denial {
            out.control(ControlOutput::Denied(Box::new(denial)));
        }
    }

    /// Reports a refused publish if its topic was the reason.
    #[cold]
    pub(crate) fn deny_topic(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        topic: TopicRef<'_>,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let action = AclAction::Publish {
            topic: topic.as_str(),
            qos: publish.qos,
            retain: publish.retain,
        };
        if is_about_topic(reason) {
            let act = DeniedAction::Request(action.to_request());
            let why = (DenyReason::Topic, reason);
            self.report_denial(|clients| clients.principal(key), act, why, out);
        }
    }

    /// Reports a refused will if its topic was the reason.
    #[cold]
    pub(crate) fn deny_will(
        &mut self,
        principal: impl FnOnce(&Self) -> Option<OwnedPrincipal>,
        will: &Will<'_>,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let action = AclAction::Publish {
            topic: will.topic.as_str(),
            qos: will.qos,
            retain: will.retain,
        };
        if is_about_topic(reason) {
            let act = DeniedAction::Will(action.to_request());
            let why = (DenyReason::Topic, reason);
            self.report_denial(principal, act, why, out);
        }
    }

    /// Reports the number of denials that the rate limit suppressed.
    pub(crate) fn report_suppressed(&mut self, out: &mut Outputs) {
        let suppressed = core::mem::take(&mut self.diagnostics.denials.suppressed);
        if suppressed > 0 {
            out.control(ControlOutput::DeniedMore(suppressed));
        }
    }
}

const fn is_about_topic(reason: ReasonCode) -> bool {
    matches!(
        reason,
        ReasonCode::NotAuthorized | ReasonCode::TopicNameInvalid
    )
}
