//! Compares an archive with the present users, ACL rules, bans and tenants, and selects what a restore takes of it.

use core::ops::ControlFlow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{io, str};

use broker_access::BannedBy;
use store_archive::{Attachment, Item};
use store_model::{Family, Stored};
use store_rocks::KvTable;
use wire_message::ClientId;

use super::preview::EntryCounts;
use crate::access::{Ban, TenantRecord, TenantState, TenantStore};

/// The folders of the built-in database's tables, in the order of [`crate::DynamicAccess::maps`].
const TABLES: [&str; 4] = ["users", "bans", "rules", TENANTS];

pub(super) const TENANTS: &str = "tenants";

/// How the tables begin in which an archive holds a cluster's sessions. A key is a family's tag, and then that of a record.
const PARTITIONS: &str = "imports/";

/// The families whose keys begin with the number of a session.
const OF_SESSION: [Family; 5] = [
    Family::Sessions,
    Family::Queue,
    Family::Flight,
    Family::Receipts,
    Family::Streams,
];

/// The present tables of [`TABLES`], where they exist.
pub(super) struct Tables<'t>(pub(super) [Option<&'t KvTable>; 4]);

/// Sees the items of an archive in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    replaces_entries: bool,
    /// The client IDs of revoked devices, and the prefixes of those of removed tenants.
    removed: BTreeSet<String>,
    /// The present table of tenants.
    tenants: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The table of partitions that is being read, or nothing for the archive's own records.
    source: String,
    /// The numbers of the sessions of that source that are left out.
    skipped: BTreeSet<[u8; 8]>,
    /// The client IDs of all sessions that are left out.
    pub(super) left_out: BTreeSet<String>,
    pub(super) tenants_changed: Vec<String>,
    /// The rows of totals in which the archive has more than the present table. The caller writes them.
    pub(super) raised_totals: Vec<(Vec<u8>, Vec<u8>)>,
}

/// Opens the tables of a stopped broker.
pub(super) fn open_tables(data_dir: &Path) -> io::Result<[Option<KvTable>; 4]> {
    let mut tables = [const { None }; 4];
    for (table, name) in tables.iter_mut().zip(TABLES) {
        let folder = data_dir.join(name);
        let opened = folder.is_dir().then(|| KvTable::open_to_read(&folder));
        *table = opened.transpose().map_err(io::Error::other)?;
    }
    Ok(tables)
}

/// Whether a key is neither a table's header nor its replication metadata.
fn is_data(key: &[u8]) -> bool {
    !key.is_empty() && str::from_utf8(key).is_ok()
}

fn for_each_entry(table: Option<&KvTable>, mut visit: impl FnMut(&[u8], &[u8])) -> io::Result<()> {
    let mut visit = |key: &[u8], value: &[u8]| {
        if !is_data(key) {
            return ControlFlow::Break(());
        }
        visit(key, value);
        ControlFlow::Continue(())
    };
    let walked = table.map_or(Ok(()), |it| it.walk(&[], &mut visit));
    walked.map_err(io::Error::other)
}

fn prefix_of_tenant(name: &[u8]) -> Option<String> {
    ClientId::of_tenant(str::from_utf8(name).ok()?, "").map(|it| it.to_string())
}

impl Tables<'_> {
    pub(super) fn user_count(&self) -> io::Result<u64> {
        let mut count = 0;
        for_each_entry(self.0[0], |_, _| count += 1)?;
        Ok(count)
    }

    /// Adds an archived entry to the `counts` of users, bans and ACL rules.
    pub(super) fn count(
        &self,
        item: &Item<'_>,
        replaces_entries: bool,
        counts: &mut [EntryCounts; 3],
    ) -> io::Result<()> {
        let &Item::Attachment(Attachment::Entry { path, key, value }) = item else {
            return Ok(());
        };
        let mut all = TABLES.into_iter().zip(self.0).zip(counts);
        let Some(((_, table), counts)) = all.find(|it| it.0.0 == path && is_data(key)) else {
            return Ok(());
        };
        let find = |key: &[u8]| {
            let found = table.map_or(Ok(None), |it| it.find(key));
            found.map_err(io::Error::other)
        };
        let version = [&[KvTable::VERSION_PREFIX][..], key].concat();
        match find(key)? {
            Some(present) if present == value => {}
            Some(_) if !replaces_entries => counts.kept += 1,
            None if !replaces_entries && find(&version)?.is_some() => counts.still_deleted += 1,
            Some(_) | None => counts.restored += 1,
        }
        Ok(())
    }
}

impl Selection {
    pub(super) fn new(tables: &Tables<'_>, replaces_entries: bool) -> io::Result<Self> {
        let [_, bans, _, tenants] = tables.0;
        let mut selection = Self {
            replaces_entries,
            ..Self::default()
        };
        for_each_entry(bans, |_, text| {
            let ban = Ban::read(text).filter(|it| it.by == BannedBy::ClientId);
            let revoked = ban
                .filter(Ban::is_revocation)
                .map(|it| String::from(it.who));
            selection.removed.extend(revoked);
        })?;
        for_each_entry(tenants, |key, value| {
            let record = serde_json::from_slice::<TenantRecord>(value);
            if record.is_ok_and(|it| it.state != TenantState::Active) {
                selection.removed.extend(prefix_of_tenant(key));
            }
            selection.tenants.insert(key.to_vec(), value.to_vec());
        })?;
        Ok(selection)
    }

    /// Whether the restore takes this item as it is.
    pub(super) fn takes(&mut self, item: &Item<'_>) -> bool {
        match *item {
            Item::Attachment(Attachment::Entry { path, key, value }) => {
                if path == TENANTS {
                    return self.takes_tenant_row(key, value);
                }
                let parts = key.split_first().filter(|_| path.starts_with(PARTITIONS));
                let record = parts.and_then(|(tag, key)| Some((Family::from_tag(*tag)?, key)));
                record.is_none_or(|(family, key)| self.takes_record(path, family, key, value))
            }
            Item::Record {
                family, key, value, ..
            } => self.takes_record("", family, key, value),
            Item::Attachment(Attachment::File { .. }) | Item::End => true,
        }
    }

    fn takes_tenant_row(&mut self, key: &[u8], archived: &[u8]) -> bool {
        let present = self.tenants.get(key);
        if let Some(present) = present
            && let Some(totals) = TenantStore::larger_totals(present, archived)
        {
            let raised = (totals != *present).then(|| (key.to_vec(), totals));
            self.raised_totals.extend(raised);
            return false;
        }
        let plan = |text: &[u8]| {
            let record = serde_json::from_slice::<TenantRecord>(text).ok();
            record.map(|it| (it.limits, it.state))
        };
        if let Some(then) = plan(archived).filter(|_| is_data(key))
            && (self.replaces_entries || present.is_none())
            && present.and_then(|it| plan(it)).unwrap_or_default() != then
        {
            let name = String::from_utf8_lossy(key).into_owned();
            self.tenants_changed.push(name);
            if let Some(prefix) = prefix_of_tenant(key) {
                self.removed.remove(&prefix);
            }
        }
        true
    }

    fn takes_record(&mut self, source: &str, family: Family, key: &[u8], value: &[u8]) -> bool {
        if !self.removed.is_empty() && matches!(family, Family::Retained | Family::Delayed) {
            return !matches!(
                Stored::decode(family, key, value),
                Ok(Stored::Retained(body) | Stored::Replica(body, _) | Stored::Delayed(_, body))
                    if self.is_of_removed_tenant(body.topic.as_str())
            );
        }
        let is_of_session = !self.removed.is_empty() && OF_SESSION.contains(&family);
        let Some(number) = key.first_chunk().filter(|_| is_of_session) else {
            return true;
        };
        if self.source != source {
            source.clone_into(&mut self.source);
            self.skipped.clear();
        }
        if family == Family::Sessions
            && let Ok(Stored::Session(_, session)) = Stored::decode(family, key, value)
            && self.is_removed(session.client)
        {
            self.skipped.insert(*number);
            self.left_out.insert(session.client.to_owned());
        }
        !self.skipped.contains(number)
    }

    fn is_of_removed_tenant(&self, topic: &str) -> bool {
        let mounted = topic.strip_prefix("tenants/");
        let parts = mounted.and_then(|it| it.split_once('/'));
        let prefix = parts.and_then(|(name, _)| prefix_of_tenant(name.as_bytes()));
        prefix.is_some_and(|it| self.removed.contains(&it))
    }

    fn is_removed(&self, client: &str) -> bool {
        let prefix = ClientId::within_tenant(client).and_then(|own| client.strip_suffix(own));
        self.removed.contains(client) || prefix.is_some_and(|it| self.removed.contains(it))
    }
}
