//! Suggests corrections for misspelled keys.

use strsim::levenshtein as distance;

/// Adds to a message about an unknown key the one that was probably meant.
///
/// Such messages come from serde and say: unknown field `x`, expected one of `a`, `b`.
pub(super) fn explain(message: &str) -> String {
    let message = message.trim_end();
    let meant = message.lines().find_map(|line| {
        let (_, list) = line.split_once("unknown field `")?;
        let mut quoted = list.split('`').step_by(2);
        let given = quoted.next()?;
        let nearest = quoted.map(|known| (distance(given, known), known)).min()?;
        // Suggest nothing if more than half of the letters differ.
        (nearest.0 * 2 <= given.len()).then_some(nearest.1)
    });
    match meant {
        Some(meant) => format!("{message}\ndid you mean `{meant}`?"),
        None => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_words_are_suggested_and_far_ones_are_not() {
        let message = "unknown field `qoss`, expected one of `filter`, `qos`, `retained`";
        assert!(explain(message).ends_with("did you mean `qos`?"));
        let message = "unknown field `banana`, expected `filter` or `qos`";
        assert_eq!(explain(message), message);
        assert_eq!(explain("missing field `name`\n"), "missing field `name`");
    }

    #[test]
    fn distances_are_those_of_levenshtein() {
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("abc", "abc"), 0);
    }
}
