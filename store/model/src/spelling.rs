//! One record per subscription, although a client can spell its filter in several ways.
//!
//! `$queue/t` and `$share/$queue/t` name the same subscription, and so do `t` and `$exclusive/t`. Stores up to
//! version 0.4.0 can have a record for each spelling.

use std::collections::BTreeMap;

use wire_message::FilterTarget;

use crate::{Number, Operation, PutSubscription, StoredSession, StoredSubscription};

/// The spelling under which a subscription is stored.
#[must_use]
pub fn canonical_filter(text: &str) -> &str {
    let short = text.strip_prefix("$share/");
    short.filter(|it| it.starts_with("$queue/")).unwrap_or(text)
}

impl StoredSubscription {
    /// The operation that stores it for `session`.
    #[must_use]
    pub fn put(&self, session: Number) -> Operation {
        Operation::PutSubscription(Box::new(PutSubscription {
            session,
            filter: self.filter.clone(),
            subscription: self.subscription,
        }))
    }
}

impl StoredSession {
    /// The writes that leave one record per subscription; usually none. A crash between them loses nothing.
    pub fn repairs(&self) -> impl Iterator<Item = Operation> {
        let session = self.number;
        let kept = self.subscriptions.iter();
        let kept = kept.take_while(|_| !self.other_spellings.is_empty());
        let others = self.other_spellings.iter().cloned();
        kept.map(move |it| it.put(session))
            .chain(others.map(move |filter| Operation::DropSubscription { session, filter }))
    }

    /// Merges the records of each subscription. Which was written last is unknown, so the higher QoS wins.
    pub(crate) fn merge_spellings(&mut self) {
        if !self
            .subscriptions
            .iter()
            .any(|it| it.filter.starts_with('$'))
        {
            return;
        }
        let records = core::mem::take(&mut self.subscriptions);
        let mut by_name = BTreeMap::<_, &StoredSubscription>::new();
        for record in &records {
            let kept = by_name.entry(name_of(record)).or_insert(record);
            if record.subscription.qos > kept.subscription.qos {
                *kept = record;
            }
        }
        for record in &records {
            let kept = by_name.get(&name_of(record)).copied().unwrap_or(record);
            let filter = canonical_filter(&kept.filter);
            if filter != &*record.filter {
                self.other_spellings.push(record.filter.clone());
            }
            if core::ptr::eq(kept, record) {
                self.subscriptions.push(StoredSubscription {
                    filter: filter.into(),
                    subscription: record.subscription,
                });
            }
        }
    }
}

/// The group and the topic filter, which identify a subscription within its session.
fn name_of(record: &StoredSubscription) -> Option<(Option<&str>, &str)> {
    Some(match FilterTarget::parse(&record.filter).ok()? {
        FilterTarget::Exclusive(filter) | FilterTarget::Plain(filter) => (None, filter.as_str()),
        FilterTarget::Shared(group, filter) => (Some(group.as_str()), filter.as_str()),
    })
}
