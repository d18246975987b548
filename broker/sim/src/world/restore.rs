//! Recovery of stored state into the engines before their first turn.

use std::convert::Infallible;

use shard_topics::TopicKey;
use store_memory::Image;
use store_model::{Answer, DelayedKey, Number, Read, Reader, StoredSession};
use wire_message::{ClientId, Seed};

use super::World;
use crate::defect::Defect;
use crate::violation::{Checked, Violation};

impl World {
    /// Gives the engines what is on the disk.
    pub(super) fn restore(&mut self, image: &Image, seed: Seed) -> Checked {
        let mut reader = Reader::new(image, self.context.process.clock());
        let mut read = |read: &Read| {
            let Ok(answer): Result<_, Infallible> = reader.answer(read);
            answer
        };
        let mut after: Option<Number> = None;
        loop {
            let Answer::Sessions(chunk) = read(&Read::Sessions { after, until: None }) else {
                return Err(unanswered());
            };
            for session in &chunk.sessions {
                self.restore_session(session, seed);
            }
            after = chunk.after;
            if after.is_none() {
                break;
            }
        }
        let mut after: Option<Box<str>> = None;
        loop {
            let Answer::Retained(chunk) = read(&Read::Retained { after }) else {
                return Err(unanswered());
            };
            for retained in chunk.messages {
                let topic = TopicKey::new(retained.message.topic(), seed);
                let owner = topic.owner(self.drivers.len());
                self.drivers[owner.index()].restore_retained(retained, &self.context);
            }
            after = chunk.after;
            if after.is_none() {
                break;
            }
        }
        let mut after: Option<DelayedKey> = None;
        loop {
            let Answer::Delayed(chunk) = read(&Read::Delayed { after }) else {
                return Err(unanswered());
            };
            for delayed in chunk.messages {
                let index = delayed.key.number.0 % self.drivers.len() as u64;
                let index = usize::try_from(index).expect("below the number of shards");
                self.drivers[index].restore_delayed(delayed, &self.context);
            }
            after = chunk.after;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    fn restore_session(&mut self, session: &StoredSession, seed: Seed) {
        let context = &mut self.context;
        context.log(format_args!("restored: {session:?}"));
        if context.injects(Defect::SessionLost, 200) {
            context.stats.defects_injected += 1;
            return;
        }
        context.stats.restored += 1;
        let home = ClientId::home(session.client.as_str(), self.drivers.len(), seed);
        let others = self.drivers[home.index()].restore_session(session, &self.context);
        for (shard, restored) in others {
            self.drivers[shard.index()].restore_for(home, &restored);
        }
    }
}

fn unanswered() -> Violation {
    Violation::new("contract", "a store reply does not match its read".into())
}
