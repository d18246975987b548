//! Listing subscriptions.

use shard_topics::{SessionIndex, Subscription, SubscriptionId, TopicKey};
use wire_message::FilterTarget;

use super::{LOOKUP_COST, PageBuilder, QueryHandler, SCAN_COST};
use crate::clients::Session;
use crate::interface::{ListCursor, ListPage, PageRequest, SubscriptionFilter, SubscriptionView};
use crate::limits::ADMIN_WORK_MAX;
use crate::routing::text_as_indexed;

/// Cost of visiting a subscription, whose filter text must be rebuilt.
const SUBSCRIPTION_COST: usize = 2 * LOOKUP_COST;

impl QueryHandler<'_> {
    pub(super) fn list_subscriptions(
        &self,
        request: &PageRequest<SubscriptionFilter>,
    ) -> ListPage<SubscriptionView> {
        let mut builder = PageBuilder::new(request);
        let sessions = &self.clients.sessions;
        let mut cursor = request.from;
        if let Some(client) = &request.filter.client {
            let key = self.clients.find(client);
            if let Some(key) = key.filter(|key| key.index() >= cursor.session)
                && let Some(session) = sessions.get(key)
            {
                if cursor.session < key.index() {
                    cursor = ListCursor {
                        session: key.index(),
                        subscription: 0,
                    };
                }
                builder.page.next =
                    self.list_session(session, cursor, &request.filter, &mut builder);
            }
            return builder.page;
        }
        if let Some(ids) = self.look_up(&request.filter) {
            builder.page.next = self.list_subscribers(&ids, cursor, &request.filter, &mut builder);
            return builder.page;
        }
        while let Some(key) = sessions.key_from(cursor.session) {
            if cursor.session < key.index() {
                cursor = ListCursor {
                    session: key.index(),
                    subscription: 0,
                };
            }
            if builder.is_full() {
                builder.page.next = Some(cursor);
                return builder.page;
            }
            builder.work += SCAN_COST;
            let rest = sessions.get(key).and_then(|session| {
                self.list_session(session, cursor, &request.filter, &mut builder)
            });
            if let Some(rest) = rest {
                builder.page.next = Some(rest);
                return builder.page;
            }
            cursor = ListCursor {
                session: key.index() + 1,
                subscription: 0,
            };
        }
        builder.page
    }

    /// Lists a session's subscriptions from a cursor. Returns the next cursor if some remain.
    fn list_session(
        &self,
        session: &Session,
        cursor: ListCursor,
        filter: &SubscriptionFilter,
        builder: &mut PageBuilder<SubscriptionView>,
    ) -> Option<ListCursor> {
        let ids = session.subscriptions.as_slice();
        let first = ids.partition_point(|id| *id < cursor.subscription);
        for bits in &ids[first..] {
            if builder.is_full() {
                return Some(ListCursor {
                    subscription: *bits,
                    ..cursor
                });
            }
            builder.work += SUBSCRIPTION_COST;
            let id = SubscriptionId::from_bits(*bits);
            let index = SessionIndex(cursor.session);
            if let Some(subscription) = self.router.index().subscription(id, index) {
                self.add_if_matching(session, id, subscription, filter, builder);
            }
        }
        None
    }

    /// The candidates for a search by topic or by filter, in ascending order; `None` for other searches.
    fn look_up(&self, filter: &SubscriptionFilter) -> Option<Vec<SubscriptionId>> {
        let index = self.router.index();
        if let Some(text) = &filter.filter {
            let id = FilterTarget::parse(text).ok().and_then(|it| index.find(it));
            return Some(id.into_iter().collect());
        }
        let (topic, mut matches, mut ids) = (filter.topic.as_ref()?, Vec::new(), Vec::new());
        index.lookup(TopicKey::new(topic.as_ref(), self.info.seed), &mut matches);
        for id in matches {
            ids.push(SubscriptionId::from(id));
            ids.extend(
                index
                    .filter(id)
                    .groups()
                    .iter()
                    .copied()
                    .map(SubscriptionId::from),
            );
        }
        ids.sort_unstable();
        Some(ids)
    }

    /// Lists the subscribers of `ids`, by ID and then by session. Returns the next cursor if some remain.
    fn list_subscribers(
        &self,
        ids: &[SubscriptionId],
        cursor: ListCursor,
        filter: &SubscriptionFilter,
        builder: &mut PageBuilder<SubscriptionView>,
    ) -> Option<ListCursor> {
        // One more than the budget allows, so that a longer list fills the page.
        let limit = ADMIN_WORK_MAX / SUBSCRIPTION_COST + 1;
        for &id in ids.iter().filter(|id| id.to_bits() >= cursor.subscription) {
            let subscription = id.to_bits();
            let is_resumed = subscription == cursor.subscription;
            let from = SessionIndex(if is_resumed { cursor.session } else { 0 });
            for one in self.router.index().subscribers_from(id, from, limit) {
                let SessionIndex(session) = one.session;
                if builder.is_full() {
                    return Some(ListCursor {
                        session,
                        subscription,
                    });
                }
                builder.work += SUBSCRIPTION_COST;
                // A stream subscribes without a session.
                if let Some((_, session)) = self.clients.sessions.at(session) {
                    self.add_if_matching(session, id, one.subscription, filter, builder);
                }
            }
        }
        None
    }

    fn add_if_matching(
        &self,
        session: &Session,
        id: SubscriptionId,
        subscription: Subscription,
        filter: &SubscriptionFilter,
        builder: &mut PageBuilder<SubscriptionView>,
    ) {
        let (target, topic) = (self.router.index().target(id), filter.topic.as_ref());
        let text = || text_as_indexed(target, &subscription);
        if filter.qos.is_none_or(|qos| qos == subscription.qos)
            && is_of_group(target, filter.group.as_deref())
            && topic.is_none_or(|it| target.filter().matches(it.as_ref()))
            && filter.filter.as_deref().is_none_or(|it| it == text())
        {
            builder.add_row(|| SubscriptionView {
                client: session.client.clone(),
                filter: text().into(),
                subscription,
            });
        }
    }
}

fn is_of_group(target: FilterTarget<'_>, request: Option<&str>) -> bool {
    let group = match target {
        FilterTarget::Shared(group, _) => Some(group.as_str()),
        FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => None,
    };
    request.is_none() || request == group
}
