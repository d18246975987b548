//! The rules and bounds of a replica, and messages that it must ignore.

use bytes::Bytes;
use shard_replication::{
    AppendError, AppendHeader, Command, Entry, Epoch, Input, Log, LogId, LogIndex, Member, Message,
    Move, MoveStep, Output, PartitionId, PartitionMap, Replica, UNCOMMITTED_ENTRIES_MAX, WriteId,
};
use wire_message::Instant;

use crate::nodes::{TIMEOUT, id, member, new_map, restarted};

fn feed(replica: &mut Replica, input: Input<'_>) -> Vec<Output> {
    let mut out = Vec::new();
    replica.handle_input(input, Instant::ZERO, &mut out);
    out
}

fn ack(from: Member, epoch: u64, index: u64) -> Input<'static> {
    let ack = Message::Ack {
        epoch: Epoch(epoch),
        matched: LogIndex(index),
        synced: LogIndex(index),
        committed: LogIndex::ORIGIN,
    };
    Input::Message(from, ack)
}

/// Node 1 as a leader that has synced its first entry.
fn elected(nodes: u8) -> Replica {
    let mut replica = Replica::new(member(1), PartitionId(0), TIMEOUT, Log::default());
    feed(&mut replica, Input::Map(&new_map(1, nodes)));
    feed(&mut replica, Input::Synced(WriteId(0)));
    replica
}

#[test]
fn only_a_possible_acknowledgement_of_the_current_follower_commits() {
    let mut leader = elected(2);
    for ignored in [
        ack(member(9), 1, 1),
        ack(restarted(2, false).member, 1, 1),
        ack(member(2), 0, 1),
        ack(member(2), 1, u64::MAX),
    ] {
        assert_eq!(feed(&mut leader, ignored), []);
    }
    let refused = leader.append(Bytes::new(), Instant::ZERO, &mut Vec::new());
    assert_eq!(refused, Err(AppendError::NotLeader));
    let expected = [
        Output::Apply(LogIndex(1)..LogIndex(2)),
        Output::Leading(Epoch(1)),
    ];
    assert_eq!(feed(&mut leader, ack(member(2), 1, 1)), expected);
}

#[test]
fn a_silent_follower_bounds_what_is_sent_and_appended() {
    let mut leader = elected(2);
    feed(&mut leader, ack(member(2), 1, 1));
    let mut out = Vec::new();
    for _ in 0..UNCOMMITTED_ENTRIES_MAX {
        leader
            .append(Bytes::new(), Instant::ZERO, &mut out)
            .unwrap();
    }
    assert_eq!(
        leader.append(Bytes::new(), Instant::ZERO, &mut out),
        Err(AppendError::Full)
    );
    let sent = out.iter().filter(|it| matches!(it, Output::Replicate(..)));
    assert_eq!(sent.count(), 256);
}

#[test]
fn a_lagging_follower_holds_commits_until_the_map_has_removed_it() {
    let (mut map, mut leader) = (new_map(1, 3), elected(3));
    feed(&mut leader, ack(member(2), 1, 1));
    let mut out = Vec::new();
    leader.handle_timeout(Instant::ZERO + TIMEOUT, &mut out);
    let partition = PartitionId(0);
    let shrink = Command::ChangeIsr {
        partition,
        revision: map.partition(partition).unwrap().revision,
        isr: [id(1), id(2)].into(),
    };
    assert!(out.contains(&Output::Propose(shrink.clone())));
    assert_eq!(feed(&mut leader, ack(member(2), 1, 1)), []);
    map.apply(shrink).unwrap();
    assert!(feed(&mut leader, Input::Map(&map)).contains(&Output::Apply(LogIndex(1)..LogIndex(2))));
}

#[test]
fn the_commit_index_travels_later_and_holds_up_no_entry() {
    let timeout = |leader: &mut Replica, seconds| {
        let mut out = Vec::new();
        leader.handle_timeout(Instant::from_secs(seconds), &mut out);
        out
    };
    let mut leader = elected(2);
    feed(&mut leader, ack(member(2), 1, 1));
    let [Output::SendLater(_, notice)] = &timeout(&mut leader, 1)[..] else {
        panic!("the follower lacks only the commit index");
    };
    assert_eq!(timeout(&mut leader, 2), []);
    let mut out = Vec::new();
    let now = Instant::from_secs(3);
    leader.append(Bytes::new(), now, &mut out).unwrap();
    assert!(matches!(&out[1], Output::Replicate(.., indexes) if !indexes.is_empty()));

    let mut follower = follower(&new_map(1, 2));
    feed(&mut follower, log_from_leader(1, &[1]));
    let answer = feed(&mut follower, Input::Message(member(1), notice.clone()));
    assert!(matches!(answer[..], [Output::Apply(_), Output::Send(..)]));
}

#[test]
fn a_follower_that_does_not_confirm_the_commit_index_is_probed() {
    let (mut leader, mut out) = (elected(2), Vec::new());
    feed(&mut leader, ack(member(2), 1, 1));
    for seconds in [1, 3] {
        leader.handle_timeout(Instant::from_secs(seconds), &mut out);
    }
    assert!(matches!(
        out[..],
        [Output::SendLater(..), Output::Replicate(..)]
    ));
}

/// Node 2, with an empty log.
fn follower(map: &PartitionMap) -> Replica {
    let mut replica = Replica::new(member(2), PartitionId(0), TIMEOUT, Log::default());
    feed(&mut replica, Input::Map(map));
    replica
}

/// The start of node 1's log, with entries of these epochs.
fn log_from_leader(epoch: u64, entries: &[u64]) -> Input<'static> {
    let header = AppendHeader {
        epoch: Epoch(epoch),
        previous: LogId::default(),
        committed: LogIndex::ORIGIN,
    };
    let entries = entries.iter().map(|epoch| Entry {
        epoch: Epoch(*epoch),
        data: Bytes::new(),
    });
    Input::Message(member(1), Message::Append(header, entries.collect()))
}

/// The index after which the outputs replace the log.
fn written_after(out: &[Output]) -> Option<LogIndex> {
    out.iter().find_map(|it| {
        let Output::Write { after, .. } = it else {
            return None;
        };
        Some(*after)
    })
}

fn applies(out: &[Output]) -> bool {
    out.iter().any(|it| matches!(it, Output::Apply(_)))
}

fn proposes(out: &[Output]) -> bool {
    out.iter().any(|it| matches!(it, Output::Propose(_)))
}

/// Appends an entry, and syncs it on the leader.
fn append_synced(leader: &mut Replica) -> Vec<Output> {
    leader
        .append(Bytes::new(), Instant::ZERO, &mut Vec::new())
        .expect("it leads");
    feed(leader, Input::Synced(WriteId(u64::MAX)))
}

/// A map in which node 1 leads again, in epoch 4. Node 2 is in sync, and node 3 is live but not in sync.
fn reelected_map() -> PartitionMap {
    let mut map = new_map(1, 3);
    map.apply(Command::Register(restarted(3, false)))
        .expect("it is new");
    for node in [id(2), id(1)] {
        let partition = PartitionId(0);
        let revision = map.partition(partition).expect("it exists").revision;
        let step = MoveStep::Lead;
        map.apply(Command::Move(Move {
            partition,
            revision,
            step,
            node,
        }))
        .expect("it is in sync");
    }
    map
}

/// The leader of that map, with two uncommitted entries of epoch 1 before its own first one.
fn reelected() -> Replica {
    let first = LogId {
        epoch: Epoch(1),
        index: LogIndex(1),
    };
    let log = Log::recover(vec![first], LogIndex(2), LogIndex::ORIGIN);
    let mut leader = Replica::new(member(1), PartitionId(0), TIMEOUT, log);
    feed(&mut leader, Input::Map(&reelected_map()));
    feed(&mut leader, Input::Synced(WriteId(0)));
    leader
}

#[test]
fn a_follower_accepts_only_the_epoch_of_a_map_that_names_it() {
    let map = reelected_map();
    for epoch in [1, 4, 5] {
        let out = feed(&mut follower(&map), log_from_leader(epoch, &[1]));
        assert_eq!(out.is_empty(), epoch != 4);
    }
    let unnamed = restarted(2, false).member;
    let mut replica = Replica::new(unnamed, PartitionId(0), TIMEOUT, Log::default());
    feed(&mut replica, Input::Map(&map));
    assert_eq!(feed(&mut replica, log_from_leader(4, &[1])), []);
}

#[test]
fn a_follower_truncates_only_at_a_conflict() {
    let mut replica = follower(&new_map(1, 3));
    feed(&mut replica, log_from_leader(1, &[1, 1, 1]));
    let repeated = feed(&mut replica, log_from_leader(1, &[1]));
    assert_eq!(written_after(&repeated), None);
    feed(&mut replica, Input::Map(&reelected_map()));
    let conflict = feed(&mut replica, log_from_leader(4, &[1, 1, 4]));
    assert_eq!(written_after(&conflict), Some(LogIndex(2)));
}

#[test]
fn a_new_leader_serves_after_a_commit_in_its_own_epoch() {
    let mut leader = reelected();
    assert!(!applies(&feed(&mut leader, ack(member(2), 4, 2))));
    let refused = leader.append(Bytes::new(), Instant::ZERO, &mut Vec::new());
    assert_eq!(refused, Err(AppendError::NotLeader));
    let expected = [
        Output::Apply(LogIndex(1)..LogIndex(4)),
        Output::Leading(Epoch(4)),
    ];
    assert_eq!(feed(&mut leader, ack(member(2), 4, 3)), expected);
}

#[test]
fn a_follower_joins_with_all_commits_and_the_epochs_first_entry() {
    let (mut leader, joining) = (reelected(), restarted(3, false).member);
    assert!(!proposes(&feed(&mut leader, ack(joining, 4, 2))));
    feed(&mut leader, ack(member(2), 4, 3));
    append_synced(&mut leader);
    assert!(applies(&feed(&mut leader, ack(member(2), 4, 4))));
    assert!(!proposes(&feed(&mut leader, ack(joining, 4, 3))));
    assert!(proposes(&feed(&mut leader, ack(joining, 4, 4))));
}

#[test]
fn a_joining_follower_holds_commits_from_the_proposal_on() {
    let (mut leader, joining) = (reelected(), restarted(3, false).member);
    feed(&mut leader, ack(member(2), 4, 3));
    assert!(proposes(&feed(&mut leader, ack(joining, 4, 3))));
    append_synced(&mut leader);
    assert!(!applies(&feed(&mut leader, ack(member(2), 4, 4))));
    assert!(applies(&feed(&mut leader, ack(joining, 4, 4))));
}

#[test]
fn a_leader_that_is_left_alone_commits_nothing() {
    let (mut map, mut leader) = (new_map(1, 2), elected(2));
    feed(&mut leader, ack(member(2), 1, 1));
    map.apply(Command::Register(restarted(2, true))).unwrap();
    assert_eq!(map.partition(PartitionId(0)).unwrap().isr, [id(1)].into());
    feed(&mut leader, Input::Map(&map));
    assert!(!applies(&append_synced(&mut leader)));
}

#[test]
fn a_leader_behind_a_followers_commits_resigns_and_commits_nothing() {
    let elected = reelected_map().partition(PartitionId(0)).unwrap().leader;
    let resign = Output::Propose(Command::Resign(PartitionId(0), elected.unwrap()));
    for (committed, is_behind) in [(LogIndex(2), false), (LogIndex(3), true)] {
        let (epoch, matched, synced) = (Epoch(4), LogIndex(2), LogIndex(2));
        for reply in [
            Message::Reject {
                epoch,
                hint: committed,
            },
            Message::Ack {
                epoch,
                matched,
                synced,
                committed,
            },
        ] {
            let mut leader = reelected();
            let mut out = feed(&mut leader, Input::Message(member(2), reply));
            out.extend(feed(&mut leader, ack(member(2), 4, 3)));
            leader.handle_timeout(Instant::ZERO + TIMEOUT, &mut out);
            assert_eq!(
                (out.contains(&resign), applies(&out)),
                (is_behind, !is_behind)
            );
        }
    }
}

#[test]
fn a_follower_ignores_an_append_that_contradicts_its_committed_entries() {
    let first = LogId {
        epoch: Epoch(1),
        index: LogIndex(1),
    };
    let log = Log::recover(vec![first], LogIndex(2), LogIndex(2));
    let mut replica = Replica::new(member(2), PartitionId(0), TIMEOUT, log);
    feed(&mut replica, Input::Map(&new_map(1, 2)));
    assert_eq!(feed(&mut replica, log_from_leader(1, &[1, 0])), []);
    let out = feed(&mut replica, log_from_leader(1, &[1, 1, 1]));
    assert_eq!(written_after(&out), Some(LogIndex(2)));
}

#[test]
fn a_follower_ignores_a_leader_that_contradicts_itself() {
    let mut replica = follower(&new_map(1, 2));
    feed(&mut replica, log_from_leader(1, &[1, 1, 1]));
    assert_eq!(feed(&mut replica, log_from_leader(1, &[0])), []);
}
