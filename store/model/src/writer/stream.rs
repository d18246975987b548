//! Writing and deleting the records of streams.

use super::{Sink, Writer};
use crate::record::stream::{ENTRY, LATEST, index_key, key_of};
use crate::topic_index::BUCKETS;
use crate::{Family, IndexBucket, IndexUpdate, Number, StreamItem, StreamWrite};

impl Writer {
    pub(super) fn write_stream(
        &mut self,
        stream: Number,
        write: &StreamWrite,
        sink: &mut impl Sink,
    ) {
        match write {
            StreamWrite::Index(update) => self.write_index(stream, update, sink),
            StreamWrite::Put(record) => {
                self.put_item(stream, &StreamItem::Entry(record.entry(self.clock)), sink);
            }
            StreamWrite::Update(update) => {
                for removed in &update.removed {
                    sink.delete(Family::Streams, &key_of(stream, ENTRY, removed.offset));
                    if removed.offset < update.head.compacted {
                        sink.delete(Family::Streams, &key_of(stream, LATEST, removed.key));
                    }
                }
                for latest in &update.latest {
                    self.put_item(stream, &StreamItem::Latest(*latest), sink);
                }
                self.put_item(stream, &StreamItem::Head(update.head), sink);
            }
        }
    }

    fn write_index(&mut self, stream: Number, update: &IndexUpdate, sink: &mut impl Sink) {
        for bucket in 0..BUCKETS {
            for segment in &update.removed {
                sink.delete(Family::Streams, &index_key(stream, bucket, *segment));
            }
            if !update.postings.is_empty() {
                let record = IndexBucket {
                    bucket,
                    segment: update.segment,
                    end: update.end,
                    postings: &update.bucket(bucket),
                };
                self.put_item(stream, &StreamItem::Index(record), sink);
            }
        }
    }

    fn put_item(&mut self, stream: Number, item: &StreamItem<'_>, sink: &mut impl Sink) {
        item.write(stream, &mut self.key, &mut self.value);
        sink.put(Family::Streams, &self.key, &self.value);
    }
}
