//! Bounds of a replica, and messages that it must ignore.

use bytes::Bytes;
use shard_replication::{
    AppendError, Command, Epoch, Input, Log, LogIndex, Member, Message, Output, PartitionId,
    Replica, UNCOMMITTED_ENTRIES_MAX, WriteId,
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
