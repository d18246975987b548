//! Checks that every log event has a stable code, and generates the page that lists them.
//!
//! The code is a field of the event, as in `warn!(code = "store_full", ...)`. Advice for operators
//! is in `broker/docs/guide/log-events.toml`.

mod call;
mod page;

use std::collections::BTreeMap;
use std::fs;

use anyhow::Context as _;

use crate::finding::Finding;
use crate::tree::{self, Tree};

use self::call::Event;

/// The page made from the code and the advice.
const PAGE: &str = "broker/docs/guide/log-events.md";

/// What to do about events, by their codes.
const ADVICE: &str = "broker/docs/guide/log-events.toml";

/// What to do about an event, by its code.
type Advice = BTreeMap<String, String>;

/// Checks codes and advice. With `write`, regenerates the page instead of comparing it.
///
/// # Errors
///
/// If the advice is not valid TOML, or the page cannot be written.
pub(crate) fn run(tree: &Tree, write: bool) -> anyhow::Result<Vec<Finding>> {
    let (events, advice) = (call::events(tree), advice(tree)?);
    let mut findings = Vec::new();
    check_codes(&events, &advice, &mut findings);
    if write {
        let text = page::write(&events, &advice);
        fs::write(tree::root().join(PAGE), text).with_context(|| format!("write {PAGE}"))?;
    } else {
        findings.extend(stale_page(tree, &events, &advice));
    }
    Ok(findings)
}

/// Runs the checks as a `tidy` rule.
pub(crate) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    match run(tree, false) {
        Ok(found) => findings.extend(found),
        Err(error) => findings.push(Finding::file(ADVICE, format!("{error:#}"))),
    }
}

fn advice(tree: &Tree) -> anyhow::Result<Advice> {
    // A tree without events needs none.
    let text = tree.text(ADVICE).unwrap_or_default();
    toml::from_str(text).with_context(|| format!("parse {ADVICE}"))
}

fn check_codes(events: &[Event], advice: &Advice, findings: &mut Vec<Finding>) {
    let mut known = BTreeMap::<&str, &Event>::new();
    for event in events {
        let mut report = |message| findings.push(Finding::line(&event.path, event.line, message));
        if event.message.is_empty() {
            report("the message of an event is a literal, so that it can be listed".to_owned());
        }
        if !is_code(&event.code) {
            report("an event needs a code, such as `code = \"listener_open\"`".to_owned());
            continue;
        }
        let code = &*event.code;
        let first = known.entry(code).or_insert(event);
        if (first.level, &first.message) != (event.level, &event.message) {
            let Event { path, line, .. } = first;
            report(format!(
                "`{code}` is the code of another event, at {path}:{line}"
            ));
        } else if event.level.needs_advice() && !advice.contains_key(code) {
            report(format!("say in {ADVICE} what to do about `{code}`"));
        }
    }
    for code in advice.keys().filter(|code| !known.contains_key(&***code)) {
        let message = format!("`{code}` is the code of no event");
        findings.push(Finding::file(ADVICE, message));
    }
}

/// Whether `text` consists of lower-case letters, digits and `_`.
fn is_code(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    !text.is_empty() && text.chars().all(is_allowed)
}

fn stale_page(tree: &Tree, events: &[Event], advice: &Advice) -> Option<Finding> {
    if events.is_empty() || tree.text(PAGE) == Some(&*page::write(events, advice)) {
        return None;
    }
    let message = "differs from the code: run `cargo xtask events --write`";
    Some(Finding::file(PAGE, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings for this source and advice, with an up-to-date page.
    fn findings_of(source: &str, advice: &str) -> Vec<String> {
        let files = [("shard/a/src/b.rs", source), (ADVICE, advice)];
        let tree = Tree::of(&files);
        let page = page::write(&call::events(&tree), &super::advice(&tree).unwrap());
        let tree = Tree::of(&[files[0], files[1], (PAGE, &page)]);
        let found = run(&tree, false).unwrap();
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_event_without_a_code_is_found() {
        let source = "fn a() {\n    info!(\"A\");\n    info!(code = \"Big\", \"A\");\n    info!(code = \"b\", %x, c);\n}\n";
        let found = findings_of(source, "");
        assert_eq!(found.len(), 3, "{found:?}");
        assert!(found[0].starts_with("shard/a/src/b.rs:2: an event needs a code"));
        assert!(found[1].starts_with("shard/a/src/b.rs:3: an event needs a code"));
        assert!(found[2].starts_with("shard/a/src/b.rs:4: the message of an event"));
    }

    #[test]
    fn a_code_is_that_of_one_event() {
        let source = "fn a() {\n    info!(code = \"a\", \"A\");\n    info!(code = \"a\", x, \"A\");\n    info!(code = \"a\", \"B\");\n    debug!(code = \"a\", \"A\");\n}\n";
        let message = "`a` is the code of another event, at shard/a/src/b.rs:2";
        let expected = [4, 5].map(|line| format!("shard/a/src/b.rs:{line}: {message}"));
        assert_eq!(findings_of(source, ""), expected);
    }

    #[test]
    fn warnings_need_advice_and_advice_needs_an_event() {
        let source = "fn a() { warn!(code = \"a\", \"A\"); }\n";
        let expected = [
            format!("shard/a/src/b.rs:1: say in {ADVICE} what to do about `a`"),
            format!("{ADVICE}: `b` is the code of no event"),
        ];
        assert_eq!(findings_of(source, "b = 'Wait.'\n"), expected);
        assert!(findings_of(source, "a = 'Wait.'\n").is_empty());
    }

    #[test]
    fn a_page_that_differs_is_found() {
        let source = "fn a() { info!(code = \"a\", \"A\"); }\n";
        let tree = Tree::of(&[("shard/a/src/b.rs", source), (PAGE, "old")]);
        let found = run(&tree, false).unwrap();
        assert_eq!(found[0].path, PAGE);
    }
}
