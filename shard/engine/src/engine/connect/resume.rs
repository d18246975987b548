//! Deciding whether a session is the connecting client's own, and re-authorizing its subscriptions.
//!
//! Each is checked before CONNACK, by the control plane if necessary. A denied one is suspended, and its queued messages are dropped.
//! If there is no decision, the client is told to retry: it would never learn that a subscription of a present session delivers nothing.

use shard_topics::{SessionIndex, SubscriptionId};
use wire_message::{ClientId, FilterTarget};
use wire_mqtt::{Connect, ReasonCode};

use crate::access::{AclAction, AclRequest, Granted, Permission, UserKey};
use crate::clients::{Clients, Placeholders, ResumeCheck, Wait};
use crate::interface::{AclTrigger, ControlOutput, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::{Router, text_as_indexed};

/// The subscriptions of a resumed session that are denied, and those deferred to the control plane.
#[derive(Debug, Default)]
struct ResumeVerdict {
    denied: Vec<SubscriptionId>,
    undecided: Vec<(SubscriptionId, AclRequest)>,
}

/// Authorizes the subscriptions of a session for the client that resumes it.
pub(crate) struct ResumeHandler<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) router: &'a Router,
}

impl ResumeHandler<'_> {
    /// Whether a persistent session belongs to another user, or a refusal if the authorizer cannot decide.
    /// Returns `None` while a request is pending.
    ///
    /// The name of an account is stable, so another name is another user. Any other name may change at each login, as a token
    /// does. Such a client owns the session if the ACL allows it all its subscriptions.
    pub(super) fn is_foreign(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting @ (client, granted): (&ClientId, &Granted),
        session: SessionKey,
        out: &mut Outputs,
    ) -> Option<Result<bool, ReasonCode>> {
        let state = self.clients.sessions.get(session);
        let state = state.filter(|it| it.expiry.outlives_connection());
        let Some(owner) = state.and_then(|it| it.origin.owner()) else {
            return Some(Ok(false));
        };
        let is_account = granted.account() == Some(UserKey::Username);
        let has_verified_id = granted.account() == Some(UserKey::ClientId)
            || is_account && connect.username == Some(granted.own_id(client));
        let is_same = owner.has_name_of(self.clients.owner(connect.username, is_account));
        // A client can claim the name of an account where that is not verified.
        let is_claimed = owner.is_account && !granted.is_user;
        if has_verified_id || is_same && !is_claimed {
            return Some(Ok(false));
        }
        if !is_same && (is_account || owner.is_account) {
            return Some(Ok(true));
        }
        let denied = self.denied_subscriptions(key, connect, connecting, session, out)?;
        let denied = match denied {
            Ok(denied) => denied,
            Err(reason) => return Some(Err(reason)),
        };
        let principal = self
            .clients
            .connecting_principal(key, connect, client, granted)?;
        let identity = self.clients.identity(key, connect, connecting);
        let client = (&principal, &*identity.mount);
        let is_filtered = |id: &SubscriptionId| {
            let qos = self.router.subscription(*id, session).map(|it| it.qos);
            matches!((self.router.index().target(*id), qos), (FilterTarget::Plain(filter), Some(qos))
                if self.clients.may_filter(client, filter, qos))
        };
        Some(Ok(!denied.iter().all(is_filtered)))
    }

    /// The subscriptions denied to a resuming client, or a refusal if the authorizer cannot decide.
    /// Returns `None` while a request is pending.
    pub(super) fn denied_subscriptions(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting: (&ClientId, &Granted),
        session: SessionKey,
        out: &mut Outputs,
    ) -> Option<Result<Vec<SubscriptionId>, ReasonCode>> {
        let ResumeVerdict {
            mut denied,
            undecided,
        } = self.check_subscriptions(key, connect, connecting, session)?;
        if undecided.is_empty() {
            return Some(Ok(denied));
        }
        let pending = self.clients.connections.get(key)?.pending.as_ref();
        let answer = pending.and_then(|it| it.resume_check.as_ref());
        // The reply is stale if the authorization sources or the subscriptions have changed.
        let (client, granted) = connecting;
        let principal = self
            .clients
            .connecting_principal(key, connect, client, granted)?;
        let answer = answer.filter(|answer| {
            let actions = undecided.iter().map(|(_, request)| request.intent());
            answer.requests == undecided
                && self
                    .clients
                    .authorizer
                    .is_current(answer.deferred_by, &principal, actions)
        });
        let Some(verdicts) = answer.and_then(|answer| answer.verdicts.as_ref()) else {
            self.request_resume_check(key, connect, connecting, undecided, out)?;
            return None;
        };
        let mut verdicts = verdicts.iter();
        for (id, _) in undecided {
            match verdicts.next() {
                Some(Permission::Allow) => {}
                Some(Permission::Deny | Permission::Disconnect) => denied.push(id),
                Some(Permission::Undecided) | None => {
                    return Some(Err(ReasonCode::ServerUnavailable));
                }
            }
        }
        Some(Ok(denied))
    }

    /// Checks a session's subscriptions for the resuming client. `None` if either no longer exists.
    fn check_subscriptions(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
        session: SessionKey,
    ) -> Option<ResumeVerdict> {
        let mut checked = ResumeVerdict::default();
        let mount = self.clients.identity(key, connect, (client, granted)).mount;
        let is_restricted =
            self.clients.authorizer.is_restricted() || self.router.counts().system > 0;
        if mount.is_empty() && !is_restricted {
            return Some(checked);
        }
        let principal = self
            .clients
            .connecting_principal(key, connect, client, granted)?;
        let connection = self.clients.connections.get(key)?;
        let placeholders = Placeholders {
            client: granted.own_id(client),
            username: connect.username.unwrap_or(""),
            peer: connection.peer.into(),
            grant: granted.full.as_deref(),
        };
        let automatic = self
            .clients
            .auto_subscription_filters(connection, &placeholders, &mount);
        for bits in self.clients.sessions.get(session)?.subscriptions.as_slice() {
            let id = SubscriptionId::from_bits(*bits);
            let index = SessionIndex(session.index());
            let Some(subscription) = self.router.index().subscription(id, index) else {
                continue;
            };
            let target = self.router.index().target(id);
            let (settings, filter) = (&self.clients.settings, target.filter().as_str());
            let Some(filter) = settings.acl_topic(filter, &mount) else {
                // Outside this client's mount point.
                checked.denied.push(id);
                continue;
            };
            let action = AclAction::Subscribe {
                filter,
                qos: subscription.qos,
            };
            let denial = self
                .clients
                .denied_source(&principal, target, subscription.qos);
            let permission = if let Some((_, denied)) = denial {
                denied
            } else if is_restricted {
                self.clients.authorizer.policy().permit(&principal, &action)
            } else {
                Permission::Allow
            };
            let is_automatic = || automatic.contains(&text_as_indexed(target, &subscription));
            match permission {
                Permission::Allow => {}
                _ if !automatic.is_empty() && is_automatic() => {}
                Permission::Deny | Permission::Disconnect => checked.denied.push(id),
                Permission::Undecided => checked.undecided.push((id, action.to_request())),
            }
        }
        Some(checked)
    }

    fn request_resume_check(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting: (&ClientId, &Granted),
        undecided: Vec<(SubscriptionId, AclRequest)>,
        out: &mut Outputs,
    ) -> Option<()> {
        let principal = self.clients.new_principal(key, connect, connecting)?;
        let requests = undecided
            .iter()
            .map(|(_, request)| request.clone())
            .collect();
        let deferred_by = self.clients.authorizer.version();
        self.clients.park(key, Wait::ResumeCheck);
        let pending = self.clients.connections.get_mut(key)?.pending_mut();
        pending.resume_check = Some(Box::new(ResumeCheck {
            requests: undecided,
            deferred_by,
            verdicts: None,
        }));
        self.clients.counters.client_authorize += 1;
        out.control(ControlOutput::Authorize {
            connection: key,
            principal,
            requests,
            trigger: AclTrigger::Resume,
        });
        Some(())
    }
}
