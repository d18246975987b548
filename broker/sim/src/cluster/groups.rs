//! Shared subscriptions: members, workload and delivery checks.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use wire_message::{Instant, Qos};

use super::oracle::filter_matches;
use super::person::ClusterClient;
use super::world::World;
use crate::violation::{Checked, ensure};

/// The members' filters. Two of every three members join the first group.
const GROUPS: [&str; 3] = ["$share/g/s/+", "$share/h/s/0", "$share/g/s/+"];

/// Number of topics for shared subscriptions.
const TOPICS: usize = 3;

/// Maximum transit time of an acknowledgement.
const ACK_DELAY_MAX: Duration = Duration::from_millis(200);

/// A permanently lost node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    place: usize,
    at: Instant,
    /// Whether it has been removed from the cluster.
    is_told: bool,
}

/// The filter of a shared subscription.
fn shared(filter: &str) -> Option<&str> {
    let (_, filter) = filter.strip_prefix("$share/")?.split_once('/')?;
    Some(filter)
}

impl World {
    /// Adds the group members.
    pub(super) fn add_members(&mut self) {
        for number in 0..self.plan.members {
            let filter = GROUPS[number % GROUPS.len()].to_owned();
            let member = ClusterClient::new(format!("m{number}"), filter);
            self.clients.push(member);
        }
    }

    /// Publishes a message for groups.
    pub(super) fn publish_shared(&mut self, number: usize, qos: Qos) {
        let topic = format!("s/{}", self.rng.below(TOPICS));
        self.publish(number, topic, qos, false);
    }

    /// The members of each shared subscription.
    pub(super) fn groups(&self) -> BTreeMap<&str, Vec<&ClusterClient>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        let members = self.clients.iter();
        for member in members.filter(|member| shared(&member.filter).is_some()) {
            groups.entry(&*member.filter).or_default().push(member);
        }
        groups
    }

    /// Acknowledged messages that no member of a matching group received.
    pub(super) fn missed_by_groups(&self) -> Vec<(String, usize)> {
        let mut missed = Vec::new();
        for (group, members) in self.groups() {
            let got = members.iter().flat_map(|member| &member.got);
            let got: BTreeSet<usize> = got.map(|got| got.message).collect();
            let filter = shared(group).unwrap_or_default();
            let owed = self.messages.iter().enumerate().filter(|(_, message)| {
                let taken_at = message.taken_at;
                let taken_at = taken_at.filter(|_| filter_matches(filter, &message.topic));
                // Messages already queued for a member on a lost node are lost with it.
                let taken_at = taken_at.filter(|at| !self.is_lost_with_node(*at, Duration::MAX));
                // A restarted node does not know the groups on unreachable nodes.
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

    /// Destroys a node and its disk.
    pub(super) fn lose_node(&mut self, place: usize) {
        self.cut_power(place);
        self.disks.remove(&place);
        self.lost = Some(Loss {
            place,
            at: self.now,
            is_told: false,
        });
        for client in &mut self.clients {
            // Any client's session may have been on that node.
            client.begin_gap(Instant::ZERO);
        }
    }

    /// Removes the lost node from the cluster.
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
                engine.mark_node_away(&mut link.outbound, now);
                engine.forget(peer);
                engine.clear_outbound_link(&mut link.outbound, now);
            });
        }
    }

    /// Whether a message acknowledged at `taken_at` falls within `before` of a node loss.
    pub(super) fn is_lost_with_node(&self, taken_at: Instant, before: Duration) -> bool {
        self.lost.is_some_and(|loss| {
            // The acknowledgement may have been in transit.
            taken_at < loss.at + ACK_DELAY_MAX && loss.at.since(taken_at) < before
        })
    }

    fn is_blind(&self, sent_at: Instant, taken_at: Instant) -> bool {
        let mut blind = self.blind.iter();
        blind.any(|(begin, end)| taken_at >= *begin && end.is_none_or(|end| sent_at <= end))
    }

    /// Checks that each probe reaches exactly one member of each group.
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
                .filter(|number| filter_matches(filter, &self.messages[*number].topic))
                .collect();
            ensure(got == sent, "shared", || {
                format!("the members of {group} got {got:?}, not {sent:?}")
            })?;
            // Round robin is per publisher, so the shares differ slightly.
            let share = |member: &&&ClusterClient| {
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
