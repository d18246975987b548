//! Logs in the format of the `HdrHistogram` tools: one per stage and metric, a line per interval.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};

use crate::histogram::Histogram;
use crate::tally::Tally;

/// The logs of a run, growing interval by interval.
///
/// Values are nanoseconds, in the column `Interval_Max` as well. Times are seconds after the start
/// of the run, which each log gives in its header.
#[derive(Debug)]
pub struct HdrLogs {
    started: Duration,
    header: String,
    /// Pending output by tag.
    texts: BTreeMap<String, Vec<u8>>,
    /// Tags whose header has been returned.
    started_tags: BTreeSet<String>,
}

/// Text to append to a log file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChunk {
    /// Name of the file, such as `measure.intended.hlog`.
    pub name: String,
    /// Whole lines.
    pub text: String,
    /// Whether this starts a new file.
    pub is_first: bool,
}

impl HdrLogs {
    /// Creates the logs of a run, with its start time and `comment` in each header.
    #[must_use]
    pub fn new(started_unix_ms: u64, comment: &str) -> Self {
        let comment = comment.replace(['\r', '\n'], " ");
        Self {
            started: Duration::from_millis(started_unix_ms),
            header: format!("[{comment}; values in nanoseconds]"),
            texts: BTreeMap::new(),
            started_tags: BTreeSet::new(),
        }
    }

    /// Adds the interval `tally` of `stage`, `seconds` long from `at_s` after the run's start.
    /// Empty histograms get no line.
    pub fn push(&mut self, stage: &str, at_s: f64, seconds: f64, tally: &Tally) {
        for (figure, histogram) in tally.histograms() {
            if !histogram.is_empty() {
                self.push_histogram(&tag(stage, figure), at_s, seconds, histogram);
            }
        }
    }

    /// Takes the pending output, sorted by file name.
    #[expect(clippy::missing_panics_doc, reason = "the log writer emits UTF-8")]
    pub fn take(&mut self) -> Vec<LogChunk> {
        let texts = core::mem::take(&mut self.texts).into_iter();
        let chunks = texts.map(|(tag, bytes)| LogChunk {
            name: format!("{tag}.hlog"),
            text: String::from_utf8(bytes).expect("the log writer emits UTF-8"),
            is_first: self.started_tags.insert(tag),
        });
        chunks.collect()
    }

    fn push_histogram(&mut self, tag: &str, at_s: f64, seconds: f64, histogram: &Histogram) {
        if !self.texts.contains_key(tag) {
            let is_first = !self.started_tags.contains(tag);
            let header = if is_first { self.header() } else { Vec::new() };
            self.texts.insert(tag.to_owned(), header);
        }
        let bytes = self.texts.get_mut(tag).expect("the tag was inserted above");
        let tag = Tag::new(tag).expect("tags are made without blanks and commas");
        let duration = |seconds: f64| Duration::try_from_secs_f64(seconds).unwrap_or_default();
        IntervalLogWriterBuilder::new()
            .begin_log_with(bytes, &mut V2DeflateSerializer::new())
            .and_then(|mut writer| {
                writer
                    .write_histogram(histogram, duration(at_s), duration(seconds), Some(tag))
                    .map_err(|error| std::io::Error::other(error.to_string()))
            })
            .expect("the histogram fits the format and the output is in memory");
    }

    /// The log header, in the format of the Java tools.
    fn header(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        IntervalLogWriterBuilder::new()
            .add_comment(&self.header)
            .add_comment("[Histogram log format version 1.3]")
            .with_start_time(SystemTime::UNIX_EPOCH + self.started)
            .begin_log_with(&mut bytes, &mut V2DeflateSerializer::new())
            .expect("writing to a vector cannot fail");
        bytes.extend_from_slice(
            b"\"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\
              \"Interval_Compressed_Histogram\"\n",
        );
        bytes
    }
}

/// `stage.figure` as a tag and file name: letters, digits, `-` and `_` of the stage, others as `_`.
fn tag(stage: &str, figure: &str) -> String {
    let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    let stage = stage.chars().map(|c| if safe(c) { c } else { '_' });
    format!("{}.{figure}", stage.collect::<String>())
}

#[cfg(test)]
mod tests {
    use hdrhistogram::serialization::Deserializer;
    use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};

    use super::*;
    use crate::histogram;

    fn tally(values: &[u64]) -> Tally {
        let mut tally = Tally::default();
        for value in values {
            tally.intended.record(*value).unwrap();
        }
        tally
    }

    #[test]
    fn a_log_reads_back_with_its_times_tags_and_values() {
        let mut logs = HdrLogs::new(1_700_000_000_250, "p2p,\nrun 7");
        logs.push("measure", 2.0, 1.0, &tally(&[1_000, 2_000]));
        let mut chunks = logs.take();
        logs.push("measure", 3.0, 1.0, &tally(&[5_000_000_000]));
        chunks.extend(logs.take());
        assert!(logs.take().is_empty());
        let firsts = chunks.iter().map(|chunk| chunk.is_first);
        assert_eq!(firsts.collect::<Vec<_>>(), [true, false]);
        let named = |chunk: &LogChunk| chunk.name == "measure.intended.hlog";
        assert!(chunks.iter().all(named));
        let text = chunks.iter().map(|chunk| chunk.text.as_str());
        let text = text.collect::<String>();
        assert!(text.starts_with(
            "#[p2p, run 7; values in nanoseconds]\n#[Histogram log format version 1.3]\n\
             #[StartTime: 1700000000.250 (seconds since epoch)]\n\
             \"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\
             \"Interval_Compressed_Histogram\"\nTag=measure.intended,2.000,1.000,"
        ));
        let mut sum = histogram::empty();
        let mut starts = Vec::new();
        for entry in IntervalLogIterator::new(text.as_bytes()) {
            if let LogEntry::Interval(interval) = entry.unwrap() {
                starts.push(interval.start_timestamp().as_secs());
                let text = interval.encoded_histogram();
                assert_eq!(interval.tag().unwrap().as_str(), "measure.intended");
                histogram::add(&mut sum, &histogram::decode(text).unwrap());
            }
        }
        assert_eq!(starts, [2, 3]);
        assert_eq!((sum.len(), sum.count_at(2_000)), (3, 1));
        assert!(sum.equivalent(sum.max(), 5_000_000_000));
    }

    #[test]
    fn a_stage_with_a_hostile_name_gets_a_safe_file() {
        let mut logs = HdrLogs::new(0, "");
        logs.push("../a b,c", 0.0, 1.0, &tally(&[1]));
        assert_eq!(logs.take()[0].name, "___a_b_c.intended.hlog");
    }

    #[test]
    fn plain_v2_is_read_as_well() {
        use hdrhistogram::serialization::{Serializer as _, V2Serializer};
        let mut bytes = Vec::new();
        V2Serializer::new()
            .serialize(&tally(&[7]).intended, &mut bytes)
            .unwrap();
        let read: Histogram = Deserializer::new()
            .deserialize(&mut bytes.as_slice())
            .unwrap();
        assert_eq!(read.count_at(7), 1);
    }
}
