//! The alarm for the damage that a start has found in a database.

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::conditions::{Condition, State};

/// Reports of damage, each with the folder that holds it. Deleting that folder acknowledges the loss.
#[derive(Debug)]
pub(super) struct DataLossReports(Vec<(PathBuf, String)>);

impl DataLossReports {
    /// Only opening a database finds such damage, so the reports are read once.
    pub(super) fn read(data_dir: Option<&Path>) -> Self {
        Self(data_dir.map_or_default(store_rocks::damage_reports))
    }

    /// The alarm condition; `None` if every loss is acknowledged.
    pub(super) fn condition(&self) -> Option<Condition> {
        let open = self.0.iter().filter(|(folder, _)| folder.exists());
        let sentence = |(folder, report): &(PathBuf, String)| {
            format!("{report}; delete {} to clear this alarm", folder.display())
        };
        let sentences: Vec<_> = open.map(sentence).collect();
        (!sentences.is_empty()).then(|| Condition {
            name: "store_damaged".into(),
            state: State::Bad,
            delay: Duration::ZERO,
            message: sentences.join(". "),
            details: BTreeMap::from([("incidents".into(), sentences.len() as u64)]),
        })
    }
}
