//! The text of an indexed filter, and its kinds.

use shard_topics::{Presence, Subscription};
use wire_message::{FilterRef, FilterTarget};

/// The text that a client subscribes with.
pub(crate) fn text_of(target: FilterTarget<'_>) -> String {
    match target {
        FilterTarget::Exclusive(filter) => format!("$exclusive/{filter}"),
        FilterTarget::Plain(filter) => filter.as_str().into(),
        FilterTarget::Shared(group, filter) if group.as_str() == "$queue" => {
            format!("$queue/{filter}")
        }
        FilterTarget::Shared(group, filter) => format!("$share/{}/{filter}", group.as_str()),
    }
}

/// The same for a subscription in the index, where only its options say that it is exclusive.
pub(crate) fn text_as_indexed(target: FilterTarget<'_>, subscription: &Subscription) -> String {
    if subscription.exclusive {
        text_of(FilterTarget::Exclusive(target.filter()))
    } else {
        text_of(target)
    }
}

/// Whether a filter can match `$SYS` topics. A leading wildcard does not, \[v5 4.7.2-1\].
pub(crate) fn is_system(filter: FilterRef<'_>) -> bool {
    filter.as_str().starts_with("$SYS/")
}

/// Whether a subscription counts towards `wildcard_subscriptions_max`.
pub(crate) fn counts_as_wildcard(target: FilterTarget<'_>) -> bool {
    matches!(target, FilterTarget::Shared(..)) || target.filter().is_wildcard()
}

/// The presence of a member of a shared subscription.
pub(crate) const fn presence(is_online: bool) -> Presence {
    if is_online {
        Presence::Online
    } else {
        Presence::Offline
    }
}
