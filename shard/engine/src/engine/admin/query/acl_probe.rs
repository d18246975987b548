//! What the ACL would be asked if a client sent a PUBLISH or a SUBSCRIBE.

use store_model::UnixMillis;
use wire_message::{ClientId, FilterTarget, Instant, TopicRef};
use wire_mqtt::ReasonCode;

use super::QueryHandler;
use crate::access::{AclRequest, Granted};
use crate::clients::{Placeholders, Tenancy, rewrite_and_mount, split_prefix};
use crate::engine::publish::split_delay;
use crate::interface::{AclProbe, AdminReply, OwnedPrincipal};
use crate::settings::RewriteAction;

impl QueryHandler<'_> {
    pub(super) fn probe_acl(&self, probe: &AclProbe, now: Instant) -> AdminReply {
        AdminReply::AclProbe(self.effective_request(probe, self.info.clock.at(now)))
    }

    /// The request with its effective topic, and whether it is a subscription that can be filtered.
    ///
    /// # Errors
    ///
    /// The reason code, if the client or its topic is refused before the ACL is asked.
    fn effective_request(
        &self,
        probe: &AclProbe,
        now: UnixMillis,
    ) -> Result<(AclRequest, bool), ReasonCode> {
        let (clients, who) = (self.clients, probe.principal.principal());
        let (settings, mount) = (&clients.settings, self.admit(&probe.principal, now)?);
        let identity = (who.client, who.username.unwrap_or(""));
        let for_acl = |named: &str| -> Box<str> {
            let (_, topic) = split_prefix(named);
            settings.acl_topic(topic, &mount).unwrap_or(topic).into()
        };
        match &probe.request {
            AclRequest::Publish { topic, qos, retain } => {
                clients.check_topic(topic)?;
                let action = RewriteAction::Publish;
                let named = rewrite_and_mount(&settings.rewrite, &mount, topic, action, identity);
                if clients.rules.is_reserved(&named) {
                    return Err(ReasonCode::NotAuthorized);
                }
                let effective = TopicRef::new(&named).map_err(|_| ReasonCode::TopicNameInvalid)?;
                if settings.delayed.enabled && named.starts_with("$delayed/") {
                    split_delay(&clients.rules, effective, now)
                        .map_err(|_| ReasonCode::TopicNameInvalid)?;
                }
                let (topic, qos, retain) = (for_acl(&named), *qos, *retain);
                Ok((AclRequest::Publish { topic, qos, retain }, false))
            }
            AclRequest::Subscribe { filter, qos } => {
                let canonical = clients.catalog.canonical(filter, &mount);
                let text: &str = canonical.as_deref().unwrap_or(filter);
                let action = RewriteAction::Subscribe;
                let named = rewrite_and_mount(&settings.rewrite, &mount, text, action, identity);
                let target =
                    FilterTarget::parse(&named).map_err(|_| ReasonCode::TopicFilterInvalid)?;
                if let Some((request, _)) = clients.denied_source(&who, target, *qos) {
                    return Ok((request, false));
                }
                let (filter, qos) = (for_acl(&named), *qos);
                let is_plain = matches!(target, FilterTarget::Plain(_));
                Ok((AclRequest::Subscribe { filter, qos }, is_plain))
            }
        }
    }

    /// The client's mount point, unless it is banned.
    fn admit(&self, principal: &OwnedPrincipal, now: UnixMillis) -> Result<String, ReasonCode> {
        let (clients, who) = (self.clients, principal.principal());
        let granted = Granted {
            is_user: principal.is_user,
            full: principal.grant.clone(),
            ..Granted::default()
        };
        let authorizer = &clients.authorizer;
        let mut refusal = authorizer.policy().disconnect_reason(&who, now);
        let own_id = ClientId::new(who.client);
        if let Tenancy::Tenant(id) = clients.settings.tenancy(&own_id, &granted) {
            refusal = refusal.or_else(|| authorizer.session_disconnect_reason(&who, &id, now));
        }
        if let Some(reason) = refusal {
            return Err(reason);
        }
        let placeholders = Placeholders {
            client: who.client,
            username: who.username.unwrap_or(""),
            peer: principal.peer,
            grant: who.grant,
        };
        let listener = clients.listeners.running(who.listener);
        let mount = listener.map(|it| placeholders.fill(&clients.listeners.of(it).mountpoint));
        Ok(clients
            .settings
            .mount_in_tenant(mount.unwrap_or_default(), &granted))
    }
}
