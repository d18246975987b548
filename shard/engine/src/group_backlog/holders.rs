//! The sessions of a shard that may hold messages of shared subscriptions.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use store_model::{EntryKey, Number};
use wire_message::{FilterTarget, Instant, TopicName};

use crate::key::SessionKey;

/// The owner of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    /// A stored session that has ended. These sort first.
    Ended(Number),
    /// A member, or a session that has unsubscribed with messages left.
    Session(SessionKey),
}

/// A shared subscription with at least one holder.
#[derive(Debug)]
pub(super) struct HeldGroup {
    /// Its `$share/<name>/<filter>`. Queue entries have only the hash of that.
    text: Option<Box<str>>,
    /// A topic that its filter matches, whose route therefore lists its members.
    pub(super) topic: TopicName,
    holders: BTreeSet<Holder>,
    /// The holder that had its turn last.
    last: Holder,
    /// When its route is queried next.
    due: Option<Instant>,
}

impl HeldGroup {
    pub(super) fn target(&self) -> Option<FilterTarget<'_>> {
        FilterTarget::parse(self.text.as_ref()?).ok()
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.text.as_ref()?.split('/').nth(1)
    }
}

/// How far a stored queue has been searched for one group's messages.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scan {
    pub(super) after: Option<EntryKey>,
    /// Whether the queue has changed since the scan began, so that another must follow.
    pub(super) has_changed: bool,
}

/// The holders by group, and the groups by holder.
#[derive(Debug, Default)]
pub(super) struct Holders {
    groups: BTreeMap<u64, HeldGroup>,
    scans: BTreeMap<(Holder, u64), Scan>,
    schedule: BTreeSet<(Instant, u64)>,
}

impl Holders {
    /// Adds a holder to the shared subscription `target`, whose hash is `group`.
    pub(super) fn insert(&mut self, group: u64, target: FilterTarget<'_>, holder: Holder) {
        let FilterTarget::Shared(name, filter) = target else {
            return;
        };
        let topic = TopicName::try_from(&*filter.as_str().replace(['+', '#'], "_"));
        let topic = topic.expect("a filter without wildcards is a topic");
        let text = || format!("$share/{}/{}", name.as_str(), filter.as_str()).into();
        self.insert_unnamed(group, &topic, holder)
            .text
            .get_or_insert_with(text);
    }

    /// The same for a shared subscription of which only a matching topic is known.
    pub(super) fn insert_unnamed(
        &mut self,
        group: u64,
        topic: &TopicName,
        holder: Holder,
    ) -> &mut HeldGroup {
        let held = self.groups.entry(group).or_insert_with(|| HeldGroup {
            text: None,
            topic: topic.clone(),
            holders: BTreeSet::new(),
            last: holder,
            due: None,
        });
        held.holders.insert(holder);
        self.scans.insert((holder, group), Scan::default());
        held
    }

    /// Records a change of a holder's queue. Returns false if it is no holder of the group.
    pub(super) fn mark_changed(&mut self, group: u64, holder: Holder) -> bool {
        let Some(scan) = self.scan_mut(group, holder) else {
            return false;
        };
        scan.has_changed = true;
        true
    }

    pub(super) fn replace(&mut self, group: u64, old: Holder, new: Holder) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.holders.insert(new);
            self.scans.insert((new, group), Scan::default());
            self.remove(group, old);
        }
    }

    pub(super) fn remove(&mut self, group: u64, holder: Holder) {
        self.scans.remove(&(holder, group));
        if let Some(held) = self.groups.get_mut(&group)
            && held.holders.remove(&holder)
            && held.holders.is_empty()
            && let Some(due) = self.groups.remove(&group).and_then(|it| it.due)
        {
            self.schedule.remove(&(due, group));
        }
    }

    pub(super) fn remove_from_all(&mut self, holder: Holder) {
        for group in self.groups_of(holder) {
            self.remove(group, holder);
        }
    }

    pub(super) fn group(&self, group: u64) -> Option<&HeldGroup> {
        self.groups.get(&group)
    }

    pub(super) fn scan_mut(&mut self, group: u64, holder: Holder) -> Option<&mut Scan> {
        self.scans.get_mut(&(holder, group))
    }

    pub(super) fn groups_of(&self, holder: Holder) -> Vec<u64> {
        let scans = self.scans.range((holder, 0)..=(holder, u64::MAX));
        scans.map(|((_, group), _)| *group).collect()
    }

    pub(super) fn count(&self, group: u64) -> usize {
        self.group(group).map_or(0, |it| it.holders.len())
    }

    pub(super) fn first(&self, group: u64) -> Option<Holder> {
        self.group(group)?.holders.first().copied()
    }

    /// A group's next holder, round robin.
    pub(super) fn next(&mut self, group: u64) -> Option<Holder> {
        let held = self.groups.get_mut(&group)?;
        let later = (Bound::Excluded(held.last), Bound::Unbounded);
        held.last = *held.holders.range(later).chain(&held.holders).next()?;
        Some(held.last)
    }

    /// Makes a group due. Returns false if it is due earlier, or has no holder.
    pub(super) fn schedule(&mut self, group: u64, due: Instant) -> bool {
        let held = self.groups.get_mut(&group);
        let Some(held) = held.filter(|it| it.due.is_none_or(|known| due < known)) else {
            return false;
        };
        if let Some(later) = held.due.replace(due) {
            self.schedule.remove(&(later, group));
        }
        self.schedule.insert((due, group))
    }

    pub(super) fn earliest(&self) -> Option<Instant> {
        self.schedule.first().map(|(due, _)| *due)
    }

    /// Takes a group that is due, and schedules it for `again`.
    pub(super) fn next_due(&mut self, now: Instant, again: Instant) -> Option<(u64, TopicName)> {
        self.earliest().filter(|due| *due <= now)?;
        let (_, group) = self.schedule.pop_first()?;
        let held = self.groups.get_mut(&group)?;
        held.due = Some(again);
        self.schedule.insert((again, group));
        Some((group, held.topic.clone()))
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        let mut scans = 0;
        for (group, held) in &self.groups {
            assert!(!held.holders.is_empty(), "a held group has a holder");
            assert!(
                held.holders
                    .iter()
                    .all(|it| self.scans.contains_key(&(*it, *group))),
                "every holder has a scan"
            );
            assert!(
                held.due
                    .is_some_and(|due| self.schedule.contains(&(due, *group))),
                "the messages of a held group will be offered"
            );
            scans += held.holders.len();
        }
        assert_eq!(
            (self.scans.len(), self.schedule.len()),
            (scans, self.groups.len()),
            "scans and timers belong to held groups"
        );
    }

    /// Each holder, once for each of its groups.
    pub(super) fn all(&self) -> impl Iterator<Item = Holder> {
        self.scans.keys().map(|(holder, _)| *holder)
    }
}
