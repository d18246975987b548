//! The window against modelled clients, in steps of one millisecond.

use core::time::Duration;
use std::collections::VecDeque;

use wire_message::Instant;

use super::Window;

const MAX: u16 = 1_024;

#[derive(Clone, Copy, Debug)]
struct Client {
    round_trip_ms: u64,
    /// The time that it needs for a message, by the time of the run.
    work_ms: fn(u64) -> u64,
    /// It acknowledges this many messages at once, at multiples of `flush_ms`.
    batch: usize,
    flush_ms: u64,
    /// The number of messages published, by the time of the run.
    published: fn(u64) -> u64,
}

const FAST: Client = Client {
    round_trip_ms: 20,
    work_ms: |_| 0,
    batch: 1,
    flush_ms: 1,
    published: |_| u64::MAX,
};

#[derive(Debug, Default)]
struct Outcome {
    /// Messages acknowledged by the end of each second.
    acknowledged: Vec<u64>,
    /// The longest that a packet would have waited at the client, in each second.
    waits_ms: Vec<u64>,
}

fn run(mut window: Window, client: Client, seconds: u64) -> Outcome {
    // Of each message: when it was sent, and when its acknowledgement could be back.
    let mut flight: VecDeque<(u64, u64)> = VecDeque::new();
    let (mut rate, mut outcome) = (None, Outcome::default());
    let (mut sent, mut busy_until, mut wait_ms) = (0, 0, 0);
    for ms in 0..seconds * 1_000 {
        let now = Instant::from_nanos(ms * 1_000_000);
        let ready =
            flight.partition_point(|(_, done)| *done <= ms && ms.is_multiple_of(client.flush_ms));
        for step in 0..=ready - ready % client.batch {
            if step > 0 {
                let latency = Duration::from_millis(ms - flight[0].0);
                window.measure_round_trip(latency);
                if let Some(rate) = &mut rate {
                    window.acknowledged(rate, latency, flight.len(), now);
                }
                flight.pop_front();
                rate = rate.filter(|_| !flight.is_empty());
            }
            while flight.len() < window.size() && sent < (client.published)(ms) {
                busy_until = ms.max(busy_until);
                busy_until += (client.work_ms)(busy_until);
                flight.push_back((ms, busy_until + client.round_trip_ms));
                sent += 1;
            }
        }
        if window.is_adaptive() && flight.len() >= window.size() {
            let rate = rate.get_or_insert(window.begin(now));
            window.handle_timeout(rate, now);
        }
        wait_ms = busy_until.saturating_sub(ms).max(wait_ms);
        if ms % 1_000 == 999 {
            outcome.acknowledged.push(sent - flight.len() as u64);
            outcome.waits_ms.push(core::mem::take(&mut wait_ms));
        }
    }
    outcome
}

/// Asserts that the client is never more than `start_s` behind one with the full window.
fn assert_keeps_up(client: Client, start_s: usize) {
    let full = run(Window::fixed(MAX), client, 40).acknowledged;
    let adaptive = run(Window::adaptive(MAX), client, 40).acknowledged;
    assert!(full[30] > 0);
    let keeps_up = adaptive[start_s..]
        .iter()
        .zip(&full)
        .all(|(own, full)| own >= full);
    assert!(keeps_up, "{client:?}\n{adaptive:?}\n{full:?}");
}

fn longest_wait_ms(client: Client, from_s: usize) -> u64 {
    let waits_ms = run(Window::adaptive(MAX), client, from_s as u64 + 30).waits_ms;
    waits_ms.into_iter().skip(from_s).max().expect("it ran")
}

#[test]
fn nothing_waits_two_seconds_at_twenty_messages_a_second() {
    let loads: [fn(u64) -> u64; 2] = [|_| u64::MAX, |ms| ms / 40];
    for published in loads {
        for round_trip_ms in [1, 100, 600] {
            let client = Client {
                round_trip_ms,
                work_ms: |_| 50,
                published,
                ..FAST
            };
            assert!(longest_wait_ms(client, 0) < 2_000, "{client:?}");
            assert_keeps_up(client, 1);
        }
    }
}

#[test]
fn a_fast_client_has_the_full_window_after_one_round_trip() {
    for (round_trip_ms, start_s) in [(50, 1), (300, 1), (600, 1), (2_000, 2), (5_000, 5)] {
        assert_keeps_up(
            Client {
                round_trip_ms,
                ..FAST
            },
            start_s,
        );
    }
}

#[test]
fn a_long_link_carries_steady_rising_and_intermittent_loads() {
    let loads: [fn(u64) -> u64; 4] = [
        |ms| ms / 50,
        |ms| ms / 2,
        |ms| ms * ms / 400_000,
        |ms| ms / 600 * 10,
    ];
    for published in loads {
        for round_trip_ms in [600, 3_000] {
            assert_keeps_up(
                Client {
                    round_trip_ms,
                    published,
                    ..FAST
                },
                3,
            );
        }
    }
}

#[test]
fn batches_by_count_are_filled() {
    let speeds: [fn(u64) -> u64; 3] = [|_| 0, |_| 3, |_| 20];
    for batch in [10, 20, 33, 100, 500, 1_024] {
        for work_ms in speeds {
            assert_keeps_up(
                Client {
                    round_trip_ms: 200,
                    work_ms,
                    batch,
                    ..FAST
                },
                4,
            );
        }
    }
}

#[test]
fn batches_by_time_get_the_full_window() {
    for (flush_ms, start_s) in [(100, 1), (450, 1), (1_000, 1), (2_000, 2), (10_000, 0)] {
        assert_keeps_up(Client { flush_ms, ..FAST }, start_s);
    }
}

#[test]
fn the_window_follows_a_change_of_speed() {
    let slowing = Client {
        work_ms: |ms| if ms < 2_000 { 1 } else { 50 },
        ..FAST
    };
    assert!(longest_wait_ms(slowing, 60) < 2_000);
    assert_keeps_up(
        Client {
            work_ms: |ms| if ms < 30_000 { 50 } else { 0 },
            ..FAST
        },
        1,
    );
}

#[test]
fn a_short_outage_does_not_open_the_window_of_a_slow_client() {
    let client = Client {
        work_ms: |ms| if ms == 5_000 { 4_000 } else { 50 },
        ..FAST
    };
    assert!(longest_wait_ms(client, 10) < 2_000);
}

#[test]
fn a_very_slow_client_gets_the_smallest_window() {
    assert!(
        longest_wait_ms(
            Client {
                work_ms: |_| 250,
                ..FAST
            },
            10
        ) <= 8 * 250
    );
    assert!(
        longest_wait_ms(
            Client {
                work_ms: |_| 2_000,
                ..FAST
            },
            600
        ) <= 8 * 2_000
    );
}
