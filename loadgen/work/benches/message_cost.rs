//! Measures the generator's cost per message, without sockets.
//!
//! Prints the time per message. To count instructions, run it under callgrind with two values of
//! `--messages` and take the difference.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark reads the clock and prints what it found"
)]

use std::sync::Arc;

use core::time::Duration;

use loadgen_plan::{Audience, Load, Options, Plan, RunId, Schedule, Size, Worker, scenario};
use loadgen_work::{Action, ClientNumber, ClientPool, Input, Out, Totals};
use wire_message::{Instant, Qos};

/// Pairs of a publisher and a subscriber.
const PAIRS: u32 = 50;

struct Arguments {
    messages: u64,
    qos: Qos,
    size: u32,
    open: bool,
}

fn main() {
    let arguments = arguments();
    let plan = Arc::new(plan(&arguments));
    let audience = Arc::new(Audience::new(&plan, RunId(7)).expect("valid plan"));
    let pool = ClientPool::new(
        Arc::clone(&plan),
        Arc::clone(&audience),
        Worker::ONLY,
        RunId(7),
    );
    let mut bench = Bench {
        pool,
        now: Instant::from_secs(1),
        qos: arguments.qos,
        pending: Vec::new(),
    };
    bench.connect();
    let begun = std::time::Instant::now();
    let sent = bench.run(arguments.messages);
    let elapsed = begun.elapsed();
    let mut totals = Totals::default();
    let uncertain = bench.pool.uncertain();
    totals.merge(&bench.pool.totals(&uncertain, bench.now));
    let checks = totals.evaluate(&plan, &audience, &uncertain);
    assert!(checks.violations.is_empty(), "{:?}", checks.violations);
    let each = elapsed.as_nanos() / u128::from(sent.max(1));
    println!(
        "{sent} messages of {} bytes, {:?}: {each} ns each",
        arguments.size, arguments.qos
    );
}

fn arguments() -> Arguments {
    let mut arguments = Arguments {
        messages: 1_000_000,
        qos: Qos::AtMostOnce,
        size: 256,
        open: false,
    };
    let mut given = std::env::args().skip(1);
    while let Some(name) = given.next() {
        if name == "--open" {
            arguments.open = true;
            continue;
        }
        let value = given.next().and_then(|value| value.parse::<u64>().ok());
        let value = value.expect("each option has a number");
        match name.as_str() {
            "--messages" => arguments.messages = value,
            "--size" => arguments.size = u32::try_from(value).expect("a small size"),
            "--qos" => {
                let qos = u8::try_from(value).ok().and_then(Qos::from_bits);
                arguments.qos = qos.expect("QoS is 0, 1 or 2");
            }
            _ => assert!(
                name.is_empty(),
                "options are --messages, --qos, --size and --open"
            ),
        }
    }
    arguments
}

fn plan(arguments: &Arguments) -> Plan {
    let load = if arguments.open {
        Load::Rate {
            per_s: 1e6,
            schedule: Schedule::Constant,
        }
    } else {
        Load::Window(20)
    };
    let options = Options {
        qos: arguments.qos,
        size: Size::Fixed(arguments.size),
        load,
        connect_rate: None,
        keep_alive_s: 0,
        ..Options::default()
    };
    scenario::p2p(&options, PAIRS).expect("valid plan")
}

/// A pool whose publishers are wired to its subscribers.
struct Bench {
    pool: ClientPool,
    now: Instant,
    qos: Qos,
    /// Bytes in transit, by receiver.
    pending: Vec<(ClientNumber, Vec<u8>)>,
}

impl Bench {
    fn connect(&mut self) {
        let mut out = Out::default();
        for stage in 0..2 {
            self.pool
                .handle_input(Input::Begin(stage), self.now, &mut out);
        }
        for number in 0..2 * PAIRS {
            let client = ClientNumber(number);
            let connack = [0x20, 3, 0, 0, 0];
            self.pool
                .handle_input(Input::Connected(client), self.now, &mut out);
            self.pool
                .handle_input(Input::Bytes(client, &connack), self.now, &mut out);
            if number < PAIRS {
                let suback = [0x90, 4, 0, 1, 0, self.qos.bits()];
                self.pool
                    .handle_input(Input::Bytes(client, &suback), self.now, &mut out);
            }
        }
        assert!(self.pool.progress().is_sent(), "all are connected");
        self.pool.handle_input(Input::Begin(2), self.now, &mut out);
    }

    /// Runs until `messages` were delivered, and returns how many were.
    fn run(&mut self, messages: u64) -> u64 {
        let mut out = Out::default();
        let mut buffers = Vec::<Vec<u8>>::new();
        while self.pool.progress().delivered < messages {
            self.now = self.now + Duration::from_micros(100);
            out.clear();
            self.pool.handle_timeout(self.now, &mut out);
            self.collect(&out, &mut buffers);
            while !self.pending.is_empty() {
                for (client, bytes) in core::mem::take(&mut self.pending) {
                    out.clear();
                    self.pool
                        .handle_input(Input::Bytes(client, &bytes), self.now, &mut out);
                    buffers.push(bytes);
                    self.collect(&out, &mut buffers);
                }
            }
        }
        self.pool.progress().delivered
    }

    /// Forwards the output of each client to its partner.
    fn collect(&mut self, out: &Out, buffers: &mut Vec<Vec<u8>>) {
        let mut rest = out.bytes.as_slice();
        for action in &out.actions {
            let Action::Send { client, bytes } = *action else {
                continue;
            };
            let (now, tail) = rest.split_at(bytes);
            rest = tail;
            let other = if client.0 < PAIRS {
                client.0 + PAIRS
            } else {
                client.0 - PAIRS
            };
            let mut buffer = buffers.pop().unwrap_or_default();
            buffer.clear();
            buffer.extend_from_slice(now);
            self.pending.push((ClientNumber(other), buffer));
        }
        for action in &out.actions {
            let Action::Send { client, .. } = *action else {
                continue;
            };
            let writable = Input::Writable { client, left: 0 };
            self.pool
                .handle_input(writable, self.now, &mut Out::default());
        }
    }
}
