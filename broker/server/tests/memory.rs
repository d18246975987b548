//! Memory use when a client resumes a session with a long queue.
//!
//! By default the queue and the store's memory are small. To run at full size:
//!
//! ```sh
//! cargo build --release -p broker-server
//! SKEIN_BIN=$PWD/target/release/skein RESUME_MESSAGES=1000000 \
//!     cargo test -p broker-server memory:: -- --nocapture
//! ```
#![allow(
    clippy::disallowed_methods,
    reason = "drives the broker from outside: processes, files, time"
)]

use std::env;
use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::broker::{Broker, read};

const MIB: u64 = 1 << 20;

/// Bytes of a message; the first four are its number.
const PAYLOAD: usize = 100;

/// The remaining length of a PUBLISH.
const REMAINING: u8 = 105;
const _: () = assert!(REMAINING as usize == 5 + PAYLOAD);

/// Messages between two waits for acknowledgements.
const BURST: u32 = 500;

/// The broker's peak memory during `work`.
fn peak(broker: &Broker, work: impl FnOnce()) -> u64 {
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let watch = scope.spawn(|| {
            let mut most = broker.anonymous_rss();
            while !done.load(Ordering::Relaxed) {
                thread::sleep(Duration::from_millis(2));
                most = most.max(broker.anonymous_rss());
            }
            most
        });
        work();
        done.store(true, Ordering::Relaxed);
        watch.join().expect("it only looks")
    })
}

fn bursts(messages: u32) -> impl Iterator<Item = RangeInclusive<u32>> {
    (0..messages)
        .step_by(BURST as usize)
        .map(move |first| first + 1..=messages.min(first + BURST))
}

/// One publisher, quality of service 1.
fn fill(stream: &mut TcpStream, messages: u32) {
    for burst in bursts(messages) {
        let mut packets = Vec::new();
        for (id, number) in (1_u16..).zip(burst.clone()) {
            packets.extend([0x32, REMAINING, 0, 1, b't']);
            packets.extend(id.to_be_bytes());
            packets.extend(number.to_be_bytes());
            packets.resize(packets.len() + PAYLOAD - 4, b'x');
        }
        stream.write_all(&packets).expect("the broker reads");
        for (id, _) in (1_u16..).zip(burst) {
            let [high, low] = id.to_be_bytes();
            assert_eq!(read::<4>(stream), [0x40, 2, high, low]);
        }
    }
}

/// Receives and acknowledges all messages, checking their order.
fn drain(stream: &TcpStream, messages: u32) {
    let (mut input, mut output) = (BufReader::new(stream), stream);
    for burst in bursts(messages) {
        let mut acknowledgements = Vec::new();
        for number in burst {
            let packet = read::<{ 7 + PAYLOAD }>(&mut input);
            assert_eq!(packet[7..11], number.to_be_bytes(), "none is missing");
            acknowledgements.extend([0x40, 2, packet[5], packet[6]]);
        }
        output
            .write_all(&acknowledgements)
            .expect("the broker reads");
    }
}

#[test]
fn a_long_queue_is_resumed_within_the_memory_of_the_store() {
    let requested = env::var("RESUME_MESSAGES").ok();
    let (messages, settings, allowed) = match requested.as_deref().map(str::parse) {
        None => (100_000, "store.memory_bytes = 8MB", 28 * MIB),
        Some(messages) => (messages.expect("a number of messages"), "", 64 * MIB),
    };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let broker = Broker::start(folder.path(), &folder.path().join("data"), settings);
    broker.leave_a_session();
    let (mut publisher, _) = broker.connect(b'p');
    let idle = broker.anonymous_rss();
    let filling = peak(&broker, || fill(&mut publisher, messages)) - idle;
    let filled = broker.anonymous_rss().saturating_sub(idle);
    let resuming = peak(&broker, || {
        let (subscriber, connack) = broker.connect(b's');
        assert_eq!(connack, [1, 0], "the session is there");
        drain(&subscriber, messages);
    });
    let resuming = resuming - idle;
    let after = broker.anonymous_rss().saturating_sub(idle);
    let summary = format!(
        "{messages} messages, MiB above the {} when idle: {} at most while they came, {} then, \
         {} at most while they went, {} then",
        idle / MIB,
        filling / MIB,
        filled / MIB,
        resuming / MIB,
        after / MIB
    );
    println!("{summary}");
    assert!(resuming <= allowed, "{summary}");
    broker.stop();
}
