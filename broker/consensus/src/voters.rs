//! The leader's task: keeping the group's members and voters in line with the cluster's nodes.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;

use crate::Peer;
use crate::consensus::Running;
use crate::group::{Member, Status};
use crate::limits::VOTERS_MAX;

/// The members of a group by Raft ID, and those that vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    pub(crate) members: BTreeMap<u64, Member>,
    pub(crate) voters: BTreeSet<u64>,
}

impl Roster {
    /// The voters that are among `statuses`.
    pub(crate) fn live_voters(
        &self,
        statuses: &BTreeMap<String, Status>,
    ) -> impl Iterator<Item = u64> {
        let ids = statuses.values().map(|status| status.id);
        ids.filter(|id| self.voters.contains(id))
    }

    /// Whether the voters among `statuses` are a majority.
    pub(crate) fn has_majority(&self, statuses: &BTreeMap<String, Status>) -> bool {
        2 * self.live_voters(statuses).count() > self.voters.len()
    }

    /// The follower that `learner` should replace to balance the racks: one whose rack has at least
    /// two more voters than the learner's.
    fn voter_to_demote(
        &self,
        learner: u64,
        leader: &Status,
        statuses: &BTreeMap<String, Status>,
    ) -> Option<u64> {
        let voters = || statuses.values().filter(|it| self.voters.contains(&it.id));
        let in_rack = |of: &Status| voters().filter(|it| it.rack == of.rack).count();
        let in_learner_rack = in_rack(statuses.values().find(|it| it.id == learner)?);
        let voter = voters()
            .filter(|it| it.id != leader.id)
            .max_by_key(|it| in_rack(it))?;
        (in_rack(voter) > in_learner_rack + 1).then_some(voter.id)
    }

    /// The target membership. `statuses` has the nodes that have answered lately, and the leader.
    pub(crate) fn wanted(
        &self,
        leader: &Status,
        peers: &[Peer],
        statuses: &BTreeMap<String, Status>,
    ) -> Self {
        let mut next = self.clone();
        next.members
            .retain(|id, member| match statuses.get(&member.node) {
                Some(status) => status.id == *id,
                None => peers.iter().any(|peer| peer.node == member.node),
            });
        next.voters.retain(|id| next.members.contains_key(id));
        let mut promotable = Vec::new();
        for (node, status) in statuses
            .iter()
            .filter(|(_, status)| status.group == leader.group)
        {
            next.members
                .insert(status.id, Member { node: node.clone() });
            if !status.is_core {
                next.voters.remove(&status.id);
            } else if !next.voters.contains(&status.id) {
                promotable.push(status.id);
            }
        }
        for learner in promotable {
            if next.voters.len() >= VOTERS_MAX {
                let is_down = |id: &u64| {
                    peers
                        .iter()
                        .any(|peer| peer.node == next.members[id].node && !peer.is_up)
                };
                let down = next.voters.iter().copied().find(is_down);
                let Some(replaced) =
                    down.or_else(|| next.voter_to_demote(learner, leader, statuses))
                else {
                    continue;
                };
                next.voters.remove(&replaced);
            }
            next.voters.insert(learner);
        }
        // A voter keeps its vote while the others would have no majority.
        for id in self.live_voters(statuses) {
            if !next.has_majority(statuses) && next.members.contains_key(&id) {
                next.voters.insert(id);
            }
        }
        if next.voters.is_empty() {
            next.voters.insert(leader.id);
        }
        next
    }
}

/// Changes the group's membership to the wanted roster. Does nothing if the roster is no longer
/// `current`, for which `statuses` were polled.
pub(crate) async fn reconcile(
    running: &Running,
    (leader, current): (&Status, &Roster),
    peers: &[Peer],
    statuses: &BTreeMap<String, Status>,
) -> Result<(), String> {
    let _changing = running.changing.lock().await;
    let wanted = current.wanted(leader, peers, statuses);
    if running.roster() != *current {
        return Ok(());
    }
    // A leader that died between the two steps of a change has left a joint configuration.
    if wanted != *current || running.is_joint() {
        change(running, current, wanted).await?;
    }
    if !running.roster().voters.contains(&leader.id) {
        running.transfer_leadership(statuses).await;
    }
    Ok(())
}

/// Removes a member that is about to leave, while it can still vote for that.
pub(crate) async fn retire(running: &Running, id: u64) -> Result<(), String> {
    let _changing = running.changing.lock().await;
    let current = running.roster();
    let mut wanted = current.clone();
    wanted.members.remove(&id);
    wanted.voters.remove(&id);
    change(running, &current, wanted).await
}

async fn change(running: &Running, current: &Roster, wanted: Roster) -> Result<(), String> {
    let ids = |roster: &Roster| roster.members.keys().copied().collect::<BTreeSet<_>>();
    let (added, removed) = (&ids(&wanted) - &ids(current), &ids(current) - &ids(&wanted));
    let steps = [
        (!added.is_empty()).then_some(ChangeMembers::AddNodes(wanted.members)),
        (wanted.voters != current.voters || running.is_joint())
            .then_some(ChangeMembers::ReplaceAllVoters(wanted.voters)),
        (!removed.is_empty()).then_some(ChangeMembers::RemoveNodes(removed)),
    ];
    for step in steps.into_iter().flatten() {
        let changed = running.raft.change_membership(step, true).await;
        changed.map_err(|error| error.to_string())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::Group;

    /// One letter for each node, the leader first: `c` core, `r` replicant, `d` down, `n` a core with a new ID, `o` in another
    /// group, `-` gone, a digit: a core in that rack. The first `voters` nodes vote now. Returns the members and voters that should follow.
    fn wanted(nodes: &str, voters: u64) -> (Vec<u64>, Vec<u64>) {
        let (mut roster, mut peers, mut statuses) =
            (Roster::default(), Vec::new(), BTreeMap::new());
        for (id, kind) in (0..).zip(nodes.chars()) {
            let node = id.to_string();
            if id < voters {
                roster.members.insert(id, Member { node: node.clone() });
                roster.voters.insert(id);
            }
            let status = Status {
                group: (kind != 'o').then(Group::default),
                id: if kind == 'n' { id + 100 } else { id },
                is_core: kind != 'r',
                rack: kind.to_digit(10).unwrap_or_default(),
                ..Status::default()
            };
            statuses.extend((!"d-".contains(kind)).then(|| (node.clone(), status)));
            peers.extend((id > 0 && kind != '-').then_some(Peer {
                node,
                is_up: kind != 'd',
                is_draining: false,
            }));
        }
        let next = roster.wanted(&statuses["0"], &peers, &statuses);
        (
            next.members.into_keys().collect(),
            next.voters.into_iter().collect(),
        )
    }

    #[test]
    fn cores_vote_up_to_the_limit_and_replicants_follow() {
        assert_eq!(wanted("crco", 1), (vec![0, 1, 2], vec![0, 2]));
        assert_eq!(wanted("ccccccc", 1).1, [0, 1, 2, 3, 4]);
        assert_eq!(wanted("rc", 2).1, [1]);
        assert_eq!(wanted("r", 1).1, [0]);
    }

    #[test]
    fn a_voter_that_is_down_stays_unless_a_learner_needs_its_place() {
        assert_eq!(wanted("ccd", 3).1, [0, 1, 2]);
        assert_eq!(wanted("ccdccc", 5), ((0..6).collect(), vec![0, 1, 3, 4, 5]));
    }

    #[test]
    fn voters_spread_over_racks() {
        assert_eq!(wanted("111112233", 5).1, [0, 1, 5, 6, 7]);
        assert_eq!(wanted("112231233", 5).1, [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_voter_resigns_only_if_the_others_have_a_majority() {
        assert_eq!(wanted("ccr", 3).1, [0, 1]);
        assert_eq!(wanted("cdr", 3).1, [0, 1, 2]);
    }

    #[test]
    fn members_that_are_gone_or_replaced_are_removed() {
        assert_eq!(wanted("c-nc", 4), (vec![0, 3, 102], vec![0, 3, 102]));
    }
}
