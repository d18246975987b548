//! `skein data` on a real broker's store: checkpoint, check, export and import.

#![allow(
    clippy::disallowed_methods,
    reason = "drives the broker from outside: processes, files, time"
)]

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::Output;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::broker::{Broker, DEADLINE, read, skein};

/// A PUBLISH of quality of service 1 to `t`.
fn publish(packet_id: u8, payload: u8, retain: bool) -> [u8; 8] {
    [
        0x32 | u8::from(retain),
        6,
        0,
        1,
        b't',
        0,
        packet_id,
        payload,
    ]
}

/// Messages that a publisher sends before it waits for their acknowledgements.
const BURST: u32 = 32;

/// Publishes consecutive numbers to `t` at QoS 1 until `stop`, and updates both counters.
fn load(stream: &mut TcpStream, stop: &AtomicBool, sent: &AtomicU32, acked: &AtomicU32) {
    let packet_id = |number: u32| u16::to_be_bytes((number % 10_000) as u16 + 1);
    let mut last = 0;
    while !stop.load(Ordering::SeqCst) {
        let burst = last + 1..=last + BURST;
        last += BURST;
        sent.store(last, Ordering::SeqCst);
        let packet = |number: u32| {
            let mut packet = vec![0x32, 9, 0, 1, b't'];
            packet.extend(packet_id(number));
            packet.extend(number.to_be_bytes());
            packet
        };
        let packets: Vec<u8> = burst.clone().flat_map(packet).collect();
        stream.write_all(&packets).expect("the broker reads");
        for number in burst {
            let [high, low] = packet_id(number);
            assert_eq!(read::<4>(stream), [0x40, 2, high, low]);
            acked.store(number, Ordering::SeqCst);
        }
    }
}

fn data(arguments: &[&str]) -> Output {
    let mut command = skein(&["data"]);
    command.args(arguments).output().expect("it can be started")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn exported_messages_are_delivered_by_the_importing_broker() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let (first, second) = (folder.path().join("first"), folder.path().join("second"));
    let archive = folder.path().join("archive");
    let path = |path: &Path| path.to_str().expect("text").to_owned();
    let (first_name, second_name, archive_name) = (path(&first), path(&second), path(&archive));
    let broker = Broker::start(folder.path(), &first, "");
    broker.leave_a_session();
    let (mut stream, _) = broker.connect(b'p');
    for number in 1..=3 {
        let packet = publish(number, b'0' + number, number == 3);
        stream.write_all(&packet).expect("the broker reads");
        assert_eq!(read::<4>(&mut stream), [0x40, 2, 0, number]);
    }
    let check = ["check", "--data-dir", &first_name];
    let refused = data(&check);
    assert_eq!(refused.status.code(), Some(2));
    assert!(text(&refused.stderr).contains("in use by another process"));
    broker.stop();

    let checked = data(&check);
    let stdout = text(&checked.stdout);
    assert_eq!(checked.status.code(), Some(0), "{stdout}");
    assert!(
        stdout.contains("2 live sessions") && stdout.ends_with(": sound\n"),
        "{stdout}"
    );
    let exported = data(&["export", "--data-dir", &first_name, "--to", &archive_name]);
    assert_eq!(
        exported.status.code(),
        Some(0),
        "{}",
        text(&exported.stderr)
    );
    let import = [
        "import",
        "--data-dir",
        &second_name,
        "--from",
        &archive_name,
        "--json",
    ];
    let mut bytes = fs::read(&archive).expect("it is there");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&archive, &bytes).expect("the write succeeds");
    let refused = data(&import);
    assert_eq!(refused.status.code(), Some(2));
    assert!(text(&refused.stdout).contains("does not match"));
    bytes[middle] ^= 1;
    fs::write(&archive, &bytes).expect("the write succeeds");
    let imported = data(&import);
    let stdout = text(&imported.stdout);
    assert_eq!(imported.status.code(), Some(0), "{stdout}");
    assert!(stdout.contains("\"queue\": 3"), "{stdout}");

    let broker = Broker::start(folder.path(), &second, "");
    let (mut stream, connack) = broker.connect(b's');
    assert_eq!(connack, [1, 0], "the session is there");
    for number in 1..=3 {
        let [first, length, rest @ ..] = read::<8>(&mut stream);
        assert_eq!((first & 0xf6, length), (0x32, 6));
        assert_eq!((rest[2], rest[5]), (b't', b'0' + number));
    }
    broker.stop();
}

#[test]
fn a_checkpoint_under_load_is_consistent_and_serves_its_sessions() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let broker = Broker::start(folder.path(), &folder.path().join("data"), "");
    broker.leave_a_session();
    let config = folder.path().join("skein.conf");
    let config = config.to_str().expect("text");
    let copy = |name: &str| data(&["checkpoint", name, "--config", config, "--json"]);
    let (mut stream, _) = broker.connect(b'p');
    let (stop, sent, acked) = (AtomicBool::new(false), AtomicU32::new(0), AtomicU32::new(0));
    let (before, copied, after) = thread::scope(|scope| {
        scope.spawn(|| load(&mut stream, &stop, &sent, &acked));
        let start = Instant::now();
        // The broker writes these after its listeners open.
        let has_api = || {
            ["data/api.key", "data/api.address"]
                .iter()
                .all(|it| folder.path().join(it).exists())
        };
        while acked.load(Ordering::SeqCst) < 1_000 || !has_api() {
            assert!(start.elapsed() < DEADLINE, "messages are acknowledged");
            thread::sleep(Duration::from_millis(1));
        }
        let before = acked.load(Ordering::SeqCst);
        let copied = copy("nightly");
        let after = sent.load(Ordering::SeqCst);
        stop.store(true, Ordering::Relaxed);
        (before, copied, after)
    });
    let stdout = text(&copied.stdout);
    assert_eq!(copied.status.code(), Some(0), "{stdout}");
    let checkpoint = folder.path().join("data/checkpoints/nightly");
    let checkpoint = checkpoint.canonicalize().expect("the copy is there");
    let checkpoint_name = checkpoint.to_str().expect("text");
    assert!(
        stdout.contains(&format!("\"path\": \"{checkpoint_name}\"")),
        "{stdout}"
    );
    assert!(after > before, "the broker went on meanwhile");
    let again = copy("nightly");
    assert_eq!(again.status.code(), Some(2));
    assert!(text(&again.stdout).contains("already exists"));
    assert_eq!(copy("../nightly").status.code(), Some(2));

    let checked = data(&["check", "--data-dir", checkpoint_name]);
    let stdout = text(&checked.stdout);
    assert_eq!(checked.status.code(), Some(0), "{stdout}");
    assert!(stdout.ends_with(": sound\n"), "{stdout}");
    // Start a second broker from the checkpoint while the first still runs.
    let other = folder.path().join("second");
    fs::create_dir(&other).expect("the write succeeds");
    let second = Broker::start(&other, &checkpoint, "");
    let (mut stream, connack) = second.connect(b's');
    assert_eq!(connack, [1, 0], "the session is there");
    let (mut publisher, _) = second.connect(b'q');
    let end = publish(1, 0, false);
    publisher.write_all(&end).expect("the broker reads");
    let mut last = 0;
    loop {
        let [_, length, _, _, _, id_high, id_low, first] = read::<8>(&mut stream);
        if length == 6 {
            break;
        }
        let [second, third, fourth] = read::<3>(&mut stream);
        last += 1;
        let number = u32::from_be_bytes([first, second, third, fourth]);
        assert_eq!(number, last, "none is missing");
        let ack = [0x40, 2, id_high, id_low];
        stream.write_all(&ack).expect("the broker reads");
    }
    assert!((before..=after).contains(&last), "{before} {last} {after}");
    second.stop();
    broker.stop();
}
