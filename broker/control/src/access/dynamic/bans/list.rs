//! The bans in memory, ordered for listing and for expiry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_access::BannedBy;
use store_model::UnixMillis;

use super::Ban;

/// The kind and value of a ban.
pub(super) type BanId = (BannedBy, Arc<str>);

/// All bans, including expired ones that have not been removed yet.
#[derive(Debug, Default)]
pub(super) struct BanList {
    by_kind: [BTreeMap<Arc<str>, Arc<Details>>; BannedBy::ALL.len()],
    by_expiry: BTreeSet<(UnixMillis, BanId)>,
    /// The bans of one request usually share their details.
    latest: Option<Arc<Details>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Details {
    until: Option<UnixMillis>,
    since: UnixMillis,
    author: Box<str>,
    reason: Box<str>,
}

impl BanList {
    /// Adds or replaces a ban. `None` removes it.
    pub(super) fn set(&mut self, id: BanId, ban: Option<Ban>) {
        let bans = &mut self.by_kind[id.0 as usize];
        if let Some(until) = bans.remove(&id.1).and_then(|it| it.until) {
            self.by_expiry.remove(&(until, id.clone()));
        }
        let Some(ban) = ban else { return };
        self.by_expiry
            .extend(ban.until.map(|until| (until, id.clone())));
        let details = Details {
            until: ban.until,
            since: ban.since,
            author: ban.author,
            reason: ban.reason,
        };
        self.latest.take_if(|latest| **latest != details);
        let details = self.latest.get_or_insert_with(|| Arc::new(details));
        bans.insert(id.1, Arc::clone(details));
    }

    pub(super) fn find(&self, by: BannedBy, who: &str) -> Option<Ban> {
        let details = self.by_kind[by as usize].get(who)?;
        Some(Ban {
            by,
            who: who.into(),
            until: details.until,
            since: details.since,
            author: details.author.clone(),
            reason: details.reason.clone(),
        })
    }

    /// The values of one kind in order, each with its expiry time.
    pub(super) fn of_kind(
        &self,
        by: BannedBy,
    ) -> impl Iterator<Item = (&Arc<str>, Option<UnixMillis>)> {
        self.by_kind[by as usize]
            .iter()
            .map(|(who, details)| (who, details.until))
    }

    /// The bans that have not expired at `now`, by kind and value.
    pub(super) fn active(
        &self,
        kinds: &[BannedBy],
        now: UnixMillis,
    ) -> impl Iterator<Item = (BannedBy, &str)> {
        kinds.iter().flat_map(move |by| {
            let active = self
                .of_kind(*by)
                .filter(move |(_, until)| until.is_none_or(|until| now < until));
            active.map(|(who, _)| (*by, &**who))
        })
    }

    pub(super) fn active_count(&self, now: UnixMillis) -> usize {
        self.by_kind.iter().map(BTreeMap::len).sum::<usize>() - self.expired(now).count()
    }

    pub(super) fn expired(&self, now: UnixMillis) -> impl Iterator<Item = &BanId> {
        let expired = self.by_expiry.iter().take_while(move |it| it.0 <= now);
        expired.map(|(_, id)| id)
    }
}
