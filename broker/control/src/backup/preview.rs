//! What an operator asks of a restore, and what that will return.

use core::fmt;

use broker_config::{ArchivedAccess, RestorePlan};
use serde::{Deserialize, Serialize};

use super::selection::Selection;

/// What has happened. It decides what a restore returns.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreReason {
    /// Something was deleted or changed. Access control stays as it is.
    Mistake,
    /// The broker has lost its data. Everything returns, and it is the real broker.
    LostDisk,
    /// A backup is tested. Everything returns, in an unconfirmed copy.
    Drill,
    /// A standby takes over. Everything returns, in a copy that the operator then confirms.
    LostSite,
}

/// An operator's decision. It is stored until the start that carries it out.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct RestoreRequest {
    /// `None`: a lost site if a broker without run-time settings, sessions and MQTT users gets another's archive, and otherwise a mistake.
    pub reason: Option<RestoreReason>,
    /// Whether accounts, users, ACL rules, bans, tenants and access settings return to the state of the archive.
    pub include_access: bool,
}

/// What becomes of the archived entries of a table that differ from the present ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EntryCounts {
    /// They are added, or replace the present entry.
    pub restored: u64,
    /// They were deleted since, and do not return.
    pub still_deleted: u64,
    /// They were changed since, and keep their present value.
    pub kept: u64,
}

/// What a restore will return, and what not. It displays as lines for the operator.
#[derive(Clone, Debug)]
pub struct RestorePreview {
    /// The reason that was given, or its default.
    pub reason: RestoreReason,
    /// Whether the data directory has no data that the restore could replace.
    pub is_empty: bool,
    /// Whether the broker will be an unconfirmed copy.
    pub is_copy: bool,
    /// The run-time settings.
    pub settings: RestorePlan,
    /// Why none of the archive's settings return.
    pub settings_error: Option<String>,
    /// The MQTT users and devices.
    pub users: EntryCounts,
    /// The lists of ACL rules, one for each user or client.
    pub acl_rules: EntryCounts,
    /// The bans.
    pub bans: EntryCounts,
    /// The tenants whose limits or state change.
    pub tenants_changed: Vec<String>,
    /// The archived sessions of removed devices and tenants, which do not return.
    pub sessions_left_out: usize,
    pub(super) is_member: bool,
    pub(super) access: ArchivedAccess,
    /// It has seen nothing of the archive yet.
    pub(super) selection: Selection,
}

impl RestorePreview {
    /// Whether deleted accounts and old passwords return.
    #[must_use]
    pub fn restores_access(&self) -> bool {
        self.access != ArchivedAccess::Ignore
    }

    fn tables(&self) -> [(&'static str, EntryCounts); 3] {
        [
            ("MQTT users", self.users),
            ("lists of ACL rules", self.acl_rules),
            ("bans", self.bans),
        ]
    }

    /// What the operator does next.
    fn advice(&self) -> Option<&'static str> {
        let leaves_deleted = !self.settings.still_deleted.is_empty()
            || self.tables().iter().any(|it| it.1.still_deleted > 0);
        let offer = "To bring back deleted accounts, users, ACL rules and listeners too, add `--include-access`.";
        (leaves_deleted && !self.restores_access() && !self.is_member).then_some(offer)
    }
}

impl fmt::Display for EntryCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            (self.restored, "restored"),
            (self.still_deleted, "still deleted"),
            (self.kept, "kept as changed since"),
        ];
        let found = counts.into_iter().filter(|it| it.0 > 0);
        let parts: Vec<_> = found.map(|(count, how)| format!("{count} {how}")).collect();
        f.write_str(&parts.join(", "))
    }
}

impl fmt::Display for RestorePreview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty {
            "sessions, retained messages and files: restored\n"
        } else {
            "sessions with their queues, retained messages and files: replaced by the archive's of the same name\n"
        })?;
        if let count @ 1.. = self.sessions_left_out {
            writeln!(
                f,
                "sessions of removed devices and tenants: {count} left out"
            )?;
        }
        for (title, counts) in self.tables() {
            if counts != EntryCounts::default() {
                writeln!(f, "{title}: {counts}")?;
            }
        }
        if !self.tenants_changed.is_empty() {
            let names = self.tenants_changed.join(", ");
            writeln!(f, "tenants whose plan or state changes: {names}")?;
        }
        if let Some(reason) = &self.settings_error {
            writeln!(f, "no setting of the archive returns: {reason}")?;
        }
        write!(f, "{}", self.settings)?;
        if let Some(advice) = self.advice() {
            writeln!(f, "{advice}")?;
        }
        if self.is_copy {
            f.write_str(
                "This is an unconfirmed copy: it connects to no outside system, and does not join the original's cluster.\n",
            )?;
        }
        if self.is_copy && self.reason != RestoreReason::Drill {
            f.write_str("If it replaces the original, check its connectors, and run `skein data confirm`.\n")?;
        }
        Ok(())
    }
}
