//! Subscribing: each filter is checked, added to the local index and announced to its owners.
//!
//! The reply is due once all owners, and optionally all nodes, have confirmed.
//!
//! | File | Job |
//! | --- | --- |
//! | `request.rs` | what a SUBSCRIBE asks for |
//! | `check.rs` | whether a filter is valid, and its reason code |
//! | `register.rs` | adds subscriptions to the index and their sessions, and removes them |
//! | `records.rs` | their records in the store |

mod check;
mod records;
mod register;
mod request;
#[cfg(test)]
mod tests;

use core::ops::Range;

use shard_table::Slab;
use shard_topics::{Subscription, SubscriptionId};
use store_model::StreamStart;
use wire_message::{FilterTarget, TopicFilter};
use wire_mqtt::{PacketId, ReasonCode};

use crate::clients::Connections;
use crate::interface::{ControlRequestId, CopyOutcome};
use crate::key::{ConnectionKey, OfSubscribe, SessionKey, SubscribeKey};
use crate::limits::FILTERS_PER_TURN_MAX;

pub(crate) use self::check::FilterCheck;
pub(crate) use self::register::{Registration, SubscriptionHandler};
pub(crate) use self::request::{Requested, start_property, violation_in, wait_property};

/// The requests that await confirmations. A client is not read while it has one, and each other one has a caller that waits.
#[derive(Debug)]
pub(crate) struct Subscribing {
    pending: Slab<Pending, OfSubscribe>,
}

/// What tells a client that its subscriptions are in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Suback(PacketId),
    /// For automatic subscriptions.
    Connack,
    /// To an operator who has subscribed an offline session.
    Operator(ControlRequestId),
    /// To an operator who has copied a session from another broker.
    Copy(ControlRequestId, CopyOutcome),
    /// Nothing: an operator has made them for a connected client, or they are being stored.
    None,
}

/// A SUBSCRIBE, or subscriptions that the broker makes.
#[derive(Debug)]
pub(crate) struct SubscribeRequest {
    pub(crate) connection: Option<ConnectionKey>,
    pub(crate) session: SessionKey,
    pub(crate) reply: Reply,
    pub(crate) items: Vec<Item>,
}

/// The cluster-wide barriers that a reply waits for after the owners on this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Barriers {
    /// The one for a replicated session, which comes first.
    pub(crate) replicated: bool,
    /// The one after which all nodes route to the filters.
    pub(crate) routing: bool,
}

#[derive(Debug)]
struct Pending {
    request: SubscribeRequest,
    /// How many of the items have been started.
    started: usize,
    /// Outstanding confirmations. One stands for the caller, until it has asked all owners.
    awaited: usize,
    /// Those that have yet to begin.
    barriers: Barriers,
}

/// One filter of a request.
#[derive(Debug)]
pub(crate) struct Item {
    /// The effective filter, including any `$share/<group>/` prefix.
    text: Box<str>,
    subscription: Subscription,
    /// The SUBACK reason code.
    code: ReasonCode,
    /// The subscription to replay retained messages to after SUBACK.
    replay: Option<SubscriptionId>,
    /// Where it starts if it reads a stream.
    start: StreamStart,
}

/// What follows the last outstanding confirmation.
#[derive(Debug)]
pub(crate) enum Confirmed {
    /// Have the owners of the filters pass a barrier, and then confirm once more.
    Barrier {
        filters: Vec<TopicFilter>,
        is_replicated: bool,
    },
    /// Send the reply.
    Complete(SubscribeRequest),
}

impl Subscribing {
    pub(crate) fn new() -> Self {
        Self {
            pending: Slab::new(),
        }
    }

    /// Adds a request. It completes no earlier than with the caller's own [`Self::confirm`].
    pub(crate) fn begin(&mut self, request: SubscribeRequest, barriers: Barriers) -> SubscribeKey {
        let barriers = if request.reply == Reply::None {
            Barriers::default()
        } else {
            barriers
        };
        self.pending.insert(Pending {
            request,
            started: 0,
            awaited: 1,
            barriers,
        })
    }

    pub(crate) fn is_pending(&self, key: SubscribeKey) -> bool {
        self.pending.contains(key)
    }

    /// The positions of the items to start in this turn, and whether more follow.
    ///
    /// A request without a connection starts all at once, so that no client resumes the session with a part of them, or
    /// without their ACL check.
    pub(crate) fn next_slice(
        &mut self,
        key: SubscribeKey,
        connections: &Connections,
    ) -> Option<(Range<usize>, bool)> {
        let Pending {
            request, started, ..
        } = self.pending.get_mut(key)?;
        if *started > 0
            && request
                .connection
                .is_some_and(|it| !connections.contains(it))
        {
            // The session may have another client by now.
            request.items.truncate(*started);
        }
        let count = request.items.len();
        let end = request
            .connection
            .map_or(count, |_| count.min(*started + FILTERS_PER_TURN_MAX));
        Some((core::mem::replace(started, end)..end, end < count))
    }

    /// The session and the filter of an item that must claim its topic before it is registered.
    pub(crate) fn claim_of(
        &self,
        key: SubscribeKey,
        position: usize,
    ) -> Option<(SessionKey, TopicFilter)> {
        let request = &self.pending.get(key)?.request;
        let item = Some(&request.items[position]).filter(|it| it.subscription.exclusive)?;
        Some((request.session, item.accepted()?.filter().to_owned()))
    }

    /// Refuses an item whose topic another session has claimed.
    pub(crate) fn refuse_claim(&mut self, key: SubscribeKey, position: usize) {
        if let Some(pending) = self.pending.get_mut(key) {
            pending.request.items[position].code = ReasonCode::QuotaExceeded;
        }
    }

    /// Makes a request wait for more confirmations.
    pub(crate) fn expect(&mut self, key: SubscribeKey, count: usize) {
        if let Some(pending) = self.pending.get_mut(key) {
            pending.awaited += count;
        }
    }

    /// Counts one confirmation. `None` while others are outstanding.
    pub(crate) fn confirm(&mut self, key: SubscribeKey, is_in_cluster: bool) -> Option<Confirmed> {
        let pending = self.pending.get_mut(key)?;
        assert!(pending.awaited > 0, "a confirmation is outstanding");
        pending.awaited -= 1;
        if pending.awaited > 0 {
            return None;
        }
        let items = &pending.request.items;
        assert_eq!(
            pending.started,
            items.len(),
            "the caller confirms after the last slice"
        );
        let is_replicated = core::mem::take(&mut pending.barriers.replicated);
        if is_in_cluster && (is_replicated || core::mem::take(&mut pending.barriers.routing)) {
            pending.awaited = 1;
            let filters = items
                .iter()
                .filter_map(|it| Some(it.accepted()?.filter().to_owned()));
            return Some(Confirmed::Barrier {
                filters: filters.collect(),
                is_replicated,
            });
        }
        Some(Confirmed::Complete(self.pending.remove(key)?.request))
    }
}

impl Item {
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) const fn subscription(&self) -> Subscription {
        self.subscription
    }

    pub(crate) const fn code(&self) -> ReasonCode {
        self.code
    }

    /// Its filter, unless it is refused.
    fn accepted(&self) -> Option<FilterTarget<'_>> {
        (!self.code.is_error()).then(|| target(&self.text))
    }
}

/// Parses a filter that is known to be valid.
fn target(text: &str) -> FilterTarget<'_> {
    FilterTarget::parse(text).expect("the filter was validated")
}
