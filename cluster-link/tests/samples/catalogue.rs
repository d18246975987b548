//! One sample of each message between nodes.

use std::borrow::Cow;

use cluster_link::NodeId;
use cluster_link::interest::{Delta, Inquiry, Pattern, Repair, Wish};
use cluster_link::link::{
    Backlog, Change, Changes, Clearance, Content, Count, Counted, DelayedFull, DeliveryTag,
    Differing, Feeds, Fence, Fenced, Freight, Greeting, Introduction, Letter, Lookup, Matches,
    MessageFreight, Missing, PacketsFreight, Picked, PickedMember, Places, Purpose, RegisterWord,
    Removed, Replica, Replicas, Status, Sums, Target,
};
use wire_message::ShardId;

/// An encodable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Sample {
    Freight(Freight<'static>),
    Greeting(Greeting),
    Introduction(Introduction),
    Word(RegisterWord),
}

impl Sample {
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Freight(freight) => freight.write(&mut out),
            Self::Greeting(greeting) => greeting.write(&mut out),
            Self::Introduction(introduction) => introduction.write(&mut out),
            Self::Word(word) => word.write(&mut out),
        }
        out
    }

    /// Decodes a message of the same type; `None` if it is invalid or unknown.
    pub(crate) fn read(&self, bytes: &[u8]) -> Option<Self> {
        match self {
            Self::Freight(_) => {
                let bytes: &'static [u8] = bytes.to_vec().leak();
                Freight::read(bytes).ok()?.map(Self::Freight)
            }
            Self::Greeting(_) => Greeting::read(bytes).map(Self::Greeting),
            Self::Introduction(_) => Introduction::read(bytes).map(Self::Introduction),
            Self::Word(_) => {
                let (word, length) = RegisterWord::read(bytes).ok()??;
                word.filter(|_| length == bytes.len()).map(Self::Word)
            }
        }
    }
}

/// All samples by name.
pub(crate) fn all() -> Vec<(&'static str, Sample)> {
    let mut all = vec![
        (
            "greeting",
            Sample::Greeting(Greeting {
                node: NodeId([1; 16]),
                run: 0x0102_0304,
                shard: 3,
                shards: 8,
            }),
        ),
        (
            "introduction",
            Sample::Introduction(Introduction {
                version: 0,
                node: NodeId([1; 16]),
                has_left: true,
                cluster: "skein".into(),
                name: "north-1".into(),
            }),
        ),
    ];
    let freights = messages().into_iter().chain(interest());
    all.extend(freights.map(|(name, freight)| (name, Sample::Freight(freight))));
    let letters = retained().into_iter();
    let letters = letters.chain(barriers_and_counts());
    all.extend(letters.map(|(name, letter)| {
        let letter = Freight::Letter(ShardId(3), Cow::Owned(letter));
        (name, Sample::Freight(letter))
    }));
    all.extend(words().map(|(name, word)| (name, Sample::Word(word))));
    all.extend(replication().map(|(name, freight)| (name, Sample::Freight(freight))));
    all.extend(addressing().map(|(name, freight)| (name, Sample::Freight(freight))));
    all
}

fn addressing() -> [(&'static str, Freight<'static>); 5] {
    let tagged = |target| {
        Freight::Message(MessageFreight {
            tag: Some(DeliveryTag {
                target,
                ..DeliveryTag::default()
            }),
            ..message()
        })
    };
    let letter = |letter| Freight::Letter(ShardId(3), Cow::Owned(letter));
    let offer = Target::Offer {
        position: 1,
        node: None,
        shard: 2,
    };
    let delay = Target::Partition(1, Purpose::Delay(2));
    let picked = Picked {
        position: 1,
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
        ("letter-picked", letter(Letter::Picked(picked))),
        ("letter-backlog", letter(Letter::Backlog(backlog))),
        ("letter-delayed-full", letter(Letter::DelayedFull(full))),
    ]
}

fn replication() -> [(&'static str, Freight<'static>); 5] {
    let tag = DeliveryTag {
        first_epoch: 1,
        last_epoch: 2,
        sequence: 3,
        producer: 4,
        number: 5,
        target: Target::Subscribers,
    };
    let status = Status {
        epoch: 1,
        stage: 2,
        position: 3,
        request: 4,
        reply: 5,
    };
    let tagged = MessageFreight {
        tag: Some(tag),
        ..message()
    };
    let stamped = Content::Stamped(7, Box::new(Content::Confirm(tag)));
    let letter = Cow::Owned(Letter::Status(status));
    let interest = |content| Freight::Interest(ShardId(3), content);
    [
        ("message-tagged", Freight::Message(tagged)),
        ("interest-status", interest(Content::Status(status))),
        ("interest-confirm", interest(Content::Confirm(tag))),
        ("interest-stamped", interest(stamped)),
        ("status", Freight::Letter(ShardId(3), letter)),
    ]
}

fn message() -> MessageFreight<'static> {
    MessageFreight {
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
        is_patient: false,
    }
}

fn packets() -> PacketsFreight<'static> {
    PacketsFreight {
        publisher: 0x0102_0304_0506_0708,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(1_700_000_000_000),
        is_patient: false,
    }
}

fn messages() -> Vec<(&'static str, Freight<'static>)> {
    let message = message();
    let undated = MessageFreight {
        expiry_s: None,
        groups: Vec::new(),
        received_at: None,
        ..message.clone()
    };
    let packets = packets();
    vec![
        (
            "message-patient",
            Freight::Message(MessageFreight {
                is_patient: true,
                ..message.clone()
            }),
        ),
        (
            "packets-patient",
            Freight::Packets(PacketsFreight {
                is_patient: true,
                ..packets
            }),
        ),
        ("message", Freight::Message(message)),
        ("message-undated", Freight::Message(undated)),
        ("packets", Freight::Packets(packets)),
    ]
}

fn interest() -> [(&'static str, Freight<'static>); 3] {
    let pattern = Wish::Pattern(Pattern {
        filter: "site/+".into(),
        group: "workers".into(),
    });
    let contents = [
        (
            "interest-delta",
            Content::Delta(Delta {
                version: 3,
                changes: vec![(true, Wish::Exact(9)), (false, pattern.clone())],
            }),
        ),
        (
            "interest-inquiry",
            Content::Inquiry(Inquiry {
                version: 4,
                unknown: 5,
                sums: Box::new([6; 64]),
            }),
        ),
        (
            "interest-repair",
            Content::Repair(Repair {
                version: 4,
                sums: Box::new([6; 64]),
                parts: vec![(63, vec![Wish::Exact(7), pattern])],
            }),
        ),
    ];
    contents.map(|(name, content)| (name, Freight::Interest(ShardId(3), content)))
}

fn retained() -> Vec<(&'static str, Letter)> {
    let replica = Replica {
        topic: "site/7".into(),
        properties: vec![1, 1],
        payload: b"on".to_vec(),
        publisher: 4,
        qos: 1,
        life_ms: Some(5),
        time: 6,
        mark: 7,
    };
    let sums = Sums {
        number: 1,
        group: Some(2),
        sums: vec![(3, 4), (5, 6)],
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
        takes_messages: true,
        takes_removals: false,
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
        is_whole: true,
    };
    let replicas = Replicas {
        number: 1,
        replicas: vec![replica],
        after: Some(2),
    };
    vec![
        ("sums", Letter::Sums(sums)),
        ("differing", Letter::Differing(differing)),
        ("missing", Letter::Missing(missing)),
        ("replicas", Letter::Replicas(replicas)),
        ("lookup", Letter::Lookup(lookup)),
        ("matches", Letter::Matches(matches)),
    ]
}

fn barriers_and_counts() -> Vec<(&'static str, Letter)> {
    vec![
        ("fence", Letter::Fence(Fence { number: 1 })),
        ("fenced", Letter::Fenced(Fenced { number: 1 })),
        ("count", Letter::Count(Count { number: 1 })),
        (
            "counted",
            Letter::Counted(Counted {
                number: 1,
                sessions: 2,
            }),
        ),
    ]
}

fn words() -> impl Iterator<Item = (&'static str, RegisterWord)> {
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
        place: 2,
        changes: vec![change, deletion],
    };
    let places = Places {
        places: vec![1, 2],
        own: vec![[3; 16]],
    };
    let removed = Removed {
        node: [1; 16],
        run: 2,
        at: 1_700_000_000_000,
    };
    let feeds = Feeds {
        feeds: vec![[1; 16], [2; 16]],
    };
    let words = [
        ("feeds", RegisterWord::Feeds(feeds)),
        ("places", RegisterWord::Places(places)),
        ("changes", RegisterWord::Changes(changes)),
        ("removed", RegisterWord::Removed(removed)),
        ("clearance", RegisterWord::Clearance(Clearance { time: 1 })),
        ("caught_up", RegisterWord::CaughtUp),
    ];
    words.into_iter()
}
