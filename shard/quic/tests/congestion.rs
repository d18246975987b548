//! Bulk transfers through a bottleneck, in simulated time. `--nocapture` shows the results.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::print_stdout, reason = "the results are published")]

use std::collections::VecDeque;
use std::time::Duration;

use crate::harness::{NAME, SERVER, TRUST, endpoint};
use scripts_golden::Random;
use shard_quic::CongestionControl::{Auto, Bbr, Cubic, NewReno};
use shard_quic::{CongestionControl, Endpoint, EndpointSettings, Output, QuicClient};
use shard_uring::{DatagramHeader, Datagrams};
use wire_message::Instant;

/// A link with a drop-tail buffer, and the size of the transfer.
#[derive(Clone, Copy)]
struct Path {
    name: &'static str,
    kbit_per_s: u64,
    rtt_ms: u64,
    buffer_ms: u64,
    loss_percent: u64,
    /// The queueing delay from which the link sets ECN marks.
    ecn_from_ms: u64,
    /// The link that takes over after two seconds, without a change of address.
    next: Option<&'static Self>,
    bytes: usize,
}

const LTE: Path = Path {
    name: "LTE",
    kbit_per_s: 5000,
    rtt_ms: 60,
    buffer_ms: 100,
    loss_percent: 0,
    ecn_from_ms: u64::MAX,
    next: None,
    bytes: 4_000_000,
};
const LOSSY: Path = Path {
    name: "lossy LTE",
    rtt_ms: 300,
    buffer_ms: 300,
    loss_percent: 3,
    ..LTE
};
const SATELLITE: Path = Path {
    name: "satellite",
    rtt_ms: 600,
    buffer_ms: 600,
    ..LTE
};
const GPRS: Path = Path {
    name: "2G",
    kbit_per_s: 50,
    rtt_ms: 600,
    buffer_ms: 30_000,
    bytes: 900_000,
    ..LTE
};
const GPRS_SHALLOW: Path = Path {
    name: "2G, 2 s buffer",
    buffer_ms: 2000,
    ..GPRS
};
const SHALLOW: Path = Path {
    name: "LTE, 20 ms buffer",
    buffer_ms: 20,
    ..LTE
};
const DISTANT: Path = Path {
    name: "distant broadband",
    kbit_per_s: 20_000,
    rtt_ms: 120,
    ..LTE
};
const LAN: Path = Path {
    name: "LAN",
    kbit_per_s: 1_000_000,
    rtt_ms: 1,
    buffer_ms: 5,
    ..LTE
};

/// One direction of a path.
struct Direction {
    path: Path,
    random: Random,
    busy_until: Instant,
    in_flight: VecDeque<(Instant, DatagramHeader, Vec<u8>)>,
    sent_bytes: usize,
    queue_max: Duration,
}

impl Direction {
    fn new(path: Path, seed: u64) -> Self {
        Self {
            path,
            random: Random::new(seed),
            busy_until: Instant::ZERO,
            in_flight: VecDeque::new(),
            sent_bytes: 0,
            queue_max: Duration::ZERO,
        }
    }

    fn send(&mut self, from: &mut Endpoint, now: Instant) {
        let mut buffer = Vec::new();
        if let Some(next) = self.path.next.filter(|_| now >= Instant::from_secs(2)) {
            self.path = *next;
        }
        while let Some(mut header) = from.transmit(1, now, &mut buffer) {
            self.sent_bytes += buffer.len();
            let queue = self.busy_until.max(now).since(now);
            if self.random.below(100) < self.path.loss_percent
                || queue > Duration::from_millis(self.path.buffer_ms)
            {
                continue;
            }
            if header.ecn != 0 && queue > Duration::from_millis(self.path.ecn_from_ms) {
                header.ecn = 0b11;
            }
            self.queue_max = self.queue_max.max(queue);
            let nanos = buffer.len() as u64 * 8_000_000 / self.path.kbit_per_s;
            self.busy_until = now + queue + Duration::from_nanos(nanos);
            let arrival = self.busy_until + Duration::from_millis(self.path.rtt_ms) / 2;
            self.in_flight.push_back((arrival, header, buffer.clone()));
        }
    }

    fn deliver(&mut self, to: &mut Endpoint, now: Instant) -> Vec<Output> {
        let mut out = Vec::new();
        while self.in_flight.front().is_some_and(|first| first.0 <= now) {
            let (_, header, bytes) = self.in_flight.pop_front().unwrap();
            to.handle_datagrams(
                &Datagrams {
                    header,
                    bytes: &bytes,
                },
                now,
                &mut out,
            );
        }
        to.accept_next(now, &mut out);
        to.handle_timeout(now, &mut out);
        out
    }
}

#[derive(Debug)]
struct Transfer {
    kb_per_s: u128,
    /// The longest wait in the link's buffer, which an urgent packet would have too.
    queue_ms: u128,
    /// Headers and retransmissions.
    overhead_percent: usize,
    /// The most data sent and not yet read: a measure of the memory at both ends.
    outstanding_kb: usize,
}

fn transfer(path: Path, settings: &EndpointSettings) -> Transfer {
    let mut sender = endpoint(settings.clone(), 0, 2, false);
    let mut receiver = endpoint(settings.clone(), 0, 1, true);
    let (mut there, mut back) = (Direction::new(path, 1), Direction::new(path, 2));
    let (mut now, mut start) = (Instant::ZERO, Instant::ZERO);
    let mut tls = TRUST.client.clone();
    tls.resumption = rustls::client::Resumption::disabled();
    let tls = QuicClient::new(&tls).unwrap();
    let key = sender.connect(&tls, SERVER, NAME, now).unwrap();
    let (mut stream, mut buffer) = (None, vec![0; path.bytes]);
    let (mut written, mut read, mut outstanding) = (0, 0, 0);
    while read < path.bytes {
        if let Some(stream) = stream {
            written += sender.write(key, stream, &buffer[written..]).unwrap_or(0);
        }
        there.send(&mut sender, now);
        back.send(&mut receiver, now);
        let arrivals = [&there, &back].map(|it| it.in_flight.front().map(|first| first.0));
        let timers = [sender.next_timeout(), receiver.next_timeout()];
        now = now.max(arrivals.into_iter().chain(timers).flatten().min().unwrap());
        assert!(now < Instant::from_secs(3600), "the transfer has stalled");
        for output in back.deliver(&mut sender, now) {
            if matches!(output, Output::Established { .. }) {
                (stream, start) = (sender.open_stream(key), now);
            }
        }
        for output in there.deliver(&mut receiver, now) {
            if let Output::Opened {
                connection, stream, ..
            }
            | Output::Readable {
                connection, stream, ..
            } = output
            {
                let bytes = receiver
                    .read(connection, stream, &mut buffer)
                    .unwrap()
                    .bytes;
                outstanding = outstanding.max(bytes + there.in_flight.len() * 1200);
                read += bytes;
            }
        }
    }
    let result = Transfer {
        kb_per_s: path.bytes as u128 / now.since(start).as_millis(),
        queue_ms: there.queue_max.as_millis(),
        overhead_percent: there.sent_bytes * 100 / path.bytes - 100,
        outstanding_kb: outstanding / 1000,
    };
    let (control, window) = (
        settings.congestion_control,
        settings.stream_window_bytes >> 10,
    );
    let (name, time) = (path.name, now.since(start));
    println!("{name}, {control:?}, {window} KB, {time:.1?}: {result:?}");
    result
}

/// A transfer to a device whose receive window is not the limit.
fn download(path: Path, congestion_control: CongestionControl) -> Transfer {
    let settings = EndpointSettings {
        congestion_control,
        stream_window_bytes: 1 << 20,
        ..EndpointSettings::default()
    };
    transfer(path, &settings)
}

#[test]
fn the_default_is_five_times_as_fast_as_cubic_under_random_loss() {
    let [auto, cubic, reno, _] = [Auto, Cubic, NewReno, Bbr].map(|it| download(LOSSY, it));
    assert!(auto.kb_per_s >= 5 * cubic.kb_per_s.max(reno.kb_per_s));
}

#[test]
fn no_algorithm_fills_the_buffer_of_a_slow_link() {
    for path in [GPRS, GPRS_SHALLOW] {
        for result in [Auto, Bbr, Cubic, NewReno].map(|it| download(path, it)) {
            assert!(result.kb_per_s >= 5 && result.overhead_percent <= 5);
            assert!(result.queue_ms < 3000 && result.outstanding_kb <= 32);
        }
    }
}

#[test]
fn the_default_keeps_up_with_new_reno_without_random_loss() {
    for path in [LAN, LTE, SATELLITE, SHALLOW, DISTANT] {
        let [auto, reno, ..] = [Auto, NewReno, Bbr, Cubic].map(|it| download(path, it));
        assert!(auto.kb_per_s * 10 >= reno.kb_per_s * 8);
        assert!(auto.overhead_percent <= 25);
    }
}

#[test]
fn the_default_stream_window_suits_an_upload_with_a_long_round_trip() {
    let default = EndpointSettings::default();
    for kib in [64, 128, 256, 512] {
        let settings = EndpointSettings {
            congestion_control: Cubic,
            stream_window_bytes: kib << 10,
            ..default
        };
        let is_fast = transfer(SATELLITE, &settings).kb_per_s >= 258;
        assert_eq!(is_fast, kib << 10 >= default.stream_window_bytes);
    }
}

#[test]
fn the_default_does_not_delay_a_short_transfer_on_a_fast_link() {
    let path = Path {
        name: "broadband",
        kbit_per_s: 100_000,
        rtt_ms: 25,
        bytes: 200_000,
        ..LTE
    };
    let [auto, reno, ..] = [Auto, NewReno, Bbr, Cubic].map(|it| download(path, it));
    assert!(auto.kb_per_s * 100 >= reno.kb_per_s * 95);
}

#[test]
fn ecn_marks_keep_the_queue_short() {
    let path = Path {
        name: "LTE with ECN",
        buffer_ms: 2000,
        ecn_from_ms: 50,
        ..LTE
    };
    for result in [Auto, Bbr].map(|it| download(path, it)) {
        assert!(result.queue_ms < 200 && result.kb_per_s >= 400);
    }
}

#[test]
fn the_default_adapts_to_a_longer_round_trip() {
    let path = Path {
        name: "Wi-Fi, then satellite",
        rtt_ms: 25,
        next: Some(&SATELLITE),
        ..LTE
    };
    assert!(download(path, Auto).kb_per_s >= 150);
}
