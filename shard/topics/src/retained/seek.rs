//! Skipping ahead in an ordered scan after a topic that does not match.

/// Where the scan continues.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Nothing further can match.
    End,
    /// The topic that follows.
    Following,
    /// The first topic that is not less than this text.
    From(String),
}

/// The successor of `/`. Appended to a topic, it sorts after that topic's whole subtree.
const AFTER_SEPARATOR: char = '0';

/// A seek costs more than matching this many topics.
const NEAR_TOPICS: usize = 4;

/// Misses in a row for which no seek is considered. At the limit, the interval stops growing.
const INTERVAL_MAX: usize = 63;

/// Decides between seeking and stepping. While the next candidates are near, it computes them less and less often.
#[derive(Debug, Default)]
pub(super) struct Seeker {
    interval: usize,
    /// The rest of the interval.
    misses_left: usize,
}

impl Seeker {
    /// Where to continue after a non-matching `topic`. `ahead` skips some of the following topics, and returns the next.
    pub(super) fn after_miss<'a>(
        &mut self,
        filter: &str,
        topic: impl FnOnce() -> &'a str,
        ahead: impl FnOnce(usize) -> Option<&'a [u8]>,
    ) -> Next {
        if self.misses_left > 0 {
            self.misses_left -= 1;
            return Next::Following;
        }
        let next = next_candidate(filter, topic());
        let is_near = match &next {
            Next::End => false,
            Next::Following => true,
            Next::From(text) => ahead(NEAR_TOPICS).is_none_or(|it| it >= text.as_bytes()),
        };
        if !is_near {
            self.interval = 0;
            return next;
        }
        self.misses_left = self.interval;
        self.interval = (2 * self.interval + 1).min(INTERVAL_MAX);
        Next::Following
    }
}

/// The next position at which `filter` can match after the non-matching `topic`.
///
/// In byte order, each subtree is contiguous. If the mismatching level is too small, seek to the
/// filter's level. If it is too large, seek to the next value of the preceding `+`.
fn next_candidate(filter: &str, topic: &str) -> Next {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        // [v5 4.7.2-1]: a leading wildcard does not match topics that start with `$`.
        return Next::From("%".into());
    }
    let mut names = topic.split('/');
    // Where the present level begins, and where the level of the last `+` ends.
    let (mut start, mut plus_end) = (0, None);
    let mut levels = filter.split('/').peekable();
    while let Some(level) = levels.next() {
        let Some(name) = names.next() else {
            // The topic has fewer levels than the filter.
            return Next::Following;
        };
        let end = start + name.len();
        if level == "+" {
            plus_end = Some(end);
        } else if level != name {
            let rest = &topic[start..];
            let more = levels.peek().is_some();
            if level > rest {
                return Next::From([&topic[..start], level].concat());
            }
            // Longer level names can sort before this level's subtree.
            let below = [level, "/"].concat();
            if more && *below > *rest {
                return Next::From([&topic[..start], &below].concat());
            }
            return plus_end.map_or(Next::End, |end| after(&topic[..end]));
        }
        start = end + 1;
    }
    // The topic has more levels than the filter.
    after(&topic[..start - 1])
}

/// The position after the subtree of `topic`.
fn after(topic: &str) -> Next {
    let mut text = topic.to_owned();
    text.push(AFTER_SEPARATOR);
    Next::From(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The topics visited, candidates computed and seeks made in a scan of 1,000 devices without an alarm.
    fn work(topics_per_device: usize) -> [usize; 3] {
        let of_device =
            |device| (0..topics_per_device).map(move |it| format!("devices/{device:03}/s{it:03}"));
        let topics: Vec<_> = (0..1000).flat_map(of_device).collect();
        let (mut seeker, mut position) = (Seeker::default(), 0);
        let [mut visits, mut candidates, mut seeks] = [0; 3];
        while let Some(topic) = topics.get(position) {
            (position, visits) = (position + 1, visits + 1);
            let ahead = |count: usize| {
                candidates += 1;
                topics.get(position + count).map(String::as_bytes)
            };
            if let Next::From(text) = seeker.after_miss("devices/+/alarm", || topic.as_str(), ahead)
            {
                (position, seeks) = (topics.partition_point(|it| *it < text), seeks + 1);
            }
        }
        [visits, candidates, seeks]
    }

    #[test]
    fn a_scan_steps_through_small_subtrees() {
        let [visits, candidates, seeks] = work(1);
        assert_eq!((visits, seeks), (1000, 0));
        assert!(candidates < 25, "{candidates}");
    }

    #[test]
    fn a_scan_seeks_past_large_subtrees() {
        assert_eq!(work(100), [1000; 3]);
    }
}
