//! Parallel read-ahead at startup. Several threads read ranges of the store, and the results are returned in key order.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, Scope};

use store_model::{Answer, Read};

use super::restore::Source;
use crate::limits::CHUNKS_AHEAD_MAX;
use crate::start_error::StartError;

/// Yields all chunks of each request, in request order.
pub(super) struct ReadAhead {
    /// One channel per reader thread. `current` indexes the one that serves the current request.
    threads: Vec<Receiver<ReaderOutput>>,
    /// The number of unfinished requests.
    remaining: usize,
    current: usize,
}

/// A message from a reader thread.
enum ReaderOutput {
    Answer(Answer),
    /// The current request is complete.
    End,
}

impl ReadAhead {
    /// Spawns `count` threads and assigns the requests round-robin.
    pub(super) fn start<'scope>(
        scope: &'scope Scope<'scope, '_>,
        source: Source<'scope>,
        requests: &[Read],
        count: usize,
    ) -> Result<Self, StartError> {
        let mut threads = Vec::new();
        for first in 0..count {
            let (output, receiver) = mpsc::sync_channel(CHUNKS_AHEAD_MAX);
            let assigned = requests.iter().skip(first).step_by(count);
            let assigned: Vec<Read> = assigned.cloned().collect();
            thread::Builder::new()
                .name(format!("read-{first}"))
                .spawn_scoped(scope, move || read_all(source, assigned, &output))
                .map_err(|error| StartError::Thread(error.to_string()))?;
            threads.push(receiver);
        }
        Ok(Self {
            threads,
            remaining: requests.len(),
            current: 0,
        })
    }

    /// Returns the next chunk, or `None` after the last request.
    pub(super) fn next(&mut self) -> Result<Option<Answer>, StartError> {
        while self.remaining > 0 {
            let output = self.threads[self.current].recv();
            match output.map_err(|_| StartError::Thread("a store reader ended early".into()))? {
                ReaderOutput::Answer(answer) => return Ok(Some(answer)),
                ReaderOutput::End => {
                    self.remaining -= 1;
                    self.current = (self.current + 1) % self.threads.len();
                }
            }
        }
        Ok(None)
    }
}

/// Runs each request to completion. Stops early if the receiver is dropped.
fn read_all(source: Source<'_>, requests: Vec<Read>, output: &SyncSender<ReaderOutput>) {
    for request in requests {
        let mut next = Some(request);
        while let Some(read) = next {
            let answer = source.read(&read);
            next = continuation(read, &answer);
            if output.send(ReaderOutput::Answer(answer)).is_err() {
                return;
            }
        }
        if output.send(ReaderOutput::End).is_err() {
            return;
        }
    }
}

/// The request for the chunk after `answer`, if there is one.
fn continuation(read: Read, answer: &Answer) -> Option<Read> {
    match (read, answer) {
        (Read::Sessions { until, .. }, Answer::Sessions(chunk)) => {
            let after = Some(chunk.after?);
            Some(Read::Sessions { after, until })
        }
        (Read::Retained { .. }, Answer::Retained(chunk)) => {
            let after = Some(chunk.after.clone()?);
            Some(Read::Retained { after })
        }
        (Read::Delayed { .. }, Answer::Delayed(chunk)) => {
            let after = Some(chunk.after?);
            Some(Read::Delayed { after })
        }
        _ => None,
    }
}
