//! The known key that an unknown one was probably meant to be.

use crate::Key;

/// Longest name for which a similar one is looked for, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// Edits that are certainly a typing error.
pub(crate) const TYPO_EDITS: usize = 2;

/// The candidate that takes the fewest edits (insert, delete, replace, swap neighbours) from `name`,
/// and their number. A tie goes to one that completes `name`.
///
/// At most one edit in three characters is allowed, so that an unrelated word is not proposed.
pub(crate) fn nearest<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<(usize, &'a str)> {
    let limit = name.chars().count().div_ceil(3);
    candidates
        .into_iter()
        .filter(|_| name.len() <= NAME_BYTES_MAX)
        .map(|candidate| (strsim::osa_distance(name, candidate), candidate))
        .filter(|(edits, _)| *edits <= limit)
        .min_by_key(|&(edits, candidate)| (edits, !candidate.starts_with(name), candidate))
}

/// The key called `name` that is closest to `parent`, the path at which `name` was written.
///
/// A key of another section is proposed only if its name leaves no doubt: it has several words,
/// and exactly one key outside lists and named objects has it.
pub(crate) fn same_name_elsewhere<'a>(
    name: &str,
    parent: &[String],
    known: &'a [Key],
) -> Option<&'a str> {
    let suffix = format!(".{name}");
    let paths = known.iter().map(|key| key.path.as_str());
    let paths = paths.filter(|path| path.ends_with(&suffix));
    let common_prefix_len = |path: &str| {
        let written = parent.iter().filter(|part| !part.starts_with('['));
        let parts = path.split('.').zip(written);
        let parts = parts.take_while(|(part, written)| {
            part.starts_with('<') || part.trim_end_matches("[]") == *written
        });
        parts.count()
    };
    // `max_by_key` returns the last of a tie, so reverse to prefer the first declared key.
    let closest = paths
        .clone()
        .rev()
        .max_by_key(|path| common_prefix_len(path))?;
    if parent.is_empty() || common_prefix_len(closest) > 0 {
        return Some(closest);
    }
    let mut fixed = paths.filter(|path| !path.contains(['[', '<']));
    let only = fixed.next().filter(|_| fixed.next().is_none());
    only.filter(|_| name.contains('_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_wins() {
        let names = ["max_packet_size", "max_qos_allowed", "max_topic_levels"];
        assert_eq!(
            nearest("max_pakcet_size", names),
            Some((1, "max_packet_size"))
        );
        assert_eq!(
            nearest("max_topics_level", names),
            Some((2, "max_topic_levels"))
        );
        assert_eq!(nearest("something_else", names), None);
    }

    #[test]
    fn a_swap_of_neighbours_is_one_edit() {
        assert_eq!(nearest("ab", ["ba"]), Some((1, "ba")));
    }
}
