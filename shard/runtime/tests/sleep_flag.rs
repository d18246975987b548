//! The sleep flag in all interleavings that the memory model allows.

#[path = "../src/sleep_flag.rs"]
mod model;

use loom::sync::Arc;
use loom::sync::atomic::{AtomicUsize, Ordering};
use model::SleepFlag;

/// A ring reduced to its length, with the memory orderings of a real one.
struct Ring(AtomicUsize);

impl Ring {
    fn push(&self) {
        self.0.fetch_add(1, Ordering::Release);
    }

    fn is_empty(&self) -> bool {
        self.0.load(Ordering::Acquire) == 0
    }
}

/// Checks that a thread which sleeps with a non-empty ring is woken exactly once.
fn check_no_lost_wakeup(threads: usize) {
    // Three preemptions find every known bug of this kind. Without a bound, two wakers take too long.
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(move || {
        let flag = Arc::new(SleepFlag::new());
        let ring = Arc::new(Ring(AtomicUsize::new(0)));
        let wakes = Arc::new(AtomicUsize::new(0));
        let threads: Vec<_> = (0..threads)
            .map(|_| {
                let (flag, ring, wakes) = (flag.clone(), ring.clone(), wakes.clone());
                loom::thread::spawn(move || {
                    ring.push();
                    if flag.take() {
                        wakes.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();
        flag.announce();
        let asleep = ring.is_empty();
        for thread in threads {
            thread.join().expect("it does not panic");
        }
        let count = wakes.load(Ordering::Relaxed);
        assert!(!asleep || count > 0, "asleep with something in the ring");
        assert!(count <= 1, "one wake is enough");
        flag.clear();
    });
}

#[test]
fn one_waker_is_not_missed() {
    check_no_lost_wakeup(1);
}

#[test]
fn two_wakers_are_not_missed_and_one_of_them_wakes() {
    check_no_lost_wakeup(2);
}

#[test]
fn a_ring_that_is_not_polled_is_not_missed() {
    for has_rung_before in [false, true] {
        loom::model(move || {
            let shared = Arc::new((SleepFlag::new(), Ring(AtomicUsize::new(0))));
            let (flag, ring) = &*shared;
            if has_rung_before {
                flag.ring_doorbell(1);
            }
            let other = shared.clone();
            let producer = loom::thread::spawn(move || {
                let (flag, ring) = &*other;
                ring.push();
                flag.ring_doorbell(1);
                flag.take()
            });
            let is_polled = flag.take_doorbell() != 0;
            flag.announce();
            let has_seen_item = is_polled && !ring.is_empty();
            let stays_awake = flag.doorbell() != 0;
            let is_woken = producer.join().expect("it does not panic");
            assert!(has_seen_item || (stays_awake || is_woken) && flag.doorbell() == 1);
        });
    }
}
