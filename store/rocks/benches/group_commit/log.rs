//! Direct writes compared with writes through replication logs.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use store_model::{LogEncoder, LogEntry, Number, Operation, WallClock, WriteLog};
use wire_message::Message;

use super::{Failure, Measured, PAYLOADS, ROUNDS, enqueue, through_store};

/// Pairs of messages in flight and partitions.
const CASES: [(u64, u16); 4] = [(1, 1), (128, 32), (2048, 1), (2048, 32)];

/// Builds the batches of a shard, whose sessions receive messages in turn.
pub(crate) struct Workload {
    sessions: Vec<Number>,
    /// `None` for direct writes.
    encoder: Option<LogEncoder>,
    /// The last index of each partition.
    last: Vec<u64>,
    /// For each batch in flight, the operations that apply its entries.
    uncommitted: VecDeque<Vec<Operation>>,
    committed: Vec<Operation>,
}

impl Workload {
    pub(crate) fn direct(sessions: u16) -> Self {
        Self {
            sessions: (1..=u64::from(sessions)).map(Number).collect(),
            encoder: None,
            last: Vec::new(),
            uncommitted: VecDeque::new(),
            committed: Vec::new(),
        }
    }

    /// One session in each partition.
    fn logged(partitions: u16) -> Self {
        Self {
            sessions: (0..partitions)
                .map(|partition| Number(1).in_partition(partition))
                .collect(),
            encoder: Some(LogEncoder::new(WallClock::default())),
            last: vec![0; partitions.into()],
            ..Self::direct(0)
        }
    }

    /// The oldest batch is durable, so the next one applies its entries.
    pub(crate) fn commit(&mut self) {
        self.committed
            .extend(self.uncommitted.pop_front().unwrap_or_default());
    }

    pub(crate) fn batch(&mut self, numbers: Range<u64>, message: &Arc<Message>) -> Vec<Operation> {
        let next = Number(numbers.end);
        let messages: Vec<_> = numbers
            .zip(self.sessions.iter().cycle())
            .map(|(number, session)| enqueue(number, *session, message))
            .collect();
        let served = messages.len() % self.sessions.len();
        self.sessions.rotate_left(served);
        let Some(encoder) = &mut self.encoder else {
            return messages;
        };
        let (mut operations, mut applies) = (std::mem::take(&mut self.committed), Vec::new());
        for (partition, data) in encoder.encode(messages, next, &mut operations) {
            let last = &mut self.last[usize::from(partition)];
            operations.push(Operation::WriteLog(Box::new(WriteLog {
                partition,
                after: *last,
                previous_last: *last,
                entries: vec![LogEntry {
                    bodies: Vec::new(),
                    epoch: 1,
                    data: data.clone(),
                }],
            })));
            *last += 1;
            applies.push(Operation::ApplyLog {
                partition,
                index: *last,
                data,
            });
        }
        self.uncommitted.push_back(applies);
        operations
    }
}

/// Alternates both kinds of writes on the same disk, and prints a table.
pub(crate) fn compare(parent: &Path, turn: Duration) -> Result<(), Failure> {
    println!(
        "| payload | window | partitions | direct/s | p50 / p99 us | log/s | p50 / p99 us | log/direct |"
    );
    for payload in PAYLOADS {
        for (window, partitions) in CASES {
            let run = |workload| {
                let folder = tempfile::tempdir_in(parent)?;
                through_store(folder.path(), workload, payload, window, turn)
            };
            let (mut direct, mut logged) = (Measured::new()?, Measured::new()?);
            for _ in 0..ROUNDS {
                direct.add(&run(Workload::direct(partitions))?)?;
                logged.add(&run(Workload::logged(partitions))?)?;
            }
            let percent = logged.per_second() * 100 / direct.per_second().max(1);
            let (direct, logged) = (direct.row(), logged.row());
            println!("| {payload} | {window} | {partitions} | {direct} | {logged} | {percent} % |");
        }
    }
    Ok(())
}
