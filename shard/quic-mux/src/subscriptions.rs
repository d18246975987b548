//! Maps subscriptions to streams.

use std::collections::{BTreeMap, BTreeSet};

use wire_message::{FilterRef, FilterTarget, TopicFilter, TopicRef};
use wire_mqtt::{PacketId, Publish, Subscribe};

use crate::stream_request::StreamOptions;
use crate::{Stream, StreamRequest};

/// Identifies a subscription. Keys sort by filter, with the non-shared subscription first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SubscriptionKey {
    filter: TopicFilter,
    /// The share name; empty for a non-shared subscription.
    group: Box<str>,
}

/// The subscriptions of data streams, indexed for routing outbound messages.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    exact: BTreeMap<SubscriptionKey, Stream>,
    wildcard: BTreeMap<SubscriptionKey, Stream>,
    by_identifier: BTreeMap<u32, Stream>,
    /// SUBSCRIBE packets that await their SUBACK, by the engine's packet ID.
    pending: BTreeMap<PacketId, PendingSubscribe>,
    /// Streams that the broker has opened for subscriptions.
    opened: BTreeSet<Stream>,
}

#[derive(Debug)]
struct PendingSubscribe {
    stream: Stream,
    /// In the order of the SUBACK's reason codes; `None` for an invalid filter.
    filters: Vec<Option<SubscriptionKey>>,
    subscription_id: Option<u32>,
    options: StreamOptions,
}

impl Subscriptions {
    /// Records a SUBSCRIBE, which takes effect with the engine's SUBACK.
    pub(crate) fn subscribe(&mut self, stream: Stream, id: PacketId, subscribe: &Subscribe<'_>) {
        let filters = subscribe.requests.iter();
        let filters = filters.map(|request| SubscriptionKey::parse(request.filter));
        let pending = PendingSubscribe {
            stream,
            filters: filters.collect(),
            subscription_id: subscribe.properties.subscription_id,
            options: StreamOptions::read(subscribe.properties.user_properties),
        };
        self.pending.insert(id, pending);
    }

    /// Applies a SUBACK, given whether each filter was granted. Returns the client's stream
    /// request, if any.
    pub(crate) fn handle_suback(
        &mut self,
        id: PacketId,
        granted: impl Iterator<Item = bool>,
    ) -> Option<StreamRequest> {
        let PendingSubscribe {
            stream,
            filters,
            subscription_id,
            options,
        } = self.pending.remove(&id)?;
        let filters = filters.into_iter().zip(granted);
        let filters: Vec<_> = filters
            .filter_map(|(filter, granted)| filter.filter(|_| granted))
            .collect();
        if filters.is_empty() {
            return None;
        }
        // A subscription that already has a dedicated stream keeps it.
        let opened = options.own.then(|| self.opened_for(&filters)).flatten();
        let stream_request = StreamRequest {
            stream: opened.unwrap_or(stream),
            opens: options.own && opened.is_none(),
            priority: options.priority,
            filters,
            subscription_id,
        };
        self.assign(&stream_request, stream_request.stream);
        (stream_request.opens || stream_request.priority.is_some()).then_some(stream_request)
    }

    fn opened_for(&mut self, filters: &[SubscriptionKey]) -> Option<Stream> {
        let mut streams = filters
            .iter()
            .filter_map(|filter| self.map_for(filter).get(filter).copied())
            .collect::<Vec<_>>()
            .into_iter();
        streams.find(|stream| self.opened.contains(stream))
    }

    /// Routes the request's subscriptions to `stream`.
    fn assign(&mut self, stream_request: &StreamRequest, stream: Stream) {
        for filter in &stream_request.filters {
            self.set(filter.clone(), stream);
        }
        match stream_request.subscription_id {
            Some(subscription_id) if stream == Stream::CONTROL => {
                self.by_identifier.remove(&subscription_id);
            }
            Some(subscription_id) => _ = self.by_identifier.insert(subscription_id, stream),
            None => {}
        }
    }

    /// Records `stream` as opened by the broker, and routes the request's subscriptions to it.
    pub(crate) fn open(&mut self, stream_request: &StreamRequest, stream: Stream) {
        self.opened.insert(stream);
        self.assign(stream_request, stream);
    }

    fn set(&mut self, filter: SubscriptionKey, stream: Stream) {
        let filters = self.map_for(&filter);
        if stream == Stream::CONTROL {
            filters.remove(&filter);
        } else {
            filters.insert(filter, stream);
        }
    }

    pub(crate) fn unsubscribe(&mut self, text: &str) {
        if let Some(filter) = SubscriptionKey::parse(text) {
            self.map_for(&filter).remove(&filter);
        }
    }

    fn map_for(&mut self, key: &SubscriptionKey) -> &mut BTreeMap<SubscriptionKey, Stream> {
        if key.filter.as_ref().is_wildcard() {
            &mut self.wildcard
        } else {
            &mut self.exact
        }
    }

    /// Selects a message's stream by subscription identifier, then by exact filter, then by
    /// wildcard filter. Defaults to the control stream.
    pub(crate) fn find(&self, publish: &Publish<'_>) -> Stream {
        let mut identifiers = publish.properties.subscription_ids.iter();
        let by_identifier =
            identifiers.find_map(|subscription_id| self.by_identifier.get(&subscription_id));
        let found = by_identifier.or_else(|| self.matching(publish.topic?));
        found.copied().unwrap_or(Stream::CONTROL)
    }

    fn matching(&self, topic: TopicRef<'_>) -> Option<&Stream> {
        let exact = (!self.exact.is_empty()).then(|| {
            let filter = FilterRef::new(topic.as_str()).ok()?;
            let plain = SubscriptionKey::new(filter, "");
            let (found, stream) = self.exact.range(&plain..).next()?;
            (found.filter == plain.filter).then_some(stream)
        });
        exact.flatten().or_else(|| {
            let mut wildcards = self.wildcard.iter();
            let matching = wildcards.find(|(of, _)| of.filter.as_ref().matches(topic));
            matching.map(|(_, stream)| stream)
        })
    }

    /// Moves a stream's subscriptions to the control stream.
    pub(crate) fn lose(&mut self, stream: Stream) {
        self.forget(stream);
        self.exact.retain(|_, of| *of != stream);
        self.wildcard.retain(|_, of| *of != stream);
        for pending in self
            .pending
            .values_mut()
            .filter(|pending| pending.stream == stream)
        {
            pending.stream = Stream::CONTROL;
        }
    }

    /// Finds a broker-opened stream without subscriptions or pending messages.
    pub(crate) fn unused(&self, is_busy: impl Fn(Stream) -> bool) -> Option<Stream> {
        let is_wanted = |stream: Stream| {
            let mut targets = self.exact.values().chain(self.wildcard.values());
            targets.any(|of| *of == stream)
        };
        let mut opened = self.opened.iter().copied();
        opened.find(|stream| !is_wanted(*stream) && !is_busy(*stream))
    }

    /// Removes the remaining records of a stream that has no subscriptions.
    pub(crate) fn forget(&mut self, stream: Stream) {
        self.opened.remove(&stream);
        self.by_identifier.retain(|_, of| *of != stream);
    }
}

impl SubscriptionKey {
    fn new(filter: FilterRef<'_>, group: &str) -> Self {
        Self {
            filter: filter.to_owned(),
            group: group.into(),
        }
    }

    /// Parses a subscription's filter; `None` if it is invalid.
    fn parse(text: &str) -> Option<Self> {
        Some(match FilterTarget::parse(text).ok()? {
            FilterTarget::Exclusive(filter) | FilterTarget::Plain(filter) => Self::new(filter, ""),
            FilterTarget::Shared(group, filter) => Self::new(filter, group.as_str()),
        })
    }
}
