//! Reading ahead at a start: several threads, each with a part of the store at a time, and what they
//! found in the order of the keys, as if one had read it all.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, Scope};

use store_model::{Answer, Read};

use super::restore::Source;
use crate::limits::CHUNKS_AHEAD_MAX;
use crate::start_error::StartError;

/// The answers to some questions, one question after the other, each to its end.
pub(super) struct Ahead {
    /// The thread that answers the question at hand comes first.
    threads: Vec<Receiver<Found>>,
    /// Questions whose end has not come.
    open: usize,
    at: usize,
}

/// What a thread finds.
enum Found {
    Answer(Answer),
    /// All of a question.
    End,
}

impl Ahead {
    /// Starts `count` threads, which take turns with the questions.
    pub(super) fn start<'scope>(
        scope: &'scope Scope<'scope, '_>,
        source: Source<'scope>,
        questions: &[Read],
        count: usize,
    ) -> Result<Self, StartError> {
        let mut threads = Vec::new();
        for first in 0..count {
            let (found, finds) = mpsc::sync_channel(CHUNKS_AHEAD_MAX);
            let own = questions.iter().skip(first).step_by(count);
            let own: Vec<Read> = own.cloned().collect();
            thread::Builder::new()
                .name(format!("read-{first}"))
                .spawn_scoped(scope, move || read_all(source, own, &found))
                .map_err(|error| StartError::Thread(error.to_string()))?;
            threads.push(finds);
        }
        Ok(Self {
            threads,
            open: questions.len(),
            at: 0,
        })
    }

    /// The next part of an answer; `None` after all questions.
    pub(super) fn next(&mut self) -> Result<Option<Answer>, StartError> {
        while self.open > 0 {
            let found = self.threads[self.at].recv();
            match found.map_err(|_| StartError::Thread("a store reader ended early".into()))? {
                Found::Answer(answer) => return Ok(Some(answer)),
                Found::End => {
                    self.open -= 1;
                    self.at = (self.at + 1) % self.threads.len();
                }
            }
        }
        Ok(None)
    }
}

/// Answers questions until nobody wants to know.
fn read_all(source: Source<'_>, questions: Vec<Read>, found: &SyncSender<Found>) {
    for question in questions {
        let mut next = Some(question);
        while let Some(read) = next {
            let answer = source.read(&read);
            next = rest(read, &answer);
            if found.send(Found::Answer(answer)).is_err() {
                return;
            }
        }
        if found.send(Found::End).is_err() {
            return;
        }
    }
}

/// The question for what an answer left out.
fn rest(read: Read, answer: &Answer) -> Option<Read> {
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
