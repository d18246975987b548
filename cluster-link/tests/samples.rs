//! Golden samples of the wire format. This version must decode those of every supported version, and encode what the previous
//! version can decode.
//!
//! A new message kind needs a new sample, which a failing test names. A new protocol version gets its own file, and
//! existing samples stay.

mod catalogue;

use std::collections::BTreeMap;
use std::fmt::Write;

use cluster_link::NodeId;
use cluster_link::link::{Hello, LinkError, LwwMessage, Payload, Receiver, Sender};
use cluster_link::membership::{
    ClusterKey, Event, Keyring, Membership, Outputs, Profile, Settings,
};
use wire_message::Instant;

use catalogue::{Sample, all};

/// A name and hexadecimal digits in each line.
const VERSION_3: &str = include_str!("samples/version_3.txt");

fn samples() -> BTreeMap<&'static str, Vec<u8>> {
    let lines = VERSION_3.lines().filter_map(|line| line.split_once(' '));
    let sample = |(name, digits)| (name, hex::decode(digits).expect("hexadecimal digits"));
    lines.map(sample).collect()
}

#[test]
fn nothing_is_without_a_sample() {
    let (samples, mut missing) = (samples(), String::new());
    let all = all()
        .into_iter()
        .map(|(name, sample)| (name, sample.write()));
    for (name, bytes) in all.chain(link()).chain([announcement()]) {
        if !samples.contains_key(name) {
            writeln!(missing, "{name} {}", hex::encode(&bytes))
                .expect("writing to a string cannot fail");
        }
    }
    assert!(missing.is_empty(), "lines to be added:\n{missing}");
}

#[test]
fn version_3_is_compatible_in_both_directions() {
    let samples = samples();
    for (name, sample) in all() {
        let (bytes, written) = (&samples[name], sample.write());
        assert_eq!(sample.read(bytes), Some(sample), "{name}");
        assert!(
            written.starts_with(bytes),
            "{name}: what is new stands behind what earlier versions read, not {}",
            hex::encode(&written)
        );
    }
}

#[test]
fn frames_in_the_spools_of_released_versions_are_still_decoded() {
    let samples = samples();
    let read = |name: &str| Payload::read(&samples[name]).expect("valid");
    for name in ["message-ticket", "message-witnesses", "message-leavers"] {
        assert_eq!(read(name), read("message"), "{name}");
    }
    assert_eq!(read("packets-ticket"), read("packets"));
    assert_eq!((read("search"), read("witnesses")), (None, None));
}

/// The kind bytes that this version recognizes.
fn kinds(is_known: impl Fn(u8) -> bool) -> impl Iterator<Item = u8> {
    (0..=u8::MAX).filter(move |kind| is_known(*kind))
}

#[test]
fn all_kinds_have_a_sample() {
    let malformed = Err(LinkError::Malformed);
    let mut beginnings = Vec::new();
    for kind in kinds(|kind| Payload::read(&[kind]) == malformed) {
        let inner = kinds(|inner| Payload::read(&[kind, 0, inner]) == malformed);
        match kind {
            // These have a nested kind after the shard number.
            0 | 3 => beginnings.extend(inner.map(|inner| vec![kind, 3, inner])),
            _ => beginnings.push(vec![kind]),
        }
    }
    assert!(beginnings.len() > 20, "{beginnings:?}");
    let payloads = all().into_iter().filter_map(|(_, sample)| match sample {
        Sample::Payload(_) => Some(sample.write()),
        Sample::LinkIdentity(_) | Sample::Introduction(_) | Sample::Lww(_) => None,
    });
    let mut payloads = payloads.collect::<Vec<_>>();
    payloads.extend(samples().remove("message-leavers"));
    for beginning in beginnings {
        let has_one = payloads.iter().any(|bytes| bytes.starts_with(&beginning));
        assert!(has_one, "no sample begins with {beginning:?}");
    }
    let lww_messages = all().into_iter().filter_map(|(_, sample)| match sample {
        Sample::Lww(_) => sample.write().get(4).copied(),
        Sample::Payload(_) | Sample::LinkIdentity(_) | Sample::Introduction(_) => None,
    });
    let lww_messages = lww_messages.collect::<Vec<_>>();
    for kind in kinds(|kind| LwwMessage::read(&[1, 0, 0, 0, kind]).is_err()) {
        assert!(
            lww_messages.contains(&kind),
            "no sample of an LWW message of kind {kind}"
        );
    }
}

/// A sender with two frames, of 5 and 1,440 bytes.
fn sender() -> Sender {
    let mut sender = Sender::new(NodeId([1; 16]), 0x0102_0304, 3, 8, 4_000);
    sender.push(b"short").expect("there is room");
    sender
        .push(&b"fleet/device-4711/engine/temperature".repeat(40))
        .expect("there is room");
    sender
}

/// The bytes that both ends of a link produce in this version.
fn link() -> [(&'static str, Vec<u8>); 4] {
    let [mut hello, mut welcome, mut frames, mut packed] = [const { Vec::new() }; 4];
    for (is_packed, frames) in [(false, &mut frames), (true, &mut packed)] {
        let mut sender = sender();
        if is_packed {
            sender.compress();
        }
        hello.clear();
        welcome.clear();
        sender.connect(&mut hello);
        let (known, _) = Hello::read(&hello).expect("valid").expect("whole");
        let mut receiver = Receiver::new(&known, 900_000);
        receiver.connect(&known, &mut welcome).expect("they fit");
        sender.handle_bytes(&welcome).expect("the answer is right");
        sender.write(usize::MAX, frames);
    }
    [
        ("link-hello", hello),
        ("link-welcome", welcome),
        ("link-frames", frames),
        ("link-frames-packed", packed),
    ]
}

#[test]
fn a_link_is_opened_and_used_as_by_version_3() {
    let samples = samples();
    let sample = |name: &str| &samples[name];
    let (hello, length) = Hello::read(sample("link-hello"))
        .expect("valid")
        .expect("whole");
    assert_eq!(length, sample("link-hello").len());
    let mut receiver = Receiver::new(&hello, 900_000);
    let mut answer = Vec::new();
    receiver.connect(&hello, &mut answer).expect("they fit");
    assert_eq!(hex::encode(&answer), hex::encode(sample("link-welcome")));
    for name in ["link-frames", "link-frames-packed"] {
        let mut receiver = Receiver::new(&hello, 900_000);
        receiver.connect(&hello, &mut Vec::new()).expect("they fit");
        let mut taken = Vec::new();
        let done = receiver.handle_bytes(sample(name), |number, content| {
            taken.push((number, content.len()));
        });
        assert_eq!(
            (done, taken),
            (Ok(()), vec![(1, 5), (2, 36 * 40)]),
            "{name}"
        );
    }
    let mut sender = sender();
    sender.connect(&mut Vec::new());
    sender
        .handle_bytes(sample("link-welcome"))
        .expect("the answer is right");
    let mut frames = Vec::new();
    sender.write(usize::MAX, &mut frames);
    assert_eq!(hex::encode(&frames), hex::encode(sample("link-frames")));
}

const START: Instant = Instant::from_secs(1_000);

/// A node that has not heard of others.
fn gossip(node: u8, profile: Profile) -> Membership {
    let settings = Settings {
        cluster: "skein".into(),
        node: NodeId([node; 16]),
        run: 5,
        salt: [node; 16],
        keys: Keyring {
            sending: ClusterKey::new(&[7; 32]),
            accepted: None,
        },
        profile,
        seeds: vec![([10, 0, 0, 1], 7946).into()],
        removed: Vec::new(),
    };
    Membership::new(settings, START).expect("the profile is short")
}

fn profile(node: u8) -> Profile {
    let address = ([10, 0, 0, node], 7946).into();
    Profile::new(&format!("north-{node}"), address)
}

/// A node's join announcement to its seed.
fn announcement() -> (&'static str, Vec<u8>) {
    let mut out = Outputs::default();
    gossip(2, profile(2)).handle_timeout(START, &mut out);
    let (_, datagram) = out.datagrams().next().expect("it asks its seed");
    ("gossip-announce", datagram.to_vec())
}

#[test]
fn a_node_that_gossips_as_in_version_3_joins() {
    let (samples, mut out) = (samples(), Outputs::default());
    let datagram = &samples["gossip-announce"];
    let from = ([10, 0, 0, 2], 7946).into();
    gossip(1, profile(1)).handle_datagram(from, datagram, START, &mut out);
    let Some(Event::Up(member)) = out.events.first() else {
        panic!("nobody joined: {:?}", out.events);
    };
    assert_eq!((member.node, member.run), (NodeId([2; 16]), 5));
    assert_eq!(*member.profile, profile(2));
}
