//! Sets of exact names and regular expressions, used by rules and bans.

use core::cell::RefCell;
use core::error::Error;
use core::fmt;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use regex_automata::dfa::{Automaton as _, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input};

use super::pattern_guard::admit_pattern;

/// A set of names, given exactly or by regular expression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub(crate) exact: BTreeSet<Box<str>>,
    /// Each is matched against the whole name.
    pub(crate) patterns: Vec<NamePattern>,
}

/// A regular expression compiled to a full DFA. A lazy DFA has a mutable cache that shards would
/// contend for.
#[derive(Clone)]
pub(crate) struct NamePattern {
    /// Source text.
    pub(crate) text: Box<str>,
    automaton: Arc<Automaton>,
}

type Automaton = dense::DFA<Vec<u32>>;

thread_local! {
    /// Cache of recently compiled record patterns. Most records repeat the same few and can share
    /// the DFA.
    static COMPILED: RefCell<VecDeque<(Box<str>, Weak<Automaton>)>> = const { RefCell::new(VecDeque::new()) };
}

/// Capacity of the pattern cache. The oldest entry is evicted.
const COMPILED_MAX: usize = 64;

/// An invalid or oversized regular expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{pattern}` is not a usable regular expression: {reason}")]
pub struct NamesError {
    pattern: String,
    reason: String,
}

/// Memory limit for a compiled pattern and for compiling it. Larger patterns are rejected.
const PATTERN_BYTES_MAX: usize = 4 << 20;

/// The lower limit for patterns in records, of which each client may have its own.
const RECORD_PATTERN_BYTES_MAX: usize = 512 << 10;

impl Names {
    /// Adds one name.
    pub fn push(&mut self, name: &str) {
        self.exact.insert(name.into());
    }

    /// Adds a regular expression that must match the whole name.
    ///
    /// # Errors
    ///
    /// If the expression is invalid or too large.
    pub fn push_pattern(&mut self, pattern: &str) -> Result<(), NamesError> {
        self.patterns
            .push(NamePattern::new(pattern, PATTERN_BYTES_MAX)?);
        Ok(())
    }

    /// Creates a set from a regular expression in a rule record (a JSON object, or a database or
    /// CSV row), using the pattern cache.
    pub(crate) fn from_record(pattern: &str) -> Result<Self, NamesError> {
        let cached = COMPILED.with_borrow(|compiled| {
            let cached = compiled.iter().find(|(text, _)| **text == *pattern);
            cached.and_then(|(_, automaton)| automaton.upgrade())
        });
        let pattern = if let Some(automaton) = cached {
            let text = pattern.into();
            NamePattern { text, automaton }
        } else {
            let new = NamePattern::new(pattern, RECORD_PATTERN_BYTES_MAX)?;
            let entry = (new.text.clone(), Arc::downgrade(&new.automaton));
            COMPILED.with_borrow_mut(|compiled| {
                compiled.push_front(entry);
                compiled.truncate(COMPILED_MAX);
            });
            new
        };
        Ok(Self {
            exact: BTreeSet::new(),
            patterns: vec![pattern],
        })
    }

    /// Returns the regular expression if the set consists of exactly one.
    pub(crate) fn only_pattern(&self) -> Option<&str> {
        match &self.patterns[..] {
            [pattern] if self.exact.is_empty() => Some(&pattern.text),
            _ => None,
        }
    }

    /// Memory used by the regular expressions.
    pub(crate) fn pattern_bytes(&self) -> usize {
        let patterns = self.patterns.iter();
        patterns
            .map(|it| it.text.len() + it.automaton.memory_usage())
            .sum()
    }

    /// Whether `name` is in the set.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.exact.contains(name) || self.patterns.iter().any(|pattern| pattern.matches(name))
    }
}

impl NamePattern {
    fn new(text: &str, bytes_max: usize) -> Result<Self, NamesError> {
        // Parse it alone first, so that an unbalanced `)` cannot escape the enclosing group.
        let alone = syntax::parse(text).map_err(|error| last_line(&error.to_string()));
        let whole = alone.and_then(|_| compile(&format!(r"(?:{text})\z"), bytes_max));
        let automaton = whole.map_err(|reason| NamesError {
            pattern: text.to_owned(),
            reason,
        })?;
        Ok(Self {
            text: text.into(),
            automaton: Arc::new(automaton),
        })
    }

    fn matches(&self, name: &str) -> bool {
        let input = Input::new(name).anchored(Anchored::Yes).earliest(true);
        let found = self.automaton.try_search_fwd(&input);
        found.is_ok_and(|found| found.is_some())
    }
}

impl fmt::Debug for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "~{:?}", self.text)
    }
}

/// Compares the source text.
impl PartialEq for NamePattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for NamePattern {}

fn compile(pattern: &str, bytes_max: usize) -> Result<Automaton, String> {
    admit_pattern()?;
    let limit = Some(bytes_max);
    let config = dense::Config::new()
        .start_kind(StartKind::Anchored)
        .dfa_size_limit(limit)
        .determinize_size_limit(limit);
    let compiled = dense::Builder::new()
        .configure(config)
        .thompson(thompson::Config::new().nfa_size_limit(limit))
        .build(pattern);
    compiled.map_err(|error| {
        let mut cause: &dyn Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        last_line(&cause.to_string())
    })
}

/// Extracts the message from a regex error, whose earlier lines only show the position.
pub(crate) fn last_line(text: &str) -> String {
    let line = text.lines().last().unwrap_or(text);
    line.trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        let mut names = Names::default();
        names.push("root");
        names.push_pattern("dev-[0-9]+|gw").expect("valid");
        for (name, expected) in [
            ("root", true),
            ("roots", false),
            ("dev-7", true),
            ("dev-7x", false),
            ("xgw", false),
            ("gw", true),
            ("gw\n", false),
            ("", false),
        ] {
            assert_eq!(names.contains(name), expected, "{name:?}");
        }
    }

    #[test]
    fn a_broken_pattern_is_refused_in_one_line() {
        let mut names = Names::default();
        let error = names.push_pattern("a(").expect_err("unclosed");
        let expected = "`a(` is not a usable regular expression: unclosed group";
        assert_eq!(error.to_string(), expected);
        assert!(names.push_pattern("a)|(?:b").is_err(), "unbalanced group");
        assert!(names.push_pattern("(a{1000}){1000}").is_err(), "too large");
    }
}
