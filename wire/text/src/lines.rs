//! Lines and comments of line-oriented files.

/// The lines that are neither blank nor comments (`# ...`), trimmed, each with its number from 1.
pub fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines().map(str::trim));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// The byte offsets at which a trailing comment could start: each `#` after a space or a tab.
///
/// Whether it does depends on the format, because passwords and topic filters may contain `#`.
pub fn comment_starts(line: &str) -> impl Iterator<Item = usize> {
    let signs = line.match_indices('#').map(|(at, _)| at);
    signs.filter(|at| line[..*at].ends_with([' ', '\t']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blank_lines_and_comments_are_counted_and_skipped() {
        let found: Vec<_> = lines("# a\n b \n\t\n  # c\nd # e").collect();
        assert_eq!(found, [(2, "b"), (5, "d # e")]);
    }

    #[test]
    fn a_comment_starts_after_white_space() {
        let found: Vec<_> = comment_starts("#a/# # b\t#").collect();
        assert_eq!(found, [5, 9]);
    }
}
