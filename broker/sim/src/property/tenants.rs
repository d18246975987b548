//! No message crosses tenants: not itself, not as a rule's output, and not as the reply to it.
//!
//! The history has the broker's topics. So `client/receive.rs` checks at once that a client gets only messages from below its own mount
//! point, and the other properties that the operator sees them there, and that equal client IDs and groups stay apart.
//!
//! Source: guide/tenants.md.

use super::TenancyOracle;
use crate::history::{Delivery, Published, Session, tenant_of};
use crate::known_fault::KnownFault;
use crate::rules::ALERTS;
use crate::violation::{Checked, ensure};

impl TenancyOracle<'_> {
    pub(super) fn check_tenants(&mut self) -> Checked {
        for session in self
            .history
            .sessions
            .iter()
            .filter(|it| it.tenant.is_some())
        {
            for delivery in &session.deliveries {
                match delivery.message.map(|id| self.history.message(id)) {
                    Some(message) => self.check_message(session, message)?,
                    None => self.check_alert(session, delivery)?,
                }
            }
        }
        Ok(())
    }

    fn check_message(&mut self, session: &Session, message: &Published) -> Checked {
        self.stats.tenant_deliveries += 1;
        self.stats.tenant_wills += u64::from(message.is_will());
        self.stats.tenant_delayed += u64::from(message.delay_s.is_some());
        self.stats.tenant_retained += u64::from(message.retain);
        let is_request = |it: &&Published| {
            it.response_topic.is_some() && it.correlation_data == message.correlation_data
        };
        let is_reply = message.correlation_data.is_some() && message.response_topic.is_none();
        if is_reply && let Some(request) = self.history.published.iter().find(is_request) {
            let (asker, reader) = (tenant_of(&request.topic), session.tenant);
            let clause = ensure(asker == reader, "tenants", || {
                format!(
                    "{reader:?} gets the reply to a request of {asker:?} on {}",
                    message.topic
                )
            });
            let is_unmounted = request.response_topic.as_ref() == Some(&message.topic);
            let fault = is_unmounted.then_some(KnownFault::ResponseTopicIgnoresTenant);
            self.enforce(clause, fault)?;
        }
        Ok(())
    }

    /// The topic of an alert ends with that of the rule's input.
    fn check_alert(&mut self, session: &Session, delivery: &Delivery) -> Checked {
        let input = delivery.topic.split_once(ALERTS).map_or("", |it| it.1);
        self.stats.alerts += 1;
        let clause = ensure(tenant_of(input) == session.tenant, "tenants", || {
            format!("{:?} gets a rule's output for {input}", session.tenant)
        });
        let mut inputs = self.history.published.iter().filter(|it| it.topic == input);
        let is_indirect = inputs.any(|it| it.is_will() || it.delay_s.is_some());
        let is_lost = is_indirect && session.tenant == Some("undefined");
        self.enforce(clause, is_lost.then_some(KnownFault::RuleLosesTenant))
    }
}

/// Whether a tenant's client has put a prefix of subscriptions in front of a topic name.
pub(super) fn has_subscription_prefix(message: &Published) -> bool {
    message.topic.contains("/$queue/") || message.topic.contains("/$share/")
}
