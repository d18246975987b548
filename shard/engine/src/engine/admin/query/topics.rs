//! Listing the distinct subscribed topic filters.

use cluster_link::PeerSet;
use shard_topics::SubscriptionId;
use wire_message::FilterTarget;

use super::{LOOKUP_COST, PageBuilder, QueryHandler};
use crate::interface::{ListCursor, ListPage, PageRequest};
use crate::routing::text_of;

impl QueryHandler<'_> {
    /// Lists this shard's subscribed filters, including mount points and `$share/<group>/`
    /// prefixes.
    pub(super) fn list_topics(&self, request: &PageRequest<()>) -> ListPage<Box<str>> {
        let mut builder = PageBuilder::new(request);
        let mut from = request.from.subscription;
        let index = self.router.index();
        while let Some((id, target)) = index.first_from(SubscriptionId::from_bits(from)) {
            if builder.is_full() {
                builder.page.next = Some(ListCursor {
                    session: 0,
                    subscription: id.to_bits(),
                });
                break;
            }
            builder.work += LOOKUP_COST;
            if let Some(target) = target {
                builder.add_row(|| text_of(target).into());
            }
            from = id.to_bits() + 1;
        }
        builder.page
    }

    /// Whether each filter has a subscriber on this shard.
    pub(super) fn has_interest(&self, texts: &[Box<str>]) -> Vec<bool> {
        let targets = texts.iter().map(|text| FilterTarget::parse(text));
        let is_wanted = |target| self.router.index().find(target).is_some();
        targets.map(|target| target.is_ok_and(is_wanted)).collect()
    }

    /// The other nodes known to subscribe to a filter.
    pub(super) fn remote_interest(&self, text: &str) -> PeerSet {
        let target = FilterTarget::parse(text);
        target.map_or(PeerSet::EMPTY, |target| {
            self.router.interest().interested_peers(target)
        })
    }
}
