//! Reporting denied actions to operators: the client, the action and the reason.
//!
//! Nothing here runs unless something is denied. Beyond a rate limit, denials are only counted, and reported as a number.

use core::time::Duration;

use shard_session::{Charge, Limiter, Rate};
use wire_message::{ClientId, TopicRef};
use wire_mqtt::{Connect, Publish, ReasonCode, Will};

use super::refusals::{Refusal, truncated};
use crate::access::{AclAction, Granted};
use crate::clients::Clients;
use crate::clients::timer::TimerId;
use crate::interface::{ControlOutput, Denial, DeniedAction, DenyReason, Outputs, OwnedPrincipal};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::DENIALS_PER_S_MAX;
use crate::metrics::RefusalCause;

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
    /// Counts and remembers a refusal, and reports it for the log and the audit log.
    pub(crate) fn report_refusal(&mut self, refusal: &Refusal<'_>, out: &mut Outputs) {
        self.note_refusal(refusal);
        let (deny_reason, reason) = match (refusal.cause, refusal.reason) {
            (RefusalCause::AddressDenied, _) => (DenyReason::Listener, ReasonCode::NotAuthorized),
            (RefusalCause::ListenerFull, _) => (DenyReason::Listener, ReasonCode::QuotaExceeded),
            (RefusalCause::ListenerRate, _) => {
                (DenyReason::Listener, ReasonCode::ConnectionRateExceeded)
            }
            (cause, reason) => (
                DenyReason::Refusal(cause),
                reason.unwrap_or(ReasonCode::UnspecifiedError),
            ),
        };
        if !self.may_report(deny_reason) {
            return;
        }
        let settings = self.listeners.of(refusal.listener);
        let principal = OwnedPrincipal {
            client: ClientId::new(truncated(refusal.client)),
            username: None,
            is_user: false,
            peer: refusal.peer,
            listener: settings.name.clone(),
            zone: settings.zone_name.clone(),
            grant: None,
        };
        out.control(ControlOutput::Denied(Box::new(Denial {
            principal,
            action: DeniedAction::Connect,
            deny_reason,
            reason,
            detail: truncated(refusal.detail).into(),
        })));
    }

    /// Reports that a connection without a session is about to be closed.
    pub(crate) fn report_failed(
        &mut self,
        key: ConnectionKey,
        (cause, reason): (RefusalCause, Option<ReasonCode>),
        detail: &str,
        out: &mut Outputs,
    ) {
        if let Some(refusal) = self.refusal_of(key, cause, detail) {
            let client = self.connecting_id(key);
            let client = client.as_ref().map_or("", ClientId::as_str);
            self.report_refusal(
                &Refusal {
                    client,
                    reason,
                    ..refusal
                },
                out,
            );
        }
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
    pub(crate) fn report_denial(
        &mut self,
        principal: impl FnOnce(&Self) -> Option<OwnedPrincipal>,
        act: DeniedAction,
        (deny_reason, reason): (DenyReason, ReasonCode),
        out: &mut Outputs,
    ) {
        if !self.may_report(deny_reason) {
            return;
        }
        let denial = principal(self).map(|principal| Denial {
            principal,
            action: act,
            deny_reason,
            reason,
            detail: Box::default(),
        });
        if let Some(denial) = denial {
            out.control(ControlOutput::Denied(Box::new(denial)));
        }
    }

    /// Charges the rate limit for one report. Beyond it, the denial is only counted.
    fn may_report(&mut self, deny_reason: DenyReason) -> bool {
        let rate = Rate::per_second(DENIALS_PER_S_MAX, DENIALS_PER_S_MAX);
        let denials = &mut self.diagnostics.denials;
        let limiter = if matches!(deny_reason, DenyReason::Listener | DenyReason::Refusal(_)) {
            &mut denials.listener_limiter
        } else {
            &mut denials.limiter
        };
        if limiter.charge(1, rate, self.now) != Charge::Passed {
            if denials.suppressed == 0 {
                let later = self.now + Duration::from_secs(1);
                self.timers.schedule(later, TimerId::Denials);
            }
            denials.suppressed += 1;
            return false;
        }
        true
    }

    /// Reports a refused publish if its topic was the reason.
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
