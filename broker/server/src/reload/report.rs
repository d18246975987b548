//! What a reload or a change of the configuration has done.

use broker_config::{Config, Listener};
use broker_control::Risks;

/// The result of a reload or change.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Listeners that were added, removed or changed.
    pub(super) changed: Vec<String>,
    /// Overridden values of the file, likely mistakes, and effects on stored messages. Each gets a line.
    pub(super) notes: Vec<String>,
    /// What needs confirmation. Each gets a line.
    pub(super) risks: Risks,
    /// The keys that would get another value, in order; only for a dry run.
    pub(super) differing: Vec<String>,
    /// Keys that need a restart.
    pub(super) needs_restart: Vec<String>,
    /// The changed keys that do not reach connected clients.
    pub(super) for_new_connections: Option<String>,
    /// A note about edits to the file that have not been reloaded.
    pub(super) pending_edits: Option<String>,
    /// Whether this only describes what would happen.
    pub(super) is_dry_run: bool,
}

/// The names of listeners that are new, gone or different.
pub(super) fn changed_listeners(before: &Config, after: &Config) -> Vec<String> {
    // A listener may take its durability from its zone or from the store.
    let durability = |config: &Config, it: &Listener| config.listener_settings(it).durability;
    let is_as_durable = |it: &Listener| durability(before, it) == durability(after, it);
    let (before, after) = (&before.listeners.0, &after.listeners.0);
    let name = ToString::to_string;
    let same = |one: &&Listener, others: &[Listener]| others.contains(one) && is_as_durable(one);
    let new = after.iter().filter(|listener| !same(listener, before));
    let is_there = |one: &Listener| after.iter().any(|other| other.path() == one.path());
    let gone = before.iter().filter(|listener| !is_there(listener));
    new.chain(gone).map(name).collect()
}

impl core::fmt::Display for Report {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        if self.is_dry_run {
            f.write_str("dry run, nothing is applied; the result would be: ")?;
        }
        match &*self.changed {
            [] => f.write_str("configuration accepted, listeners unchanged")?,
            names => write!(f, "changed: {}", names.join(", "))?,
        }
        if let Some(keys) = &self.for_new_connections {
            write!(f, "; applies only to new connections: {keys}")?;
        }
        if !self.needs_restart.is_empty() {
            write!(
                f,
                "; takes effect at the next start: {}",
                self.needs_restart.join(", ")
            )?;
        }
        if let Some(pending_edits) = &self.pending_edits {
            write!(f, "; {pending_edits}")?;
        }
        let risks = self.risks.warnings(self.is_dry_run);
        let mut notes = risks.iter().chain(&self.notes);
        notes.try_for_each(|note| write!(f, "\nwarning: {note}"))
    }
}
