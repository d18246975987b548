//! Recovery of stored state into the engines before their first turn.

use std::convert::Infallible;

use shard_topics::TopicKey;
use store_model::{Answer, Number, Read, Reader, WallClock};
use wire_message::Instant;

use super::{Machine, SEED};

impl Machine {
    pub(super) fn restore(&mut self, clock: WallClock, now: Instant) {
        let image = self.store.image().clone();
        let mut reader = Reader::new(&image, clock);
        let mut next = Some(Read::Sessions {
            after: None,
            until: Some(Number::FIRST_REPLICATED),
        });
        while let Some(read) = next.take() {
            let answer: Result<_, Infallible> = reader.answer(&read);
            let Ok(answer) = answer;
            next = self.restore_part(answer, now);
        }
    }

    /// Restores one chunk and returns the next read.
    fn restore_part(&mut self, answer: Answer, now: Instant) -> Option<Read> {
        let shards = self.engines.len();
        match answer {
            Answer::Sessions(chunk) => {
                let until = Some(Number::FIRST_REPLICATED);
                for session in &chunk.sessions {
                    let client = session.client.as_str();
                    let home = self.engines[0].home_of_client(client);
                    let others = self.engines[home.index()].restore_session(session, now);
                    for (to, restored) in others {
                        self.engines[to.index()].restore_for(home, &restored);
                    }
                }
                let after = chunk.after;
                Some(if after.is_some() {
                    Read::Sessions { after, until }
                } else {
                    Read::Retained { after: None }
                })
            }
            Answer::Retained(chunk) => {
                for retained in chunk.messages {
                    let owner = TopicKey::new(retained.message.topic(), SEED).owner(shards);
                    self.engines[owner.index()].restore_retained(retained, now);
                }
                Some(match chunk.after {
                    Some(after) => Read::Retained { after: Some(after) },
                    None => Read::Delayed { after: None },
                })
            }
            Answer::Delayed(chunk) => {
                for delayed in chunk.messages {
                    self.engines[0].restore_delayed(delayed, now);
                }
                chunk
                    .after
                    .map(|after| Read::Delayed { after: Some(after) })
            }
            Answer::Flights(_)
            | Answer::Log(_)
            | Answer::LogState(_)
            | Answer::Measured { .. }
            | Answer::Oldest(_)
            | Answer::Queue(_)
            | Answer::Receipts(_)
            | Answer::Sequences(_)
            | Answer::Stream(_)
            | Answer::Snapshot(_)
            | Answer::Unreadable => None,
        }
    }
}
