//! Listing subscriptions.

use shard_topics::{SessionIndex, SubscriptionId};
use wire_message::FilterTarget;

use super::{LOOKUP_COST, PageBuilder, QueryHandler, SCAN_COST};
use crate::clients::Session;
use crate::engine::events::text_as_indexed;
use crate::interface::{ListCursor, ListPage, PageRequest, SubscriptionFilter, SubscriptionView};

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
            // Rebuilding the filter text costs extra.
            builder.work += 2 * LOOKUP_COST;
            let id = SubscriptionId::from_bits(*bits);
            let index = SessionIndex(cursor.session);
            let Some(subscription) = self.router.index().subscription(id, index) else {
                continue;
            };
            if filter.qos.is_some_and(|qos| qos != subscription.qos) {
                continue;
            }
            let target = self.router.index().target(id);
            if !is_of_group(target, filter.group.as_deref()) {
                continue;
            }
            let text = text_as_indexed(target, &subscription);
            if filter
                .filter
                .as_deref()
                .is_none_or(|expected| expected == text)
            {
                builder.add_row(|| SubscriptionView {
                    client: session.client.clone(),
                    filter: text.into(),
                    subscription,
                });
            }
        }
        None
    }
}

fn is_of_group(target: FilterTarget<'_>, request: Option<&str>) -> bool {
    let group = match target {
        FilterTarget::Shared(group, _) => Some(group.as_str()),
        FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => None,
    };
    request.is_none() || request == group
}
