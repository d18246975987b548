//! The topic index of streams, against a scan.

use std::cell::Cell;
use std::ops::{Bound, Range};

use store_memory::Image;
use store_model::{
    Answer, Family, Number, Operation, Read, Reader, SEGMENT_OFFSETS, Source, StreamChunk,
    StreamRead, StreamRecord, StreamScan, StreamUpdate, StreamWrite, UnixMillis, Visit, WallClock,
    Writer,
};
use wire_message::TopicFilter;

use crate::operations::message;

const STREAM: Number = Number(5);
const END: u64 = 2 * SEGMENT_OFFSETS + 3000;

/// A stream that counts the records that are read.
#[derive(Default)]
struct Stream {
    image: Image,
    reads: Cell<u64>,
}

impl Source for Stream {
    type Error = <Image as Source>::Error;

    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, Self::Error> {
        self.image.last_key(family, prefix)
    }

    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Self::Error> {
        self.reads.set(self.reads.get() + 1);
        Source::value(&self.image, family, key)
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), Self::Error> {
        self.image.walk(family, prefix, from, &mut |key, value| {
            self.reads.set(self.reads.get() + 1);
            visit(key, value)
        })
    }
}

fn record(offset: u64) -> StreamRecord {
    StreamRecord {
        offset,
        time: UnixMillis(offset),
        key: 0,
        failures: 0,
        message: message(&format!("t/{}/{}", offset % 1000, offset % 11), b"x"),
    }
}

impl Stream {
    fn indexed_in_steps(ends: &[u64]) -> Self {
        let mut stream = Self::default();
        for offset in 0..END {
            stream.write(StreamWrite::Put(record(offset)));
        }
        for &end in ends {
            // Like a new leader, it does not know how far the index reaches.
            let mut next = 0;
            while next < end {
                next = stream.scan(next..end, StreamScan::Index { oldest: 0 }).next;
            }
        }
        stream
    }

    fn write(&mut self, write: StreamWrite) {
        let operation = Operation::Stream(STREAM, write);
        Writer::new(WallClock::default(), STREAM, 0).apply(&operation, &mut self.image);
    }

    fn scan(&mut self, range: Range<u64>, scan: StreamScan) -> StreamChunk {
        let read = StreamRead {
            stream: STREAM,
            first: range.start,
            end: range.end,
            scan,
        };
        let answer = Reader::new(self, WallClock::default()).answer(&Read::Stream(Box::new(read)));
        let Ok(Answer::Stream(mut chunk)) = answer else {
            unreachable!("an image is always readable");
        };
        if let Some(update) = chunk.index.take() {
            self.write(StreamWrite::Index(update));
        }
        *chunk
    }

    /// Checks the result of reading a range, and returns the number of records that it took.
    fn check(&mut self, filter: &str, range: Range<u64>, is_stored: fn(u64) -> bool) -> u64 {
        let filter = TopicFilter::try_from(filter).expect("the filter is valid");
        let (mut next, mut found) = (range.start, Vec::new());
        self.reads.set(0);
        while next < range.end {
            let scan = StreamScan::Records {
                since: None,
                filter: Some(filter.clone()),
                count: 7,
            };
            let chunk = self.scan(next..range.end, scan);
            assert!(chunk.next > next && chunk.records.len() <= 7);
            found.extend(chunk.records.iter().map(|it| it.offset));
            next = chunk.next;
        }
        let matches =
            |it: &u64| is_stored(*it) && filter.as_ref().matches(record(*it).message.topic());
        assert_eq!(
            found,
            range.filter(matches).collect::<Vec<_>>(),
            "{filter:?}"
        );
        self.reads.get()
    }

    fn index_keys(&self) -> Vec<Vec<u8>> {
        let prefix = [&STREAM.0.to_be_bytes()[..], &[3]].concat();
        self.image
            .prefixed(Family::Streams, &prefix)
            .map(|(key, _)| key.to_vec())
            .collect()
    }
}

#[test]
fn a_narrow_filter_reads_little_more_than_its_messages() {
    let mut stream = Stream::indexed_in_steps(&[10, 2000, 2500, 9000, END]);
    for filter in [
        "t/7/7", "t/7/#", "+/7/+", "+/7/3", "t/7/7/#", "t/none/#", "t/7",
    ] {
        let reads = stream.check(filter, 0..END, |_| true);
        assert!(reads <= 40, "{filter}: {reads}");
    }
    for filter in ["#", "t/#", "t/+/3"] {
        stream.check(filter, 8000..8500, |_| true);
    }
}

#[test]
fn what_is_unindexed_or_damaged_is_scanned() {
    let mut stream = Stream::indexed_in_steps(&[END - 1500]);
    assert!((1500..1600).contains(&stream.check("t/7/#", 0..END, |_| true)));
    for key in stream.index_keys().iter().filter(|it| it.ends_with(&[0])) {
        stream.image.value_mut(Family::Streams, key).unwrap()[6] ^= 1;
    }
    let reads = stream.check("t/7/#", 0..END, |_| true);
    assert!((1500..1600).contains(&(reads - SEGMENT_OFFSETS)));
}

#[test]
fn the_index_shrinks_with_its_stream() {
    let mut stream = Stream::indexed_in_steps(&[END]);
    let is_stored = |offset| offset == 9007 || offset >= 2 * SEGMENT_OFFSETS;
    let removed = (0..END).filter(|it| !is_stored(*it));
    stream.write(StreamWrite::Update(Box::new(StreamUpdate {
        removed: removed.map(|it| record(it).summary()).collect(),
        ..StreamUpdate::default()
    })));
    stream.check("t/7/#", 0..END, is_stored);
    assert_eq!(stream.index_keys().len(), 48);
    stream.scan(END..END, StreamScan::Index { oldest: 9007 });
    assert_eq!(stream.index_keys().len(), 32);
    stream.scan(0..END, StreamScan::Reindex);
    assert_eq!(stream.index_keys().len(), 16);
    assert!(stream.check("t/7/#", 0..END, is_stored) < 12);
}
