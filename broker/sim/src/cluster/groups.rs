//! Shared subscriptions: clients that are members, what is published for them, and what of it must reach whom.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use wire_message::{Instant, Qos};

use super::oracle::wants;
use super::person::Person;
use super::world::World;
use crate::violation::{Checked, ensure};

/// What members subscribe to. The first has two members of three.
const GROUPS: [&str; 3] = ["$share/g/s/+", "$share/h/s/0", "$share/g/s/+"];

/// What is published for groups.
const TOPICS: usize = 3;

/// How long an acknowledgement can be on its way.
const ON_ITS_WAY: Duration = Duration::from_millis(200);

/// A node that is gone for good.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    place: usize,
    at: Instant,
    /// Whether the others have been told that it won't come back.
    is_told: bool,
}

/// The filter of a shared subscription.
fn shared(filter: &str) -> Option<&str> {
    let (_, filter) = filter.strip_prefix("$share/")?.split_once('/')?;
    Some(filter)
}

impl World {
    /// The clients come that are members.
    pub(super) fn add_members(&mut self) {
        for number in 0..self.plan.members {
            let filter = GROUPS[number % GROUPS.len()].to_owned();
            let member = Person::new(format!("m{number}"), filter);
            self.persons.push(member);
        }
    }

    /// Publishes a message for groups.
    pub(super) fn publish_shared(&mut self, number: usize, qos: Qos) {
        let topic = format!("s/{}", self.rng.below(TOPICS));
        self.publish(number, topic, qos, false);
    }

    /// The members of each shared subscription.
    pub(super) fn groups(&self) -> BTreeMap<&str, Vec<&Person>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        let members = self.persons.iter();
        for member in members.filter(|member| shared(&member.filter).is_some()) {
            groups.entry(&*member.filter).or_default().push(member);
        }
        groups
    }

    /// What a publisher was told to be taken, and no member of a group has got.
    pub(super) fn missed_by_groups(&self) -> Vec<(String, usize)> {
        let mut missed = Vec::new();
        for (group, members) in self.groups() {
            let got = members.iter().flat_map(|member| &member.got);
            let got: BTreeSet<usize> = got.map(|got| got.message).collect();
            let filter = shared(group).unwrap_or_default();
            let owed = self.messages.iter().enumerate().filter(|(_, message)| {
                let taken_at = message.taken_at;
                let taken_at = taken_at.filter(|_| wants(filter, &message.topic));
                // What a member had already got on a node that is lost, is lost.
                let taken_at = taken_at.filter(|at| !self.is_lost_with_node(*at, Duration::MAX));
                // Who has just started does not know the groups of nodes that are away.
                let taken_at = taken_at.filter(|at| !self.is_blind(message.sent_at, *at));
                taken_at.is_some_and(|taken_at| {
                    let mut members = members.iter();
                    !members.any(|member| member.may_miss(message.sent_at, taken_at))
                })
            });
            let lost = owed.filter(|(number, _)| !got.contains(number));
            missed.extend(lost.map(|(number, _)| (group.to_owned(), number)));
        }
        missed
    }

    /// A node is gone for good, with all that was there.
    pub(super) fn lose_node(&mut self, place: usize) {
        self.cut_power(place);
        self.disks.remove(&place);
        self.lost = Some(Loss {
            place,
            at: self.now,
            is_told: false,
        });
        for person in &mut self.persons {
            // Where its session was, it does not know.
            person.begin_gap(Instant::ZERO);
        }
    }

    /// The others are told that a node won't come back.
    pub(super) fn forget_lost(&mut self) {
        if let Some(loss) = self.lost.as_mut().filter(|loss| !loss.is_told) {
            loss.is_told = true;
            let place = loss.place;
            self.remove(place);
        }
    }

    /// A node is removed from the cluster.
    pub(super) fn remove(&mut self, place: usize) {
        let now = self.now;
        for ((from, shard, to), link) in &mut self.links {
            let Some(node) = self.nodes[*from].as_mut().filter(|_| *to == place) else {
                continue;
            };
            let peer = node.number(place, now);
            node.machine.call(*shard, now, |engine, now, _| {
                engine.mark_node_away(&mut link.outlet, now);
                engine.forget(peer);
                engine.clear_outbound_link(&mut link.outlet, now);
            });
        }
    }

    /// Whether what was taken then may be lost with a node: up to so long before.
    pub(super) fn is_lost_with_node(&self, taken_at: Instant, before: Duration) -> bool {
        self.lost.is_some_and(|loss| {
            // The word that it had it was still on its way.
            taken_at < loss.at + ON_ITS_WAY && loss.at.since(taken_at) < before
        })
    }

    fn is_blind(&self, sent_at: Instant, taken_at: Instant) -> bool {
        let mut blind = self.blind.iter();
        blind.any(|(begin, end)| taken_at >= *begin && end.is_none_or(|end| sent_at <= end))
    }

    /// In the end each message comes to one member of each group, once.
    pub(super) fn check_shares(&self) -> Checked {
        let from = self.probed_from.unwrap_or_default();
        for (group, members) in self.groups() {
            let filter = shared(group).unwrap_or_default();
            let got = members.iter().flat_map(|member| &member.got);
            let got = got.map(|got| got.message).filter(|number| *number >= from);
            let mut got: Vec<usize> = got.collect();
            got.sort_unstable();
            let sent = from..self.messages.len();
            let sent: Vec<usize> = sent
                .filter(|number| wants(filter, &self.messages[*number].topic))
                .collect();
            ensure(got == sent, "shared", || {
                format!("the members of {group} got {got:?}, not {sent:?}")
            })?;
            // Each publisher has turns of its own, so shares are not quite the same.
            let share = |member: &&&Person| {
                let got = member.got.iter();
                got.filter(|got| got.message >= from).count()
            };
            let shares: Vec<usize> = members.iter().map(|member| share(&member)).collect();
            let fair = sent.len() / shares.len();
            let is_fair = shares.iter().all(|share| *share <= fair + fair / 2 + 4);
            ensure(is_fair, "fair", || {
                format!("the members of {group} got {shares:?}")
            })?;
        }
        Ok(())
    }
}
