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

/// The next position at which `filter` can match after the non-matching `topic`.
///
/// In byte order, each subtree is contiguous. If the mismatching level is too small, seek to the
/// filter's level. If it is too large, seek to the next value of the preceding `+`.
pub(super) fn next_candidate(filter: &str, topic: &str) -> Next {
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
