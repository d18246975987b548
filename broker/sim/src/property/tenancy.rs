//! The properties of a run with tenants.

use super::{Excuses, check_deliveries, check_order};
use crate::history::History;
use crate::known_fault::{Findings, KnownFault};
use crate::stats::TenancyStats;
use crate::tenancy::Scenario;
use crate::violation::Checked;

/// Checks a history. The modules `tenants`, `access` and `commands` have its clauses.
pub(crate) struct TenancyOracle<'a> {
    pub(crate) history: &'a History,
    pub(crate) scenario: Scenario,
    pub(crate) findings: &'a mut Findings,
    pub(crate) stats: &'a mut TenancyStats,
}

impl TenancyOracle<'_> {
    /// Checks all properties at the end of a run.
    pub(crate) fn check(&mut self, excuses: Excuses) -> Checked {
        self.check_tenants()?;
        self.check_received()?;
        self.check_access()?;
        self.check_commands(excuses)?;
        let excuses = Excuses {
            has_small_queues: self.scenario.has_limit(),
            ..excuses
        };
        check_deliveries(self.history, excuses)?;
        if excuses.is_cluster && excuses.has_small_queues {
            // A message that a full queue has dropped may be stored again for a new leader, after later ones.
            return Ok(());
        }
        check_order(self.history, excuses)
    }

    /// Enforces a clause, unless its situation is that of a known fault.
    pub(super) fn enforce(&mut self, clause: Checked, unless: Option<KnownFault>) -> Checked {
        let Some(fault) = unless else {
            return clause;
        };
        self.findings.record(fault, clause);
        Ok(())
    }
}
