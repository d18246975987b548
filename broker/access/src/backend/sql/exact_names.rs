//! Makes `MySQL` compare names exactly, where its collations ignore case, accents and trailing spaces.

/// The placeholders that identify a client.
const NAMES: [&str; 2] = ["${username}", "${clientid}"];

/// Adds a comparison of bytes to each condition `column = ${name}`. The condition itself stays, so that an index is used.
/// Returns `None` if a name is used in any other way.
pub(super) fn rewrite(text: &str) -> Option<String> {
    let (mut rewritten, mut rest) = (String::new(), text);
    while let Some((at, name)) = next_name(rest) {
        let left = rest[..at].trim_end().strip_suffix('=')?.trim_end();
        let before = left.trim_end_matches(|it| is_in_word(it) || matches!(it, '.' | '`'));
        let column = &left[before.len()..];
        rest = &rest[at + name.len()..];
        if column.is_empty() || !precedes_condition(before) || !follows_condition(rest) {
            return None;
        }
        let [stored, given] =
            [column, name].map(|it| format!("CAST(CONVERT({it} USING utf8mb4) AS BINARY)"));
        let condition = format!("({column} = {name} AND {stored} = {given})");
        rewritten.extend([before, &condition]);
    }
    Some(rewritten + rest)
}

/// Whether a statement may return a row for which one of its conditions is false.
pub(super) fn has_alternatives(text: &str) -> bool {
    let mut words = text.split(|it| !is_in_word(it));
    text.contains("||") || words.any(|word| is_among(word, &["OR", "XOR", "UNION"]))
}

fn next_name(text: &str) -> Option<(usize, &'static str)> {
    let found = NAMES
        .into_iter()
        .filter_map(|name| Some((text.find(name)?, name)));
    found.min()
}

fn precedes_condition(text: &str) -> bool {
    let text = text.trim_end_matches(|it: char| it.is_whitespace() || it == '(');
    let word = text.rsplit(|it| !is_in_word(it)).next();
    word.is_some_and(|word| is_among(word, &["WHERE", "AND", "OR"]))
}

fn follows_condition(text: &str) -> bool {
    let text = text.trim_start();
    let word = text.split(|it| !is_in_word(it)).next().unwrap_or_default();
    text.is_empty()
        || text.starts_with([')', ';'])
        || is_among(word, &["AND", "OR", "GROUP", "ORDER", "LIMIT", "UNION"])
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn is_among(word: &str, keywords: &[&str]) -> bool {
    keywords
        .iter()
        .any(|keyword| word.eq_ignore_ascii_case(keyword))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_comparisons_are_rewritten() {
        assert_eq!(
            rewrite("SELECT a FROM t where (t.`u`=${username}) LIMIT 1").expect("plain"),
            "SELECT a FROM t where ((t.`u` = ${username} AND CAST(CONVERT(t.`u` USING utf8mb4) AS BINARY) = \
             CAST(CONVERT(${username} USING utf8mb4) AS BINARY))) LIMIT 1"
        );
        for condition in [
            "u LIKE ${username}",
            "u >= ${username}",
            "u != ${username}",
            "NOT u = ${username}",
            "LOWER(u) = ${username}",
            "a + u = ${username}",
            "u = ${username} COLLATE x",
            "u = ${username} AND c IN (${clientid})",
        ] {
            assert_eq!(rewrite(&format!("SELECT a FROM t WHERE {condition}")), None);
        }
    }
}
