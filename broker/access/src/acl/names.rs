//! Names of users and clients as rules and bans mean them: some exactly, some by pattern.

use core::cell::RefCell;
use core::error::Error;
use core::fmt;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use regex_automata::dfa::{Automaton as _, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input};

/// Names that a rule is for; one of them has to fit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// These.
    pub(crate) exact: BTreeSet<Box<str>>,
    /// And those that a regular expression matches from end to end.
    pub(crate) patterns: Vec<NamePattern>,
}

/// A regular expression. Compiled whole, because a lazy one has memory of its own that shards would take turns with.
#[derive(Clone)]
pub(crate) struct NamePattern {
    /// As it was written.
    pub(crate) text: Box<str>,
    automaton: Arc<Automaton>,
}

type Automaton = dense::DFA<Vec<u32>>;

thread_local! {
    /// The expressions of records that were compiled last and are in use: most records repeat them, and then share them.
    static COMPILED: RefCell<VecDeque<(Box<str>, Weak<Automaton>)>> = const { RefCell::new(VecDeque::new()) };
}

/// As many as are remembered. More: the oldest are compiled again.
const COMPILED_MAX: usize = 64;

/// A regular expression that can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{pattern}` is not a usable regular expression: {reason}")]
pub struct NamesError {
    pattern: String,
    reason: String,
}

/// Bytes that a compiled expression may take, and that compiling it may take. More: it is refused.
const PATTERN_BYTES_MAX: usize = 4 << 20;

/// The same for one of a record, of which there may be as many as there are clients. More: it is refused.
const RECORD_PATTERN_BYTES_MAX: usize = 512 << 10;

impl Names {
    /// Adds one name.
    pub fn push(&mut self, name: &str) {
        self.exact.insert(name.into());
    }

    /// Adds the names that a regular expression matches from end to end.
    ///
    /// # Errors
    ///
    /// If it is none, or too large.
    pub fn push_pattern(&mut self, pattern: &str) -> Result<(), NamesError> {
        self.patterns
            .push(NamePattern::new(pattern, PATTERN_BYTES_MAX)?);
        Ok(())
    }

    /// Those that a regular expression of a record matches from end to end.
    pub(crate) fn of_record(pattern: &str) -> Result<Self, NamesError> {
        let known = COMPILED.with_borrow(|compiled| {
            let known = compiled.iter().find(|(text, _)| **text == *pattern);
            known.and_then(|(_, automaton)| automaton.upgrade())
        });
        let pattern = if let Some(automaton) = known {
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

    /// The regular expression, if it is one and nothing else.
    pub(crate) fn only_pattern(&self) -> Option<&str> {
        match &self.patterns[..] {
            [pattern] if self.exact.is_empty() => Some(&pattern.text),
            _ => None,
        }
    }

    /// Bytes that its regular expressions take.
    pub(crate) fn pattern_bytes(&self) -> usize {
        let patterns = self.patterns.iter();
        patterns
            .map(|it| it.text.len() + it.automaton.memory_usage())
            .sum()
    }

    /// Whether `name` is one of them.
    #[must_use]
    pub fn contain(&self, name: &str) -> bool {
        self.exact.contains(name) || self.patterns.iter().any(|pattern| pattern.matches(name))
    }
}

impl NamePattern {
    fn new(text: &str, bytes_max: usize) -> Result<Self, NamesError> {
        // Alone too, so that no bracket in it closes ours.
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

/// What is written alike matches the same.
impl PartialEq for NamePattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for NamePattern {}

fn compile(pattern: &str, bytes_max: usize) -> Result<Automaton, String> {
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
        while let Some(deeper) = cause.source() {
            cause = deeper;
        }
        last_line(&cause.to_string())
    })
}

/// The parser of expressions draws a picture first and says in the last line what is wrong.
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
        for (name, fits) in [
            ("root", true),
            ("roots", false),
            ("dev-7", true),
            ("dev-7x", false),
            ("xgw", false),
            ("gw", true),
            ("gw\n", false),
            ("", false),
        ] {
            assert_eq!(names.contain(name), fits, "{name:?}");
        }
    }

    #[test]
    fn a_broken_pattern_is_refused_in_one_line() {
        let mut names = Names::default();
        let error = names.push_pattern("a(").expect_err("unclosed");
        let expected = "`a(` is not a usable regular expression: unclosed group";
        assert_eq!(error.to_string(), expected);
        assert!(names.push_pattern("a)|(?:b").is_err(), "half of it is ours");
        assert!(names.push_pattern("(a{1000}){1000}").is_err(), "too large");
    }
}
