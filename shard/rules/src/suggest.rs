//! Suggestions for mistyped names.

/// No known name is longer than this, and the cost of a distance is quadratic.
const NAME_BYTES_MAX: usize = 64;

/// The candidate with the fewest edits from `name`, ignoring case, if it is near.
///
/// Near means at most one edit in three characters, so that an unrelated word is not proposed.
pub(crate) fn nearest<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    if !(3..=NAME_BYTES_MAX).contains(&name.len()) {
        return None;
    }
    let name = name.to_lowercase();
    let edits_max = name.len().div_ceil(3);
    let similar = |other: &&str| other.len().abs_diff(name.len()) <= edits_max;
    let edits = |other: &'a str| (strsim::osa_distance(&name, &other.to_lowercase()), other);
    let (edits, nearest) = candidates.into_iter().filter(similar).map(edits).min()?;
    (edits <= edits_max).then_some(nearest)
}

/// The end of a message that proposes `name`, or nothing.
pub(crate) fn hint(name: Option<&str>) -> String {
    name.map_or_else(String::new, |name| format!("; did you mean `{name}`?"))
}
