//! What a rule selects from: topics, events and sources.

use wire_message::{FilterRef, TopicFilter, TopicRef};

use crate::suggest::{hint, nearest};
use crate::{EventKind, EventSet};

/// The `FROM` clause of a rule, sorted by kind.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    items: Vec<String>,
    topics: Vec<TopicFilter>,
    sources: Vec<String>,
    events: EventSet,
}

impl Inputs {
    /// The items as they were written.
    #[must_use]
    pub fn items(&self) -> &[String] {
        &self.items
    }

    /// The distinct filters for published messages. Several of them can match one topic.
    #[must_use]
    pub fn topics(&self) -> &[TopicFilter] {
        &self.topics
    }

    /// The distinct sources, each as `<type>:<name>`.
    #[must_use]
    pub fn sources(&self) -> &[String] {
        &self.sources
    }

    /// The kinds of events, with [`EventKind::Publish`] if there are topics and
    /// [`EventKind::Source`] if there are sources.
    #[must_use]
    pub const fn events(&self) -> EventSet {
        self.events
    }

    /// Whether one of the filters matches `topic`.
    #[must_use]
    pub fn matches(&self, topic: TopicRef<'_>) -> bool {
        let mut filters = self.topics.iter();
        filters.any(|filter| filter.as_ref().matches(topic))
    }

    /// Adds one item, or says what is wrong with it.
    pub(crate) fn add(&mut self, item: &str) -> Result<(), String> {
        let is_repeated = self.items.iter().any(|other| other == item);
        self.items.push(item.to_owned());
        if is_repeated {
            return Ok(());
        }
        if let Some(source) = item.strip_prefix("$bridges/") {
            let is_name = |part: &str| !part.is_empty() && !part.contains(['/', '+', '#', ':']);
            let parts = source.split_once(':');
            if !parts.is_some_and(|(kind, name)| is_name(kind) && is_name(name)) {
                return Err("expected a source of the form `$bridges/<type>:<name>`".to_owned());
            }
            self.sources.push(source.to_owned());
            self.events = self.events.with(EventKind::Source);
            return Ok(());
        }
        let filter = FilterRef::new(item).map_err(|error| error.to_string())?;
        if item.starts_with("$events/") {
            self.events = self.events.union(events(filter)?);
        } else {
            self.topics.push(filter.to_owned());
            self.events = self.events.with(EventKind::Publish);
        }
        Ok(())
    }
}

/// The events that `filter` names. Wildcards do not match the legacy topics from before EMQX 5.10.
fn events(filter: FilterRef<'_>) -> Result<EventSet, String> {
    let matches = |topic: &&str| TopicRef::new(topic).is_ok_and(|topic| filter.matches(topic));
    let is_named = |kind: &EventKind| {
        kind.topics().contains(&filter.as_str()) || kind.topics().first().is_some_and(matches)
    };
    let kinds = || EventKind::ALL.iter().copied();
    let named = kinds().filter(is_named);
    let events = named.fold(EventSet::default(), EventSet::with);
    if events == EventSet::default() {
        let topics = kinds().flat_map(EventKind::topics).copied();
        let hint = hint(nearest(filter.as_str(), topics));
        return Err(format!("unknown event `{}`{hint}", filter.as_str()));
    }
    Ok(events)
}
