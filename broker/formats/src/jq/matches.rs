//! Regular expressions with jq's flags and results. Those of `jaq` know only ASCII, and omit groups that did not match.

use core::cell::RefCell;
use std::collections::BTreeMap;

use jaq_json::Val;
use regex::{Captures, Match, Regex, RegexBuilder};

use crate::limits::JQ_REGEXES_MAX;

/// The POSIX classes that the library limits to ASCII.
const CLASSES: [(&str, &str); 7] = [
    ("[:alnum:]", r"[\p{Alphabetic}\d]"),
    ("[:alpha:]", r"[\p{Alphabetic}]"),
    ("[:digit:]", r"[\d]"),
    ("[:lower:]", r"[\p{Lowercase}]"),
    ("[:space:]", r"[\s]"),
    ("[:upper:]", r"[\p{Uppercase}]"),
    ("[:word:]", r"[\w]"),
];

thread_local! {
    /// By pattern and flags.
    static COMPILED: RefCell<BTreeMap<(String, String), Regex>> = const { RefCell::new(BTreeMap::new()) };
}

/// The array of the objects that `match(pattern; flags)` gives for `text`, unless the pattern or a flag is invalid or not
/// supported.
pub(super) fn matches(text: &str, pattern: &str, flags: &str) -> Option<Val> {
    if !flags.chars().all(|flag| "gimnpsx".contains(flag)) {
        return None;
    }
    // In jq, `$` also matches before a final line break.
    let is_line = text.find('\n').is_some_and(|at| at + 1 == text.len());
    let options = [flags, if is_line { "$" } else { "" }].concat();
    COMPILED.with_borrow_mut(|compiled| {
        let key = (pattern.to_owned(), options);
        if !compiled.contains_key(&key) {
            if compiled.len() == JQ_REGEXES_MAX {
                compiled.clear();
            }
            compiled.insert(key.clone(), compile(pattern, &key.1)?);
        }
        Some(find(&compiled[&key], text, &key.1))
    })
}

fn compile(pattern: &str, options: &str) -> Option<Regex> {
    let mut pattern = pattern.to_owned();
    for (class, unicode) in CLASSES {
        pattern = pattern.replace(class, unicode);
    }
    RegexBuilder::new(&pattern)
        .case_insensitive(options.contains('i'))
        .ignore_whitespace(options.contains('x'))
        .dot_matches_new_line(options.contains(['m', 'p']))
        .multi_line(options.contains('$'))
        .build()
        .ok()
}

fn find(regex: &Regex, text: &str, flags: &str) -> Val {
    let (mut found, mut start, mut offset) = (Vec::new(), 0, 0);
    while let Some(groups) = regex.captures_at(text, start) {
        let whole = groups.get(0).expect("group 0 is the match");
        // In jq, `^` does not match after the final line break.
        if flags.contains('$') && whole.start() == text.len() && regex.as_str().starts_with('^') {
            break;
        }
        offset += text[start..whole.start()].chars().count();
        if !(whole.is_empty() && flags.contains('n')) {
            found.push(object(regex, &groups, whole, offset));
            if !flags.contains('g') {
                break;
            }
        }
        start = whole.end();
        if whole.is_empty() {
            let Some(next) = text[start..].chars().next() else {
                break;
            };
            start += next.len_utf8();
        }
        offset += text[whole.start()..start].chars().count();
    }
    found.into_iter().collect()
}

/// `offset` is that of the match, in characters.
fn object(regex: &Regex, groups: &Captures<'_>, whole: Match<'_>, offset: usize) -> Val {
    let text = |it: Option<&str>| it.map_or(Val::Null, |it| Val::from(it.to_owned()));
    let describe = |group: Option<Match<'_>>, last: (&str, Val)| {
        let before = group.map(|it| &whole.as_str()[..it.start() - whole.start()]);
        let offset = before.map(|it| Val::from(offset + it.chars().count()));
        let length = group.map_or(0, |it| it.as_str().chars().count());
        let members = [
            ("offset", offset.unwrap_or_else(|| Val::from(-1_isize))),
            ("length", Val::from(length)),
            ("string", text(group.map(|it| it.as_str()))),
            last,
        ];
        let members = members.map(|(key, value)| (Val::from(key.to_owned()), value));
        Val::obj(members.into_iter().collect())
    };
    let named = groups.iter().zip(regex.capture_names()).skip(1);
    let captures: Val = named
        .map(|(group, name)| describe(group, ("name", text(name))))
        .collect();
    describe(Some(whole), ("captures", captures))
}
