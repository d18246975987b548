//! Listing subscriptions.

use shard_topics::{SessionIndex, SubscriptionId};
use wire_message::FilterTarget;

use super::{FAR, NEAR, QueryHandler, Search};
use crate::clients::Session;
use crate::engine::events::text_as_indexed;
use crate::interface::{ListCursor, ListPage, PageRequest, SubscriptionFilter, SubscriptionView};

impl QueryHandler<'_> {
    pub(super) fn list_subscriptions(
        &self,
        wanted: &PageRequest<SubscriptionFilter>,
    ) -> ListPage<SubscriptionView> {
        let mut search = Search::new(wanted);
        let sessions = &self.clients.sessions;
        let mut place = wanted.from;
        if let Some(client) = &wanted.filter.client {
            let key = self.clients.find(client);
            if let Some(key) = key.filter(|key| key.index() >= place.session)
                && let Some(session) = sessions.get(key)
            {
                if place.session < key.index() {
                    place = ListCursor {
                        session: key.index(),
                        subscription: 0,
                    };
                }
                search.part.next = self.list_session(session, place, &wanted.filter, &mut search);
            }
            return search.part;
        }
        while let Some(key) = sessions.key_from(place.session) {
            if place.session < key.index() {
                place = ListCursor {
                    session: key.index(),
                    subscription: 0,
                };
            }
            if search.is_over() {
                search.part.next = Some(place);
                return search.part;
            }
            search.work += NEAR;
            let rest = sessions
                .get(key)
                .and_then(|session| self.list_session(session, place, &wanted.filter, &mut search));
            if let Some(rest) = rest {
                search.part.next = Some(rest);
                return search.part;
            }
            place = ListCursor {
                session: key.index() + 1,
                subscription: 0,
            };
        }
        search.part
    }

    /// Lists a session's subscriptions from a cursor. Returns the next cursor if some remain.
    fn list_session(
        &self,
        session: &Session,
        place: ListCursor,
        filter: &SubscriptionFilter,
        search: &mut Search<SubscriptionView>,
    ) -> Option<ListCursor> {
        let ids = session.subscriptions.as_slice();
        let first = ids.partition_point(|id| *id < place.subscription);
        for bits in &ids[first..] {
            if search.is_over() {
                return Some(ListCursor {
                    subscription: *bits,
                    ..place
                });
            }
            // Rebuilding the filter text costs extra.
            search.work += 2 * FAR;
            let id = SubscriptionId::from_bits(*bits);
            let index = SessionIndex(place.session);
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
            if filter.filter.as_deref().is_none_or(|want| want == text) {
                search.found(|| SubscriptionView {
                    client: session.client.clone(),
                    filter: text.into(),
                    subscription,
                });
            }
        }
        None
    }
}

fn is_of_group(target: FilterTarget<'_>, wanted: Option<&str>) -> bool {
    let group = match target {
        FilterTarget::Shared(group, _) => Some(group.as_str()),
        FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => None,
    };
    wanted.is_none() || wanted == group
}
