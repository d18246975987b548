//! What rules are evaluated on. Everything is borrowed, and converted only when a rule reads it.

mod catalog;
mod column;
mod event;
mod kind;
mod properties;
mod read;
mod sample;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) use column::Column;
pub use event::{Alarm, Client, Connection, Delivery, Event, Message};
pub use kind::{EventKind, EventSet};
pub(crate) use properties::{Forwarded, forwarded, interval, original};
pub(crate) use read::read;
pub(crate) use sample::with_properties;

use crate::{Formats, Hook};

/// Rules can read only the environment variables with these prefixes. The first has priority.
const PREFIXES: [&str; 2] = ["SKEINVAR_", "EMQXVAR_"];

static NO_VARIABLES: Variables = Variables(BTreeMap::new());

/// What rules know about the world besides their event.
#[derive(Clone, Copy, Debug)]
pub struct Environment<'a> {
    /// The name of this node.
    pub node: &'a str,
    /// The current Unix time in nanoseconds.
    pub now_ns: i64,
    /// The offset of the local time zone from UTC.
    pub utc_offset_s: i32,
    /// What `getenv` reads.
    pub variables: &'a Variables,
    /// The schema registry and jq. Without them, their functions fail.
    pub formats: Option<&'a dyn Formats>,
    /// The plugins that `plugin_call` looks in.
    pub hooks: &'a [Arc<dyn Hook>],
    /// The index of the shard, or `usize::MAX` on other threads.
    pub thread: usize,
}

impl Default for Environment<'_> {
    /// The start of 2024 in UTC, on a node called `skein@127.0.0.1` without variables.
    fn default() -> Self {
        Self {
            node: "skein@127.0.0.1",
            now_ns: sample::TIME_MS * 1_000_000,
            utc_offset_s: 0,
            variables: &NO_VARIABLES,
            formats: None,
            hooks: &[],
            thread: usize::MAX,
        }
    }
}

/// The environment variables that rules may read.
#[derive(Clone, Default)]
pub struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Keeps those of `variables` whose name starts with `SKEINVAR_` or `EMQXVAR_`.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut kept = BTreeMap::new();
        for (name, value) in variables {
            if let Some(name) = name.strip_prefix(PREFIXES[0]) {
                kept.insert(name.to_owned(), value);
            } else if let Some(name) = name.strip_prefix(PREFIXES[1]) {
                kept.entry(name.to_owned()).or_insert(value);
            }
        }
        Self(kept)
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

impl core::fmt::Debug for Variables {
    /// Shows only the names, since the values may be secrets.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
