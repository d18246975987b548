//! Recovery of stored state into the engines before their first turn.

use shard_engine::Engine;
use shard_topics::TopicKey;
use store_memory::Image;
use store_model::{Answer, Number, Read, Reader, StoredSession, WallClock};
use wire_message::{Instant, Seed};

/// Restores the retained and delayed messages of `image`, and the sessions that `keep` accepts.
pub fn restore(
    engines: &mut [&mut Engine],
    image: &Image,
    clock: WallClock,
    seed: Seed,
    now: Instant,
    mut keep: impl FnMut(&StoredSession) -> bool,
) {
    let (mut reader, shards) = (Reader::new(image, clock), engines.len());
    // Replicated sessions are loaded by the leader of their partition.
    let until = Some(Number::FIRST_REPLICATED);
    let mut stack = vec![
        Read::Delayed { after: None },
        Read::Retained { after: None },
        Read::Sessions { after: None, until },
    ];
    while let Some(read) = stack.pop() {
        let Ok(answer) = reader.answer(&read);
        stack.extend(match (read, answer) {
            (Read::Sessions { .. }, Answer::Sessions(chunk)) => {
                for session in chunk.sessions.iter().filter(|session| keep(session)) {
                    let home = engines[0].home_of_client(session.client.as_str());
                    for (to, restored) in engines[home.index()].restore_session(session, now) {
                        engines[to.index()].restore_for(home, &restored);
                    }
                }
                let after = chunk.after;
                after.is_some().then_some(Read::Sessions { after, until })
            }
            (Read::Retained { .. }, Answer::Retained(chunk)) => {
                for retained in chunk.messages {
                    let owner = TopicKey::new(retained.message.topic(), seed).owner(shards);
                    engines[owner.index()].restore_retained(retained, now);
                }
                chunk.after.map(|it| Read::Retained { after: Some(it) })
            }
            (Read::Delayed { .. }, Answer::Delayed(chunk)) => {
                for delayed in chunk.messages {
                    let shard = usize::try_from(delayed.key.number.0 % shards as u64);
                    engines[shard.expect("there are few shards")].restore_delayed(delayed, now);
                }
                chunk.after.map(|it| Read::Delayed { after: Some(it) })
            }
            (read, answer) => unreachable!("{answer:?} does not answer {read:?}"),
        });
    }
}
