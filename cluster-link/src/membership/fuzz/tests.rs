//! Golden samples of gossip, and mutations of them.

use foca::{Message, State};
use scripts_golden::{Samples, assert_every_variant, check_decoder};

use super::*;
use crate::membership::{Event, Kind};

fn messages() -> Vec<(&'static str, Message<Identity>)> {
    let probe_number = 77;
    let all = vec![
        ("ping", Message::Ping(probe_number)),
        ("ack", Message::Ack(probe_number)),
        (
            "ping-request",
            Message::PingReq {
                target: identity(3),
                probe_number,
            },
        ),
        (
            "indirect-ping",
            Message::IndirectPing {
                origin: identity(3),
                probe_number,
            },
        ),
        (
            "indirect-ack",
            Message::IndirectAck {
                target: identity(3),
                probe_number,
            },
        ),
        (
            "forwarded-ack",
            Message::ForwardedAck {
                origin: identity(3),
                probe_number,
            },
        ),
        ("announce", Message::Announce),
        ("feed", Message::Feed),
        ("gossip", Message::Gossip),
        ("broadcast", Message::Broadcast),
        ("turn-undead", Message::TurnUndead),
    ];
    assert_every_variant!(
        all.iter().map(|it| &it.1),
        Message::Ping(_),
        Message::Ack(_),
        Message::PingReq { .. },
        Message::IndirectPing { .. },
        Message::IndirectAck { .. },
        Message::ForwardedAck { .. },
        Message::Announce,
        Message::Feed,
        Message::Gossip,
        Message::Broadcast,
        Message::TurnUndead
    );
    all
}

#[test]
fn headers_and_members_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "gossip");
    let mut codec = Codec::new(identity(2), false);
    for (name, message) in messages() {
        let header = Header {
            src: identity(1),
            src_incarnation: 9,
            dst: identity(2),
            message,
        };
        let sample = samples.pin(name, &encode_header(&header));
        let decoded = codec.decode_header(&sample[..]).unwrap();
        // The equality of identities ignores their profiles.
        assert_eq!(decoded.src.profile, header.src.profile);
        assert_eq!(decoded, header);
    }
    let profile = Arc::new(Profile {
        weight: 300,
        tags: Box::new(["rack=a".into(), "süd".into()]),
        ..Profile::new("south", "[2001:db8::7]:7946".parse().unwrap())
    });
    let id = Identity {
        profile,
        ..identity(3)
    };
    let states = [
        ("alive", State::Alive),
        ("suspect", State::Suspect),
        ("down", State::Down),
    ];
    assert_every_variant!(
        states.map(|it| it.1),
        State::Alive,
        State::Suspect,
        State::Down
    );
    for (name, state) in states {
        let member = Member::new(id.clone(), 9, state);
        let sample = samples.pin(name, &encode_member(&member));
        let decoded = codec.decode_member(&sample[..]).unwrap();
        assert_eq!(decoded.id().profile, id.profile);
        assert_eq!(decoded, member);
    }
}

fn first_datagram(out: &Outputs) -> Vec<u8> {
    out.datagrams().next().expect("a datagram").1.to_vec()
}

/// A new node and its announcement.
fn start(settings: Settings) -> (Membership, Vec<u8>) {
    let (mut node, mut out) = (Membership::new(settings, NOW).unwrap(), Outputs::default());
    node.handle_timeout(NOW, &mut out);
    (node, first_datagram(&out))
}

fn deliver(to: &mut Membership, from: u8, datagram: &[u8]) -> Outputs {
    let mut out = Outputs::default();
    to.handle_datagram(profile(from).address, datagram, NOW, &mut out);
    out
}

#[test]
fn sealed_datagrams_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "datagrams");
    let announcement = samples.pin("announce", &start(settings(2)).1);
    let mut kinds = Vec::new();
    let mut answer = |name, seed: &mut Membership| {
        let sample = samples.pin(name, &first_datagram(&deliver(seed, 2, &announcement)));
        let (mut node, _) = start(settings(2));
        let events = deliver(&mut node, 1, &sample).events;
        kinds.extend(Kind::of(node.content[0]));
        events
    };
    let mut seed = Membership::new(settings(1), NOW).unwrap();
    deliver(&mut seed, 3, &start(settings(3)).1);
    let events = answer("feed", &mut seed);
    let [Event::Up(first), Event::Up(second)] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(
        [&*first.profile, &*second.profile],
        [&profile(1), &profile(3)]
    );

    deliver(
        &mut seed,
        2,
        &start(Settings {
            run: 6,
            salt: [9; 16],
            ..settings(2)
        })
        .1,
    );
    assert_eq!(
        answer("superseded", &mut seed),
        [Event::Superseded { run: 6 }]
    );

    let removed = vec![NodeId([2; 16])];
    let mut seed = Membership::new(
        Settings {
            removed,
            ..settings(1)
        },
        NOW,
    )
    .unwrap();
    assert_eq!(answer("removed", &mut seed), [Event::Removed]);
    assert_every_variant!(kinds, Kind::Swim, Kind::Removed, Kind::Superseded);
}

#[test]
fn mutated_gossip_messages_are_rejected_or_round_trip() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "gossip", |input| {
        allocation_counter::measure(|| gossip(input)).bytes_max
    });
}
