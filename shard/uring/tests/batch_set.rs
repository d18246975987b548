//! Sockets in the batch set, and on their way in and out.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "tests drive real sockets")]

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use shard_uring::{Driver, DriverSettings, Event, SocketKey};

use super::harness::{driver_settings, receive_all, runs_here, turn_until};

fn held_driver() -> (Driver, SocketKey, UnixStream) {
    let mut driver = Driver::new(driver_settings()).unwrap();
    driver.hold_batch_set(true);
    let (near, far) = UnixStream::pair().unwrap();
    far.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let socket = driver.attach_unwatched(near.into(), 0).unwrap();
    driver.watch_batched(socket);
    (driver, socket, far)
}

/// What the sockets hold that are reported as readable now.
fn reported(driver: &mut Driver) -> Vec<u8> {
    let (mut events, mut bytes) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        driver.submit().unwrap();
        driver.reap(&mut events);
    }
    for event in events {
        if let Event::Readable { socket, ended, .. } = event {
            assert!(!ended && receive_all(driver, socket, &mut bytes));
        }
    }
    bytes
}

#[test]
fn held_input_is_reported_by_a_poll_a_release_or_leaving_the_set() {
    if !runs_here() {
        return;
    }
    let ways: [fn(&mut Driver, SocketKey); 3] = [
        |driver, _| assert!(driver.poll_batch_set()),
        |driver, _| driver.hold_batch_set(false),
        Driver::leave_batch_set,
    ];
    for report in ways {
        let (mut driver, socket, mut far) = held_driver();
        far.write_all(b"a").unwrap();
        assert_eq!(reported(&mut driver), b"");
        report(&mut driver, socket);
        assert_eq!(reported(&mut driver), b"a");
    }
}

#[test]
fn a_socket_that_moves_back_and_forth_loses_no_input_and_still_closes() {
    if !runs_here() {
        return;
    }
    for steps in 0..9 {
        let (mut driver, socket, mut far) = held_driver();
        for step in 0..steps {
            far.write_all(b"a").unwrap();
            driver.leave_batch_set(socket);
            driver.poll_batch_set();
            assert_eq!(reported(&mut driver), b"a");
            driver.join_batch_set(socket);
            if step % 2 == 1 {
                assert_eq!(reported(&mut driver), b"");
                far.write_all(b"b").unwrap();
                assert_eq!(reported(&mut driver), b"");
                driver.poll_batch_set();
                assert_eq!(reported(&mut driver), b"b");
            } else if step + 1 < steps {
                assert_eq!(reported(&mut driver), b"");
            }
        }
        driver.close(socket);
        turn_until(&mut driver, |driver, _| driver.sockets() == 0);
        assert_eq!(reported(&mut driver), b"");
        assert_eq!(far.read(&mut [0]).unwrap(), 0);
    }
}

#[test]
fn a_direct_socket_is_reported_even_if_the_ring_has_all_its_polls() {
    if !runs_here() {
        return;
    }
    let mut driver = Driver::new(DriverSettings {
        ring_polls_max: 0,
        ..driver_settings()
    })
    .unwrap();
    driver.hold_batch_set(true);
    let (near, mut far) = UnixStream::pair().unwrap();
    driver.attach_direct(near.into(), 0).unwrap();
    far.write_all(b"a").unwrap();
    assert_eq!(reported(&mut driver), b"a");
}
