//! One sample of each message between nodes.

use std::borrow::Cow;

use cluster_link::interest::{Delta, InterestEntry, Pattern, Repair, RepairRequest};
use cluster_link::link::{
    Backlog, BarrierAck, BarrierRequest, CacheInvalidation, Change, ChangeLogs, Changes, Content,
    Count, CountReply, DelayedFull, DeliveryTag, Differing, Digests, Epoch, EpochRange,
    Introduction, LinkIdentity, Lookup, LwwMessage, Matches, MessageIdentity, MessagePayload,
    Missing, PacketsPayload, Payload, Picked, PickedMember, Positions, Purpose, QueuePosition,
    Removed, Replicas, RetainedReplica, Rpc, Status, Target, Transmission,
};
use cluster_link::{FeatureLevel, Levels, NodeId};
use wire_message::ShardId;

/// An encodable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Sample {
    Payload(Payload<'static>),
    LinkIdentity(LinkIdentity),
    Introduction(Introduction),
    Lww(LwwMessage),
}

impl Sample {
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Payload(payload) => payload.write(&mut out),
            Self::LinkIdentity(identity) => identity.write(&mut out),
            Self::Introduction(introduction) => introduction.write(&mut out),
            Self::Lww(message) => message.write(&mut out),
        }
        out
    }

    /// Decodes a message of the same type; `None` if it is invalid or unknown.
    pub(crate) fn read(&self, bytes: &[u8]) -> Option<Self> {
        match self {
            Self::Payload(_) => {
                let bytes: &'static [u8] = bytes.to_vec().leak();
                Payload::read(bytes).ok()?.map(Self::Payload)
            }
            Self::LinkIdentity(_) => LinkIdentity::read(bytes).map(Self::LinkIdentity),
            Self::Introduction(_) => Introduction::read(bytes).map(Self::Introduction),
            Self::Lww(_) => {
                let (message, length) = LwwMessage::read(bytes).ok()??;
                message.filter(|_| length == bytes.len()).map(Self::Lww)
            }
        }
    }
}

/// All samples by name.
pub(crate) fn all() -> Vec<(&'static str, Sample)> {
    let mut all = vec![
        (
            "identity",
            Sample::LinkIdentity(LinkIdentity {
                node: NodeId([1; 16]),
                run: 0x0102_0304,
                shard: 3,
                shards: 8,
                levels: Levels {
                    supported: FeatureLevel(3),
                    active: FeatureLevel(3),
                },
            }),
        ),
        (
            "introduction",
            Sample::Introduction(Introduction {
                version: 0,
                levels: Levels::default(),
                node: NodeId([1; 16]),
                has_left: true,
                cluster: "skein".into(),
                name: "north-1".into(),
            }),
        ),
    ];
    let payloads = messages().into_iter().chain(interest());
    all.extend(payloads.map(|(name, payload)| (name, Sample::Payload(payload))));
    let rpcs = retained().into_iter();
    let rpcs = rpcs.chain(barriers_and_counts());
    all.extend(rpcs.map(|(name, rpc)| {
        let rpc = Payload::Rpc(ShardId(3), Cow::Owned(rpc));
        (name, Sample::Payload(rpc))
    }));
    all.extend(lww_messages().map(|(name, message)| (name, Sample::Lww(message))));
    all.extend(replication().map(|(name, payload)| (name, Sample::Payload(payload))));
    all.extend(addressing().map(|(name, payload)| (name, Sample::Payload(payload))));
    all
}

fn addressing() -> [(&'static str, Payload<'static>); 5] {
    let tagged = |target| {
        Payload::Message(MessagePayload {
            tag: Some(DeliveryTag {
                target,
                ..DeliveryTag::default()
            }),
            ..message()
        })
    };
    let rpc = |rpc| Payload::Rpc(ShardId(3), Cow::Owned(rpc));
    let offer = Target::Offer {
        position: QueuePosition(1),
        node: None,
        shard: 2,
    };
    let delay = Target::Partition(1, Purpose::Delay(2));
    let picked = Picked {
        position: QueuePosition(1),
        number: 2,
        group: 3,
        is_done: false,
        member: Some(PickedMember {
            partition: 4,
            session: 5,
            is_online: true,
        }),
    };
    let backlog = Backlog {
        is_request: true,
        group: 1,
        shard: 2,
        member: 3,
        after: Some((4, 5, 6)),
    };
    let full = DelayedFull {
        partitions: vec![1, 2],
    };
    [
        ("message-offered", tagged(offer)),
        ("message-addressed", tagged(delay)),
        ("picked", rpc(Rpc::Picked(picked))),
        ("backlog", rpc(Rpc::Backlog(backlog))),
        ("delayed-full", rpc(Rpc::DelayedFull(full))),
    ]
}

fn replication() -> [(&'static str, Payload<'static>); 5] {
    let tag = DeliveryTag {
        epochs: EpochRange::after(None, Epoch(2)),
        transmission: Transmission::from_bits(3),
        identity: MessageIdentity::from_bits(4, 5),
        target: Target::Subscribers,
    };
    let status = Status {
        epoch: Epoch(1),
        stage: 2,
        position: 3,
        request: 4,
        reply: 5,
    };
    let tagged = MessagePayload {
        tag: Some(tag),
        ..message()
    };
    let stamped = Content::Stamped(7, Box::new(Content::Confirm(tag)));
    let rpc = Cow::Owned(Rpc::Status(status));
    let interest = |content| Payload::Interest(ShardId(3), content);
    [
        ("message-tagged", Payload::Message(tagged)),
        ("interest-status", interest(Content::Status(status))),
        ("interest-confirm", interest(Content::Confirm(tag))),
        ("interest-stamped", interest(stamped)),
        ("status", Payload::Rpc(ShardId(3), rpc)),
    ]
}

const PROVENANCE: &[u8] = b"\x01\0\0\0\0\0\0\0\x02id";

fn message() -> MessagePayload<'static> {
    MessagePayload {
        topic: b"site/7",
        properties: &[1, 1],
        payload: b"on",
        publisher: 0x0102_0304_0506_0708,
        expiry_s: Some(60),
        qos: 2,
        retain: true,
        plain: false,
        groups: vec![0x1122, 0x3344],
        received_at: Some(1_700_000_000_000),
        tag: None,
        is_lazy_ack: false,
        provenance: &[],
    }
}

fn packets() -> PacketsPayload<'static> {
    PacketsPayload {
        publisher: 0x0102_0304_0506_0708,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(1_700_000_000_000),
        is_lazy_ack: false,
    }
}

fn messages() -> Vec<(&'static str, Payload<'static>)> {
    let message = message();
    let undated = MessagePayload {
        expiry_s: None,
        groups: Vec::new(),
        received_at: None,
        ..message.clone()
    };
    let packets = packets();
    vec![
        (
            "message-lazy-ack",
            Payload::Message(MessagePayload {
                is_lazy_ack: true,
                ..message.clone()
            }),
        ),
        (
            "packets-lazy-ack",
            Payload::Packets(PacketsPayload {
                is_lazy_ack: true,
                ..packets
            }),
        ),
        (
            "message-provenance",
            Payload::Message(MessagePayload {
                provenance: PROVENANCE,
                ..message.clone()
            }),
        ),
        (
            "message-provenance-lazy-ack",
            Payload::Message(MessagePayload {
                provenance: PROVENANCE,
                is_lazy_ack: true,
                ..message.clone()
            }),
        ),
        ("message", Payload::Message(message)),
        ("message-undated", Payload::Message(undated)),
        ("packets", Payload::Packets(packets)),
    ]
}

fn interest() -> [(&'static str, Payload<'static>); 3] {
    let pattern = InterestEntry::Pattern(Pattern {
        filter: "site/+".into(),
        group: "workers".into(),
    });
    let contents = [
        (
            "interest-delta",
            Content::Delta(Delta {
                version: 3,
                changes: vec![(true, InterestEntry::Exact(9)), (false, pattern.clone())],
            }),
        ),
        (
            "interest-repair-request",
            Content::RepairRequest(RepairRequest {
                version: 4,
                unknown: 5,
                digests: Box::new([6; 64]),
            }),
        ),
        (
            "interest-repair",
            Content::Repair(Repair {
                version: 4,
                digests: Box::new([6; 64]),
                parts: vec![(63, vec![InterestEntry::Exact(7), pattern])],
            }),
        ),
    ];
    contents.map(|(name, content)| (name, Payload::Interest(ShardId(3), content)))
}

fn retained() -> Vec<(&'static str, Rpc)> {
    let replica = RetainedReplica {
        topic: "site/7".into(),
        properties: vec![1, 1],
        payload: b"on".to_vec(),
        publisher: 4,
        qos: 1,
        life_ms: Some(5),
        time: 6,
        mark: 7,
        provenance: Vec::new(),
    };
    let digests = Digests {
        number: 1,
        group: Some(2),
        digests: vec![(3, 4), (5, 6)],
    };
    let differing = Differing {
        number: 1,
        parts: vec![2, 3],
    };
    let missing = Missing {
        number: 1,
        slices: vec![2, 3],
        after: Some(4),
        known: vec![(5, 6, 7)],
        accepts_messages: true,
        accepts_tombstones: false,
    };
    let lookup = Lookup {
        number: 1,
        filter: "site/+".into(),
        from: "site/6".into(),
    };
    let matches = Matches {
        number: 1,
        replicas: vec![replica.clone()],
        next: Some("site/8".into()),
        is_complete: true,
    };
    let named = RetainedReplica {
        provenance: PROVENANCE.into(),
        ..replica.clone()
    };
    let with_provenance = Replicas {
        number: 1,
        replicas: vec![replica.clone(), named],
        after: None,
    };
    let replicas = Replicas {
        number: 1,
        replicas: vec![replica],
        after: Some(2),
    };
    vec![
        ("digests", Rpc::Digests(digests)),
        ("differing", Rpc::Differing(differing)),
        ("missing", Rpc::Missing(missing)),
        ("replicas", Rpc::Replicas(replicas)),
        ("replicas-provenance", Rpc::Replicas(with_provenance)),
        ("lookup", Rpc::Lookup(lookup)),
        ("matches", Rpc::Matches(matches)),
    ]
}

fn barriers_and_counts() -> Vec<(&'static str, Rpc)> {
    vec![
        (
            "barrier-request",
            Rpc::BarrierRequest(BarrierRequest { number: 1 }),
        ),
        ("barrier-ack", Rpc::BarrierAck(BarrierAck { number: 1 })),
        ("count", Rpc::Count(Count { number: 1 })),
        (
            "count-reply",
            Rpc::CountReply(CountReply {
                number: 1,
                connections: 2,
            }),
        ),
    ]
}

fn lww_messages() -> impl Iterator<Item = (&'static str, LwwMessage)> {
    let change = Change {
        key: vec![1, 2],
        text: Some(vec![3]),
        time: 4,
        mark: 5,
    };
    let deletion = Change {
        text: None,
        ..change.clone()
    };
    let changes = Changes {
        kind: 1,
        position: 2,
        changes: vec![change, deletion],
    };
    let positions = Positions {
        positions: vec![1, 2],
        own: vec![[3; 16]],
    };
    let removed = Removed {
        node: [1; 16],
        run: 2,
        at: 1_700_000_000_000,
    };
    let ids = ChangeLogs {
        ids: vec![[1; 16], [2; 16]],
    };
    let lww_messages = [
        ("change-logs", LwwMessage::ChangeLogs(ids)),
        ("positions", LwwMessage::Positions(positions)),
        ("changes", LwwMessage::Changes(changes)),
        ("removed", LwwMessage::Removed(removed)),
        (
            "cache-invalidation",
            LwwMessage::CacheInvalidation(CacheInvalidation { time: 1 }),
        ),
        ("caught_up", LwwMessage::CaughtUp),
    ];
    lww_messages.into_iter()
}
