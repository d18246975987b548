//! The work of one turn does not grow with the number of sockets.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "tests drive real sockets")]

use std::collections::BTreeSet;
use std::os::unix::net::UnixStream;

use shard_uring::{Driver, DriverSettings, Event, SendPath, SocketKey};

use super::harness::{driver_settings, runs_here, turn_until};

const SOCKETS: usize = 1500;
const RING_POLLS: usize = 16;

fn crowded_driver() -> (Driver, Vec<SocketKey>, Vec<UnixStream>) {
    let settings = DriverSettings {
        ring_polls_max: RING_POLLS,
        send_path: SendPath::Call,
        ..driver_settings()
    };
    let mut driver = Driver::new(settings).unwrap();
    let pairs = (0..SOCKETS).map(|_| UnixStream::pair().unwrap());
    let (sockets, peers) = pairs
        .map(|(near, far)| (driver.attach(near.into(), 0).unwrap(), far))
        .unzip();
    driver.submit().unwrap();
    (driver, sockets, peers)
}

#[test]
fn a_mass_disconnect_is_reported_in_batches_and_the_ring_has_few_polls_to_search() {
    if !runs_here() {
        return;
    }
    let (mut driver, _, peers) = crowded_driver();
    let files = std::fs::read_dir("/proc/self/fdinfo").unwrap();
    let texts = files.filter_map(|it| std::fs::read_to_string(it.unwrap().path()).ok());
    let in_epoll: usize = texts.map(|it| it.matches("tfd:").count()).sum();
    assert_eq!(in_epoll, SOCKETS - RING_POLLS);
    drop(peers);
    turn_until(&mut driver, |driver, events| {
        let mut ended = BTreeSet::new();
        for event in events.drain(..) {
            if let Event::Readable {
                socket,
                ended: true,
                ..
            } = event
            {
                driver.close(socket);
                ended.insert(socket);
            }
        }
        assert!(ended.len() <= 1024 + RING_POLLS);
        driver.sockets() == 0
    });
}

#[test]
fn a_paced_flush_serves_many_sockets_in_batches_and_later_output_first() {
    if !runs_here() {
        return;
    }
    let (mut driver, sockets, _peers) = crowded_driver();
    let mut flush = |to: &[SocketKey], bytes: usize| {
        for socket in to {
            driver.output(*socket, bytes).unwrap().push(&vec![0; bytes]);
        }
        driver.flush_paced();
        let waiting = sockets.iter().filter(|it| driver.queued_bytes(**it) > 0);
        waiting.copied().collect::<Vec<_>>()
    };
    let waiting = flush(&sockets, 10);
    assert_eq!(waiting.len(), SOCKETS - 256);
    let (last, others) = waiting.split_last().unwrap();
    assert_eq!(flush(&[*last], 2), others[256..]);
    assert_eq!([(); 4].map(|()| flush(&[], 0).len()), [731, 475, 219, 0]);

    assert!(!flush(&sockets, 3000).is_empty());
    assert!(flush(&sockets, 3000).is_empty(), "output does not pile up");
}
