//! Finds the messages that a stream of another partition map shares with the current one, because the two maps were once the same.

use std::sync::Arc;

use broker_consensus::MapId;
use shard_engine::{AdminQuery, AdminReply, StreamPage, StreamQuery, StreamReply};
use store_model::{ImportRecord, StreamRecord, StreamStart, stream_name};
use tokio::sync::oneshot;
use tokio::time::sleep;
use wire_message::ShardId;

use super::transfer::{RETRY_DELAY, Transfer};

/// Reads the current streams in step with the imported ones.
pub(super) struct SharedHistory {
    transfer: Transfer,
    map: MapId,
    /// The last page of the stream that is being imported.
    page: Option<StreamPage>,
}

impl SharedHistory {
    pub(super) const fn new(transfer: Transfer, map: MapId) -> Self {
        Self {
            transfer,
            map,
            page: None,
        }
    }

    /// Whether the current stream has the same message at the same offset. Blocks, so call it on a blocking task.
    pub(super) fn contains(&mut self, record: &ImportRecord) -> bool {
        let ImportRecord::Stream(client, id, record) = record else {
            self.page = None;
            return false;
        };
        self.page
            .take_if(|it| it.id == *id && (it.next..it.end).contains(&record.offset));
        let page = self.page.get_or_insert_with(|| {
            let name = stream_name(client.as_str()).unwrap_or_default();
            let read = read(self.transfer.clone(), self.map, name.into(), record.offset);
            let (reply, page) = oneshot::channel();
            tokio::spawn(async move { _ = reply.send(read.await) });
            page.blocking_recv().ok().flatten().unwrap_or_default()
        });
        has_record(page, *id, record)
    }
}

fn has_record(page: &StreamPage, stream: u64, record: &StreamRecord) -> bool {
    let found = page.records.iter().find(|it| it.offset == record.offset);
    page.id == stream
        && found.is_some_and(|it| {
            it.time == record.time && it.message.payload() == record.message.payload()
        })
}

/// Reads a page of the current stream from `offset`, retrying while it is unavailable.
///
/// `None` if the stream is not declared, or the partition map is new and still waits for imports.
async fn read(transfer: Transfer, map: MapId, name: Arc<str>, offset: u64) -> Option<StreamPage> {
    while transfer.map(map).ok()?.importing().next().is_none() {
        let read = StreamQuery::Read {
            start: StreamStart::Offset(offset),
            filter: None,
            count: 256,
        };
        let query = AdminQuery::Stream(Arc::clone(&name), read);
        if let Some(AdminReply::Stream(reply)) =
            transfer.dispatcher.query_shard(ShardId(0), query).await
        {
            match *reply {
                StreamReply::Page(page) => return Some(page),
                StreamReply::Stats(_) | StreamReply::Stored(_) | StreamReply::Unknown => {
                    return None;
                }
                StreamReply::Unavailable => {}
            }
        }
        sleep(RETRY_DELAY).await;
    }
    None
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;
    use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, TopicRef};

    use super::*;

    fn record(offset: u64, time: u64, payload: &[u8]) -> StreamRecord {
        let message = MessageRef {
            topic: TopicRef::new("t").unwrap(),
            payload,
            properties: &[],
            qos: Qos::AtLeastOnce,
            retain: false,
            expiry: Expiry::NEVER,
            received_at: Instant::ZERO,
            publisher: PublisherId(1),
            provenance: Provenance::NONE,
        };
        StreamRecord {
            offset,
            time: UnixMillis(time),
            key: 0,
            failures: 0,
            message: Arc::new(message.to_message()),
        }
    }

    #[test]
    fn only_the_same_message_at_the_same_offset_is_skipped() {
        let page = StreamPage {
            id: 7,
            records: vec![record(1, 1, b"a")],
            ..StreamPage::default()
        };
        assert!(has_record(&page, 7, &record(1, 1, b"a")));
        assert!(!has_record(&page, 8, &record(1, 1, b"a")));
        for other in [record(2, 1, b"a"), record(1, 2, b"a"), record(1, 1, b"b")] {
            assert!(!has_record(&page, 7, &other));
        }
    }
}
