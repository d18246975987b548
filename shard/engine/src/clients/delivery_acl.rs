//! Authorization at delivery, for subscriptions that the ACL denies, or that were granted although it denies some of their topics.
//!
//! Nothing about them is stored or replicated. A session's subscriptions are authorized whenever a client resumes it, which
//! finds the denied and the filtered ones again, and every queued message is checked when it is sent.

use std::sync::Arc;

use shard_topics::{Group, GroupId, Member, SubscriptionId};
use wire_message::{FilterRef, FilterTarget, Qos, TopicFilter, TopicRef};

use super::{Clients, Connection, DeniedSubscriptions, Session};
use crate::access::{AclAction, Permission, Principal};
use crate::interface::{Cause, OwnedPrincipal};
use crate::key::SessionKey;
use crate::limits::FILTERED_SUBSCRIPTIONS_MAX;
use crate::metrics::Discard;
use crate::routing::{DeliveryOptions, Envelope};

/// The filtered and denied subscriptions of a shard's sessions, by session index. Empty until there is one.
#[derive(Debug, Default)]
pub(crate) struct FilteredSessions(Vec<Option<Box<Filtered>>>);

/// The filtered and denied subscriptions of a session's latest connection.
#[derive(Debug, Default)]
struct Filtered {
    /// The effective filters of the filtered ones. These outlive an UNSUBSCRIBE, because their messages may still be queued.
    listed: Vec<(TopicFilter, Qos)>,
    /// The QoS levels of those that did not fit into the list, which count as matching every topic.
    unlisted: Vec<Qos>,
    /// The client and its mount point while it is offline, so that denied messages take no room in its queue.
    offline: Option<(OwnedPrincipal, Box<str>)>,
    /// Only while the client is connected, so that a denial that is lifted in its absence costs it nothing.
    denied: Option<Box<DeniedSubscriptions>>,
}

impl FilteredSessions {
    fn find(&self, key: SessionKey) -> Option<&Filtered> {
        self.0.get(key.index() as usize)?.as_deref()
    }

    fn find_mut(&mut self, key: SessionKey) -> Option<&mut Filtered> {
        self.0.get_mut(key.index() as usize)?.as_deref_mut()
    }

    /// The identity by which an offline session's messages are filtered.
    pub(super) fn offline_mut(&mut self, key: SessionKey) -> Option<&mut OwnedPrincipal> {
        Some(&mut self.find_mut(key)?.offline.as_mut()?.0)
    }

    fn denied(&self, key: SessionKey) -> Option<&DeniedSubscriptions> {
        self.find(key)?.denied.as_deref()
    }

    /// The denials of a session that has some. They must learn of each change of its subscriptions.
    pub(crate) fn denied_mut(&mut self, key: SessionKey) -> Option<&mut DeniedSubscriptions> {
        self.find_mut(key)?.denied.as_deref_mut()
    }

    pub(crate) fn has_denied(&self, key: SessionKey) -> bool {
        self.denied(key).is_some()
    }

    pub(crate) fn is_denied(&self, key: SessionKey, id: SubscriptionId) -> bool {
        self.denied(key).is_some_and(|it| it.contains(id))
    }

    /// Whether a delivery for `group` is for a denied member.
    pub(crate) fn is_denied_member(&self, key: SessionKey, group: Option<u32>) -> bool {
        group.is_some_and(|bits| self.is_denied(key, GroupId::from_bits(bits).into()))
    }

    /// Ends the denials of a session. Returns whether it has filtered subscriptions.
    fn clear_denied(&mut self, key: SessionKey) -> bool {
        let Some(filtered) = self.find_mut(key) else {
            return false;
        };
        filtered.denied = None;
        let is_filtered = !filtered.listed.is_empty();
        if !is_filtered {
            self.remove(key);
        }
        is_filtered
    }

    fn find_or_insert(&mut self, key: SessionKey) -> &mut Filtered {
        let index = key.index() as usize;
        if self.0.len() <= index {
            self.0.resize_with(index + 1, || None);
        }
        self.0[index].get_or_insert_default()
    }

    fn add(&mut self, key: SessionKey, filter: FilterRef<'_>, qos: Qos) {
        let session = self.find_or_insert(key);
        let mut listed = session.listed.iter_mut();
        if let Some((_, known)) = listed.find(|(it, _)| it.as_str() == filter.as_str()) {
            *known = qos;
        } else if session.listed.len() < FILTERED_SUBSCRIPTIONS_MAX {
            session.listed.push((filter.to_owned(), qos));
        } else if !session.unlisted.contains(&qos) {
            session.unlisted.push(qos);
        }
    }

    /// Forgets a session that has ended, or that another connection resumes.
    pub(crate) fn remove(&mut self, key: SessionKey) {
        if let Some(session) = self.0.get_mut(key.index() as usize) {
            *session = None;
        }
    }
}

impl Filtered {
    /// The QoS of each subscription that matches a topic.
    fn matching(&self, topic: TopicRef<'_>) -> impl Iterator<Item = Qos> {
        let listed = self.listed.iter();
        let listed = listed.filter(move |(filter, _)| filter.as_ref().matches(topic));
        listed
            .map(|(_, qos)| *qos)
            .chain(self.unlisted.iter().copied())
    }
}

/// What the policy makes of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Allow,
    Filter,
    Refuse,
    Undecided,
}

impl Clients {
    /// Filters a connected client's denied subscription, given by its effective text. Returns false if it must be refused.
    ///
    /// Only plain subscriptions qualify. A group or a queue would lose the messages that a member may not receive, and an
    /// exclusive subscription would claim a filter that the client has no right to.
    pub(crate) fn try_filter(&mut self, key: SessionKey, text: &str, qos: Qos) -> bool {
        let Ok(FilterTarget::Plain(filter)) = FilterTarget::parse(text) else {
            return false;
        };
        let is_granted = self.subscription_verdict(key, filter, qos) == Verdict::Filter;
        if is_granted {
            self.start_filtering(key, filter, qos);
        }
        is_granted
    }

    /// Filters a denied subscription that an import adds to the session of a connected client.
    pub(crate) fn filter_imported(&mut self, key: SessionKey, filter: FilterRef<'_>, qos: Qos) {
        let verdict = self.subscription_verdict(key, filter, qos);
        if matches!(verdict, Verdict::Filter | Verdict::Refuse) {
            self.start_filtering(key, filter, qos);
        }
    }

    /// Whether the policy still grants all that a connected client was granted with filtering.
    pub(crate) fn may_keep_filtering(&self, key: SessionKey) -> bool {
        let mut listed = self
            .filtered
            .find(key)
            .into_iter()
            .flat_map(|it| &it.listed);
        listed.all(|(filter, qos)| {
            let verdict = self.subscription_verdict(key, filter.as_ref(), *qos);
            matches!(verdict, Verdict::Allow | Verdict::Filter)
        })
    }

    /// Ends the denials of a disconnecting client, and keeps its identity if it has filtered subscriptions.
    pub(crate) fn keep_filtering_offline(&mut self, key: SessionKey, connection: &Connection) {
        if self.filtered.clear_denied(key) {
            let principal = self.offline_principal(key, connection);
            if let Some(filtered) = self.filtered.find_mut(key) {
                let mount = self.sessions.get(key).map(|it| it.mount().into());
                filtered.offline = principal.zip(mount);
            }
        }
    }

    /// The identity of a disconnecting client, without its tenant's connection slot.
    pub(crate) fn offline_principal(
        &self,
        key: SessionKey,
        connection: &Connection,
    ) -> Option<OwnedPrincipal> {
        let session = self.sessions.get(key)?;
        let who = session.who(connection, &self.listeners);
        let (peer, grant) = (connection.peer.into(), session.shared_grant());
        let mut principal = OwnedPrincipal::new(&session.client, &who, peer, grant);
        if let Some(grant) = principal.grant.as_mut().filter(|it| it.tenant.is_some()) {
            Arc::make_mut(grant).tenant = None;
        }
        Some(principal)
    }

    /// Denies a connected client's subscription. At its first denial, `all` lists the session's subscriptions.
    pub(crate) fn start_denying(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        all: impl FnOnce(&Session) -> DeniedSubscriptions,
    ) {
        if let Some(session) = self.sessions.get(key) {
            let denied = &mut self.filtered.find_or_insert(key).denied;
            denied
                .get_or_insert_with(|| Box::new(all(session)))
                .deny(id);
            self.update_plain(key);
        }
    }

    /// Lifts the denial of a subscription, if there is one.
    pub(crate) fn stop_denying(&mut self, key: SessionKey, id: SubscriptionId) {
        if let Some(denied) = self.filtered.denied_mut(key)
            && denied.allow(id)
            && denied.is_empty()
        {
            self.filtered.clear_denied(key);
            self.update_plain(key);
        }
    }

    /// Whether one of a group's members on this shard is denied.
    pub(crate) fn has_denied_member(&self, id: GroupId, group: &Group) -> bool {
        !self.filtered.0.is_empty() && group.members().iter().any(|it| self.is_denied_in(id, it))
    }

    /// A group's first member on this shard that is not denied.
    pub(crate) fn allowed_member(&self, id: GroupId, group: &Group) -> Option<Member> {
        let mut members = group.members().iter();
        members.find(|it| !self.is_denied_in(id, it)).copied()
    }

    fn is_denied_in(&self, id: GroupId, member: &Member) -> bool {
        let key = self.sessions.session_key(member.session);
        self.filtered.is_denied(key, id.into())
    }

    /// Why a message must be withheld from a session, if it must. It is then counted, as a loss if its subscription is denied.
    pub(super) fn withhold(
        &mut self,
        key: SessionKey,
        envelope: &Envelope<'_>,
        options: &DeliveryOptions<'_>,
    ) -> Option<Discard> {
        self.filtered.find(key)?;
        self.count_withheld(key, envelope, options)
    }

    fn count_withheld(
        &mut self,
        key: SessionKey,
        envelope: &Envelope<'_>,
        options: &DeliveryOptions<'_>,
    ) -> Option<Discard> {
        let topic = envelope.message().topic;
        let reason = self.withholding_reason(key, topic, options.group)?;
        if reason == Discard::Revoked {
            self.counters.count_revoked(1);
            self.discard(key, reason, u64::from(options.qos != Qos::AtMostOnce));
        } else {
            self.counters.delivery_filtered += 1;
        }
        self.note(key, Cause::DeliveryFiltered, Some(topic.as_str()));
        Some(reason)
    }

    /// Whether a delivery is for a denied subscription, or is filtered out of a granted one.
    pub(crate) fn withholding_reason(
        &self,
        key: SessionKey,
        topic: TopicRef<'_>,
        group: Option<u32>,
    ) -> Option<Discard> {
        let filtered = &self.filtered;
        if filtered.is_denied_member(key, group)
            || filtered.denied(key).is_some_and(|it| it.covers(topic))
        {
            return Some(Discard::Revoked);
        }
        self.filtering_reason(key, topic)
    }

    /// Why a topic that matches a filtered subscription is withheld, if it is. That is a loss if the ACL cannot decide.
    fn filtering_reason(&self, key: SessionKey, topic: TopicRef<'_>) -> Option<Discard> {
        let filtered = self.filtered.find(key)?;
        let offline = filtered.offline.as_ref();
        let offline = offline.map(|(principal, mount)| (principal.principal(), &**mount));
        let connected = self.principal_and_mount(key);
        let is_connected = connected.is_some();
        // Without either, the client is disconnecting, and the message is checked when it leaves the queue.
        let (principal, mount) = connected.or(offline)?;
        let filter = self.settings.acl_topic(topic.as_str(), mount);
        let mut is_undecided = false;
        for qos in filtered.matching(topic) {
            let permission = filter.map_or(Permission::Deny, |filter| {
                let action = AclAction::Subscribe { filter, qos };
                self.authorizer.policy().permit(&principal, &action)
            });
            match permission {
                Permission::Allow => {}
                Permission::Undecided => is_undecided = true,
                Permission::Deny | Permission::Disconnect => return Some(Discard::NotSubscribed),
            }
        }
        // An offline client's message can wait in its queue for a decision.
        (is_undecided && is_connected).then_some(Discard::Revoked)
    }

    fn start_filtering(&mut self, key: SessionKey, filter: FilterRef<'_>, qos: Qos) {
        self.filtered.add(key, filter, qos);
        self.update_plain(key);
    }

    /// Decides whether a session's connection is plain. The fast path copies packets to those without a check.
    pub(crate) fn update_plain(&mut self, key: SessionKey) {
        let connection = self.sessions.connection_of(key);
        if let Some(connection) = connection.and_then(|it| self.connections.get_mut(it)) {
            connection.plain = !connection.mounted
                && connection.packet_bytes_max == u32::MAX
                && connection.topic_alias_max == 0
                && !connection.is_delivery_limited()
                && self.filtered.find(key).is_none();
        }
    }

    /// Evaluates an effective filter. It is undecided while the client is offline.
    fn subscription_verdict(&self, key: SessionKey, filter: FilterRef<'_>, qos: Qos) -> Verdict {
        let Some((principal, mount)) = self.principal_and_mount(key) else {
            return Verdict::Undecided;
        };
        self.verdict_for((&principal, mount), filter, qos)
    }

    /// Whether a client with this identity and mount point would be granted a denied filter with filtering.
    pub(crate) fn may_filter(
        &self,
        client: (&Principal<'_>, &str),
        filter: FilterRef<'_>,
        qos: Qos,
    ) -> bool {
        self.verdict_for(client, filter, qos) == Verdict::Filter
    }

    fn verdict_for(
        &self,
        (principal, mount): (&Principal<'_>, &str),
        filter: FilterRef<'_>,
        qos: Qos,
    ) -> Verdict {
        let Some(filter) = self.settings.acl_topic(filter.as_str(), mount) else {
            return Verdict::Refuse;
        };
        let (policy, action) = (
            self.authorizer.policy(),
            AclAction::Subscribe { filter, qos },
        );
        match policy.permit(principal, &action) {
            Permission::Allow => Verdict::Allow,
            Permission::Undecided => Verdict::Undecided,
            _ if policy.may_filter(principal, &action) => Verdict::Filter,
            Permission::Deny | Permission::Disconnect => Verdict::Refuse,
        }
    }

    /// The identity and mount point of a connected client.
    fn principal_and_mount(&self, key: SessionKey) -> Option<(Principal<'_>, &str)> {
        let session = self.sessions.get(key)?;
        let connection = self.connections.get(session.connection?)?;
        Some((session.who(connection, &self.listeners), session.mount()))
    }
}
