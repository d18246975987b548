//! Group commit throughput and latency, compared with a raw database baseline.
//!
//! One shard keeps a window of messages in flight through its `Port`, so one group fills while another is synced.
//! The baseline writes and syncs groups of the store's average size in a database with one family. The two alternate
//! on the same disk.
//!
//! `cargo bench -p store-rocks --bench group_commit -- [FOLDER [SECONDS]]`
//!
//! `log FOLDER SECONDS` compares direct writes with encoding, writing and applying the same messages through
//! replication logs, as a leader does. The rate includes applying; the latency ends when the log entry is durable.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a measurement"
)]

#[path = "group_commit/log.rs"]
mod log;

use std::collections::VecDeque;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use rocksdb::{DB, WriteBatch, WriteOptions};
use store_model::{
    Batch, Enqueue, Event, Family, Number, Operation, Queued, Refcount, Sequence, Sink, WallClock,
    Writer,
};
use store_rocks::{Database, Options, Settings, Store, Wake};
use wire_message::{
    Expiry, Instant as CoreInstant, Message, MessageRef, Provenance, PublisherId, Qos, Seed,
    TopicRef,
};

use self::log::Workload;

type Failure = Box<dyn Error + Send + Sync>;

/// Maximum numbers of messages in flight.
const WINDOWS: [u64; 5] = [1, 16, 128, 512, 2048];

/// Bytes of payload.
const PAYLOADS: [usize; 2] = [100, 1000];

/// Batches per window; a shard submits one per turn.
const BATCHES: u64 = 8;

/// Rounds per variant, whose results are summed.
const ROUNDS: u32 = 3;

/// The results of one variant.
struct Measured {
    messages: u64,
    syncs: u64,
    took: Duration,
    latency_us: Histogram<u64>,
}

impl Measured {
    fn new() -> Result<Self, Failure> {
        Ok(Self {
            messages: 0,
            syncs: 0,
            took: Duration::ZERO,
            latency_us: Histogram::new(3)?,
        })
    }

    fn per_second(&self) -> u64 {
        let micros = self.took.as_micros().max(1);
        let rate = u128::from(self.messages) * 1_000_000 / micros;
        u64::try_from(rate).unwrap_or(u64::MAX)
    }

    fn add(&mut self, other: &Self) -> Result<(), Failure> {
        self.messages += other.messages;
        self.syncs += other.syncs;
        self.took += other.took;
        Ok(self.latency_us.add(&other.latency_us)?)
    }

    /// Messages in a sync, on average.
    fn group(&self) -> u64 {
        let syncs = self.syncs.max(1);
        ((self.messages + syncs / 2) / syncs).max(1)
    }

    /// Throughput and latency as table cells.
    fn row(&self) -> String {
        let at = |quantile| self.latency_us.value_at_quantile(quantile);
        let rate = self.per_second();
        format!("{rate} | {} / {}", at(0.5), at(0.99))
    }
}

fn main() -> Result<(), Failure> {
    let arguments = std::env::args().skip(1).filter(|one| one != "--bench");
    let arguments = arguments.collect::<Vec<_>>();
    if let [way, folder, seconds] = &arguments[..]
        && way == "log"
    {
        return log::compare(
            Path::new(folder),
            Duration::try_from_secs_f64(seconds.parse()?)?,
        );
    }
    let mut arguments = arguments.into_iter();
    let parent = arguments
        .next()
        .map_or_else(std::env::temp_dir, PathBuf::from);
    let seconds: f64 = arguments.next().map_or(Ok(2.0), |text| text.parse())?;
    let turn = Duration::try_from_secs_f64(seconds)?;
    let folder = tempfile::tempdir_in(parent)?;
    println!(
        "| payload | window | group | store/s | durable p50 / p99 us | bound/s | sync p50 / p99 us \
         | store/bound | p99/p99 |"
    );
    for payload in PAYLOADS {
        for window in WINDOWS {
            let (mut raw, mut store) = (Measured::new()?, Measured::new()?);
            for round in 0..ROUNDS {
                let path = |kind| {
                    folder
                        .path()
                        .join(format!("{kind}-{payload}-{window}-{round}"))
                };
                let of = through_store(&path("store"), Workload::direct(1), payload, window, turn)?;
                let value = value_bytes(payload);
                raw.add(&baseline(&path("raw"), value, of.group(), turn)?)?;
                store.add(&of)?;
            }
            let percent = store.per_second() * 100 / raw.per_second().max(1);
            let p99 = |of: &Measured| of.latency_us.value_at_quantile(0.99).max(1);
            let tenths = p99(&store) * 10 / p99(&raw);
            println!(
                "| {payload} | {window} | {} | {} | {} | {percent} % | {}.{} |",
                store.group(),
                store.row(),
                raw.row(),
                tenths / 10,
                tenths % 10
            );
        }
    }
    Ok(())
}

/// The baseline: writes and syncs groups directly in the database.
fn baseline(path: &Path, value: usize, group: u64, turn: Duration) -> Result<Measured, Failure> {
    let rocks = DB::open_default(path)?;
    let value = vec![7; value];
    let mut options = WriteOptions::default();
    options.set_sync(true);
    let mut measured = Measured::new()?;
    let begun = Instant::now();
    while begun.elapsed() < turn {
        let mut batch = WriteBatch::default();
        for number in measured.messages..measured.messages + group {
            let mut key = [0; 17];
            key[9..].copy_from_slice(&number.to_be_bytes());
            batch.put(key, &value);
        }
        let written = Instant::now();
        rocks.write_opt(batch, &options)?;
        measured.latency_us.record(micros(written.elapsed()))?;
        measured.messages += group;
        measured.syncs += 1;
    }
    measured.took = begun.elapsed();
    Ok(measured)
}

/// The size of an entry's record for this payload size.
fn value_bytes(payload: usize) -> usize {
    #[derive(Default)]
    struct Measure(usize);
    impl Sink for Measure {
        fn add(&mut self, _: Family, _: &[u8], _: Refcount) {}
        fn delete(&mut self, _: Family, _: &[u8]) {}
        fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
            unreachable!("no partition is cleared");
        }

        fn put(&mut self, _: Family, _: &[u8], value: &[u8]) {
            self.0 = value.len();
        }
    }
    let mut writer = Writer::new(WallClock::default(), Number(1), 0);
    let mut measure = Measure::default();
    writer.apply(&enqueue(1, Number(1), &message(payload)), &mut measure);
    measure.0
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(&self) {
        self.0.unpark();
    }
}

/// Writes through the store, with up to `window` messages in flight.
fn through_store(
    path: &Path,
    mut workload: Workload,
    payload: usize,
    window: u64,
    turn: Duration,
) -> Result<Measured, Failure> {
    let (database, opened) = Database::open(path, Options::default(), Seed(1))?;
    let wake: Arc<dyn Wake> = Arc::new(Unpark(thread::current()));
    let (settings, clock) = (Settings::default(), WallClock::default());
    let started = Store::start(database, opened, settings, clock, vec![wake])?;
    let (store, mut ports) = started;
    let port = ports.first_mut().ok_or("one port was asked for")?;
    let message = message(payload);
    let size = (window / BATCHES).max(1);
    let (mut next, mut sequence) = (opened.first.0, 0);
    let mut open: VecDeque<(u64, Instant)> = VecDeque::new();
    let mut measured = Measured::new()?;
    let syncs_before = store.stats().syncs;
    let begun = Instant::now();
    loop {
        while let Some(event) = port.poll() {
            match event {
                Event::Durable {
                    through: Sequence(through),
                } => {
                    while let Some((_, sent)) = open.pop_front_if(|(one, _)| *one <= through) {
                        measured.latency_us.record(micros(sent.elapsed()))?;
                        measured.messages += size;
                        workload.commit();
                    }
                }
                Event::State(state) => return Err(format!("the store is {state:?}").into()),
                Event::Answer(..) | Event::Space(_) => {}
            }
        }
        let is_over = begun.elapsed() >= turn;
        if is_over && open.is_empty() {
            break;
        }
        if is_over || open.len() as u64 * size >= window {
            thread::park_timeout(Duration::from_secs(1));
            continue;
        }
        sequence += 1;
        let batch = Batch {
            sequence: Sequence(sequence),
            operations: workload.batch(next..next + size, &message),
            urgent: true,
        };
        next += size;
        open.push_back((sequence, Instant::now()));
        port.submit(batch)
            .map_err(|_| "the ring is longer than that")?;
    }
    measured.took = begun.elapsed();
    measured.syncs = store.stats().syncs - syncs_before;
    Ok(measured)
}

fn micros(took: Duration) -> u64 {
    u64::try_from(took.as_micros()).unwrap_or(u64::MAX)
}

fn message(payload: usize) -> Arc<Message> {
    let message = MessageRef {
        topic: TopicRef::new("sites/7/meters/1234/value").expect("valid"),
        payload: &vec![7; payload],
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: CoreInstant::ZERO,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}

fn enqueue(number: u64, session: Number, message: &Arc<Message>) -> Operation {
    let queued = Queued {
        session,
        priority: 0,
        qos: Qos::AtLeastOnce,
        retain: false,
        packet_id: None,
        group: None,
        subscription_ids: Vec::new(),
    };
    Operation::Enqueue(Box::new(Enqueue {
        number: Number(number),
        message: Arc::clone(message),
        entries: [queued].into(),
        receipt: None,
    }))
}
