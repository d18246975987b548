//! Golden samples of delivery tags, whole links and their encryption, and mutations of them.

#[path = "../fuzz/links.rs"]
mod links;

use cluster_link::link::limits::COMPRESSION_BYTES_MAX;
use cluster_link::link::{
    Content, DeliveryTag, End, Epoch, EpochRange, MessageIdentity, Payload, Purpose, QueuePosition,
    Target, Transmission,
};
use scripts_golden::{Samples, assert_every_variant, check_decoder};
use wire_message::ShardId;

use links::{encoded, receive, sealed_stream, sender};

fn tag(epochs: EpochRange, producer: u64, number: u64, target: Target) -> DeliveryTag {
    DeliveryTag {
        epochs,
        transmission: Transmission::from_bits(3),
        identity: MessageIdentity::from_bits(producer, number),
        target,
    }
}

#[test]
fn delivery_tags_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "payload");
    let offer = Target::Offer {
        position: QueuePosition(6),
        node: None,
        shard: 7,
    };
    let to = |purpose| Target::Partition(0x0102, purpose);
    let (shard, outbox, assignments) = (0x8102_0304_0506_0708, 0x0009_0102, 0x4000_0000_0009_0102);
    let all = EpochRange::through(Epoch(2));
    let leaders = EpochRange::after(None, Epoch(2));
    let tags = [
        ("unnumbered", tag(all, 0, 0, Target::Subscribers)),
        ("first-outbox", tag(all, 0, 5, Target::Subscribers)),
        (
            "retransmitted",
            tag(leaders, outbox, 5, Target::Subscribers),
        ),
        ("offer", tag(leaders, shard, 0x0200_0000_0005, offer)),
        ("delay", tag(all, shard, 5, to(Purpose::Delay(6)))),
        ("group", tag(all, assignments, 5, to(Purpose::Group))),
        ("buffer", tag(all, shard, 5, to(Purpose::Buffer(6)))),
        ("will", tag(all, shard, 5, to(Purpose::Will))),
    ];
    assert_every_variant!(
        tags.map(|it| it.1.target),
        Target::Subscribers,
        Target::Offer { .. },
        Target::Partition(_, Purpose::Delay(_)),
        Target::Partition(_, Purpose::Group),
        Target::Partition(_, Purpose::Buffer(_)),
        Target::Partition(_, Purpose::Will)
    );
    for (name, tag) in tags {
        let payload = Payload::Interest(ShardId(3), Content::Confirm(tag));
        let sample = samples.pin(name, &encoded(|out| payload.write(out)));
        assert_eq!(Payload::read(&sample), Ok(Some(payload)));
    }
}

#[test]
fn both_directions_of_a_link_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "link");
    let mut sent = Vec::new();
    let mut sender = sender(&mut sent);
    let welcome = receive(&sent, 1).unwrap();
    sender.handle_bytes(&welcome).unwrap();
    sender.write(usize::MAX, &mut sent);
    let answers = receive(&samples.pin("sender", &sent), 1).unwrap();
    sender
        .handle_bytes(&samples.pin("receiver", &answers)[welcome.len()..])
        .unwrap();
    assert_eq!(sender.settled(), 2);
}

#[test]
fn sealed_records_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "sealed");
    for (name, from, to) in [
        ("initiator", End::Connected, End::Accepted),
        ("responder", End::Accepted, End::Connected),
    ] {
        let (mut stream, mut sealed, mut plain) = (sealed_stream(from), Vec::new(), Vec::new());
        stream.seal(b"first ", &mut sealed);
        stream.seal(b"second", &mut sealed);
        sealed_stream(to)
            .open(&samples.pin(name, &sealed), &mut plain)
            .unwrap();
        assert_eq!(plain, b"first second");
    }
}

#[test]
fn mutated_links_do_not_depend_on_how_they_are_split() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "link", |input| {
        let peak = allocation_counter::measure(|| links::link(input)).bytes_max;
        // The decompression buffer has its own limit, and is copied when it grows to at most twice that.
        peak.saturating_sub(3 * COMPRESSION_BYTES_MAX as u64)
    });
}

#[test]
fn mutated_payloads_are_rejected_or_round_trip() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "payload", |input| {
        allocation_counter::measure(|| links::payload(input)).bytes_max
    });
}
