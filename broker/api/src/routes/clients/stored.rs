//! Reading the parts of a session that are only on disk.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use broker_control::BrokerHandle;
use shard_engine::{AdminQuery, AdminReply, ClientView, MessageView, MessagesOf, MessagesPage};
use store_model::{Answer, ClientSession, EntryKey, FlightStage, Number, Read, WallClock};
use wire_message::{Message, ShardId};

use super::no_client;
use crate::request::Problem;

/// Chunks of a queue that are read for one page. Full: the page is short, and the next one continues.
const CHUNKS_MAX: usize = 16;

/// Reads a persisted session through its shard, without loading it.
pub(super) struct SessionReader<'a> {
    pub(super) broker: &'a BrokerHandle,
    pub(super) shard: ShardId,
    pub(super) session: Number,
}

impl SessionReader<'_> {
    /// Appends in-flight or queued messages until `rows` has `limit`. Returns the entry to continue after, if more may follow.
    pub(super) async fn fill(
        &self,
        rows: &mut Vec<MessageView>,
        limit: usize,
        mut after: Option<EntryKey>,
        are_sent: bool,
    ) -> Result<Option<EntryKey>, Problem> {
        let session = self.session;
        let inflight = self.inflight().await?;
        for _ in 0..CHUNKS_MAX {
            let (Answer::Queue(chunk), clock) = self.read(Read::Queue { session, after }).await?
            else {
                return Err(unreadable());
            };
            for entry in &chunk.entries {
                let position = (Reverse(entry.queued.priority), entry.number);
                let is_sent = entry.queued.packet_id.is_some() || inflight.contains(&position);
                if is_sent == are_sent {
                    if rows.len() >= limit {
                        return Ok(after);
                    }
                    rows.push(MessageView {
                        stored_as: Some((entry.queued.priority, entry.number)),
                        ..MessageView::new(&entry.message, entry.queued.qos, clock)
                    });
                } else if are_sent && inflight.last().is_none_or(|last| *last < position) {
                    // In-flight entries without a record of their own are at the front of the queue.
                    return Ok(None);
                }
                after = Some(entry.place().key());
            }
            after = chunk.after;
            if after.is_none() || rows.len() >= limit {
                break;
            }
        }
        Ok(after)
    }

    /// Visits every stored message, in flight or not.
    pub(super) async fn for_each(&self, mut visit: impl FnMut(&Message)) -> Result<(), Problem> {
        let (session, mut after) = (self.session, None);
        loop {
            let (Answer::Queue(chunk), _) = self.read(Read::Queue { session, after }).await? else {
                return Err(unreadable());
            };
            for entry in &chunk.entries {
                visit(&entry.message);
            }
            after = chunk.after;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// The queue positions of the entries that have an in-flight record.
    async fn inflight(&self) -> Result<BTreeSet<(Reverse<u8>, Number)>, Problem> {
        let session = self.session;
        let (Answer::Flights(flights), _) = self.read(Read::Flights { session }).await? else {
            return Err(unreadable());
        };
        let positions = flights.iter().filter_map(|it| match it.flight.stage {
            FlightStage::Released => None,
            FlightStage::Sent { priority, number } => Some((Reverse(priority), number)),
        });
        Ok(positions.collect())
    }

    async fn read(&self, read: Read) -> Result<(Answer, WallClock), Problem> {
        let query = AdminQuery::ReadStore(read);
        match self.broker.query_shard(self.shard, query).await {
            Some(AdminReply::Stored(answer, clock)) => Ok((*answer, clock)),
            Some(_) | None => Err(unreadable()),
        }
    }
}

/// Finds the shard of a session, and reads a page of its messages in memory.
pub(super) async fn locate(
    broker: &BrokerHandle,
    wanted: MessagesOf,
) -> Result<(ShardId, MessagesPage), Problem> {
    for shard in broker.shards() {
        let query = AdminQuery::Messages(wanted.clone());
        match broker.query_shard(shard, query).await {
            Some(AdminReply::Messages(Some(page))) => return Ok((shard, page)),
            Some(_) => {}
            None => return Err(Problem::shard_timeout()),
        }
    }
    Err(no_client())
}

/// A reader for a client's session, if that is stored.
pub(super) async fn reader<'a>(
    broker: &'a BrokerHandle,
    client: &str,
) -> Result<Option<SessionReader<'a>>, Problem> {
    let wanted = MessagesOf {
        client: client.into(),
        are_sent: false,
        skip: 0,
        rows_max: 0,
    };
    let (shard, page) = locate(broker, wanted).await?;
    Ok(page.stored.map(|session| SessionReader {
        broker,
        shard,
        session,
    }))
}

/// The record of a stored offline session, which has its user name and mount point; `None` for other sessions.
pub(super) async fn offline_record(
    broker: &BrokerHandle,
    view: &ClientView,
) -> Result<Option<ClientSession>, Problem> {
    if view.connection.is_ok() {
        return Ok(None);
    }
    let Some(reader) = reader(broker, view.client.as_str()).await? else {
        return Ok(None);
    };
    let record = Read::Sessions {
        after: reader.session.0.checked_sub(1).map(Number),
        until: reader.session.0.checked_add(1).map(Number),
    };
    let (Answer::Sessions(chunk), _) = reader.read(record).await? else {
        return Err(unreadable());
    };
    Ok(chunk
        .sessions
        .last()
        .and_then(|it| it.kind.as_client().cloned()))
}

fn unreadable() -> Problem {
    Problem::unavailable("the queue on disk could not be read: the store is busy or has failed")
}
