//! The encoding of requests and replies between nodes: 64-bit big-endian integers, and lists with their length in front.

use bytes::{Buf as _, BufMut as _};
use store_model::{
    StreamEntry, StreamMetadata, StreamPosition, StreamRecord, UnixMillis, WallClock,
};
use wire_message::{ShardId, TopicFilter};

use crate::interface::{
    Fetch, Poll, StoredStream, StreamBody, StreamCommand, StreamPage, StreamRpc, StreamStats,
};

const FETCH: u64 = 0;
const LEAVE: u64 = 1;
const POLL: u64 = 2;
const PURGE: u64 = 3;
const STATS: u64 = 4;
const PAGE: u64 = 5;
const REPORT: u64 = 6;
const APPEND: u64 = 16;
const SETTLE: u64 = 17;

const APPLY_LIMITS: u64 = 32;
const DELETE: u64 = 33;
const DESCRIBE: u64 = 34;
const DESCRIPTION: u64 = 35;
const RESET_PAGE: u64 = 36;

impl StreamRpc {
    pub(crate) fn encode(&self, clock: WallClock, out: &mut Vec<u8>) {
        put_bytes(self.name.as_bytes(), out);
        put(&[self.shard.0.into(), self.requester, self.sequence], out);
        match &self.body {
            StreamBody::Fetch(fetch) => {
                put(&[FETCH, fetch.count as u64], out);
                put(&fetch.position.to_words(), out);
                put_bytes(
                    fetch
                        .filter
                        .as_ref()
                        .map_or("", TopicFilter::as_str)
                        .as_bytes(),
                    out,
                );
                put_list(fetch.delivered.as_slice(), out);
            }
            StreamBody::Command(StreamCommand::ApplyLimits) => out.put_u64(APPLY_LIMITS),
            StreamBody::Command(StreamCommand::Delete) => out.put_u64(DELETE),
            StreamBody::Command(StreamCommand::Describe) => out.put_u64(DESCRIBE),
            StreamBody::Description(None) => out.put_u64(DESCRIPTION),
            StreamBody::Description(Some(it)) => {
                put(&[DESCRIPTION, it.messages, it.bytes, it.oldest.0], out);
                put_bytes(it.metadata.encode().as_bytes(), out);
            }
            StreamBody::Leave => out.put_u64(LEAVE),
            StreamBody::Poll(poll) => {
                put(&[POLL, poll.id, poll.credit as u64], out);
                put_bytes(poll.filter.as_str().as_bytes(), out);
                for offsets in [&poll.held, &poll.settled, &poll.failed] {
                    put_list(offsets, out);
                }
            }
            StreamBody::Purge => out.put_u64(PURGE),
            StreamBody::Stats => out.put_u64(STATS),
            StreamBody::Page(page) => {
                let kind = if page.is_reset { RESET_PAGE } else { PAGE };
                put(&[kind, page.id, page.next, page.end, page.skipped], out);
                put_records(&page.records, clock, out);
            }
            StreamBody::Append(records) => {
                out.put_u64(APPEND);
                put_records(records, clock, out);
            }
            StreamBody::Settle(id, offsets) => {
                put(&[SETTLE, *id], out);
                put_list(offsets, out);
            }
            &StreamBody::Report(mut stats) => {
                out.put_u64(REPORT);
                put(&fields(&mut stats).map(|it| *it), out);
            }
        }
    }

    pub(crate) fn decode(mut frame: &[u8], clock: WallClock) -> Option<Self> {
        let rest = &mut frame;
        Some(Self {
            name: text(rest)?.into(),
            shard: ShardId(read_u64(rest)?.try_into().ok()?),
            requester: read_u64(rest)?,
            sequence: read_u64(rest)?,
            body: body(rest, clock)?,
        })
    }
}

fn body(rest: &mut &[u8], clock: WallClock) -> Option<StreamBody> {
    Some(match read_u64(rest)? {
        FETCH => StreamBody::Fetch(Fetch {
            count: read_u64(rest)?.try_into().ok()?,
            position: StreamPosition::from_words([
                read_u64(rest)?,
                read_u64(rest)?,
                read_u64(rest)?,
            ])?,
            filter: match text(rest)? {
                "" => None,
                filter => Some(filter.try_into().ok()?),
            },
            delivered: list(rest)?.pop(),
        }),
        APPLY_LIMITS => StreamBody::Command(StreamCommand::ApplyLimits),
        DELETE => StreamBody::Command(StreamCommand::Delete),
        DESCRIBE => StreamBody::Command(StreamCommand::Describe),
        DESCRIPTION if rest.is_empty() => StreamBody::Description(None),
        DESCRIPTION => StreamBody::Description(Some(Box::new(stored_stream(rest)?))),
        LEAVE => StreamBody::Leave,
        POLL => StreamBody::Poll(Poll {
            id: read_u64(rest)?,
            credit: read_u64(rest)?.try_into().ok()?,
            filter: text(rest)?.try_into().ok()?,
            held: list(rest)?,
            settled: list(rest)?,
            failed: list(rest)?,
        }),
        PURGE => StreamBody::Purge,
        STATS => StreamBody::Stats,
        kind @ (PAGE | RESET_PAGE) => StreamBody::Page(StreamPage {
            id: read_u64(rest)?,
            next: read_u64(rest)?,
            end: read_u64(rest)?,
            skipped: read_u64(rest)?,
            is_reset: kind == RESET_PAGE,
            records: records(rest, clock)?,
        }),
        APPEND => StreamBody::Append(records(rest, clock)?),
        SETTLE => StreamBody::Settle(read_u64(rest)?, list(rest)?),
        REPORT => {
            let mut stats = StreamStats::default();
            for field in fields(&mut stats) {
                *field = read_u64(rest)?;
            }
            StreamBody::Report(stats)
        }
        _ => return None,
    })
}

fn stored_stream(rest: &mut &[u8]) -> Option<StoredStream> {
    Some(StoredStream {
        messages: read_u64(rest)?,
        bytes: read_u64(rest)?,
        oldest: UnixMillis(read_u64(rest)?),
        metadata: StreamMetadata::decode(text(rest)?)?,
    })
}

const fn fields(stats: &mut StreamStats) -> [&mut u64; 11] {
    [
        &mut stats.first,
        &mut stats.next,
        &mut stats.messages,
        &mut stats.bytes,
        &mut stats.oldest.0,
        &mut stats.readers,
        &mut stats.lag,
        &mut stats.unsettled,
        &mut stats.redeliveries,
        &mut stats.dead_letters,
        &mut stats.dropped,
    ]
}

fn put(words: &[u64], out: &mut Vec<u8>) {
    out.extend(words.iter().flat_map(|it| it.to_be_bytes()));
}

fn put_list(words: &[u64], out: &mut Vec<u8>) {
    out.put_u64(words.len() as u64);
    put(words, out);
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.put_u64(bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_records(records: &[StreamRecord], clock: WallClock, out: &mut Vec<u8>) {
    let mut value = Vec::new();
    for record in records {
        record.entry(clock).write(&[], &mut value);
        out.put_u64(record.offset);
        put_bytes(&value, out);
    }
}

/// Records fill the rest of a frame.
fn records(rest: &mut &[u8], clock: WallClock) -> Option<Vec<StreamRecord>> {
    let mut records = Vec::new();
    while !rest.is_empty() {
        let entry = StreamEntry::read(read_u64(rest)?, &[], bytes(rest)?).ok()?;
        records.push(entry.record(clock));
    }
    Some(records)
}

fn read_u64(rest: &mut &[u8]) -> Option<u64> {
    rest.try_get_u64().ok()
}

fn list(rest: &mut &[u8]) -> Option<Vec<u64>> {
    (0..read_u64(rest)?).map(|_| read_u64(rest)).collect()
}

fn bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(read_u64(rest)?).ok()?;
    rest.split_off(..length)
}

fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(bytes(rest)?).ok()
}
