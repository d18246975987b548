//! What all nodes must answer or do for tenants.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use axum::Router;
use tokio::task::spawn_blocking;

use super::BrokerHandle;
use super::peers::{self, Peers};
use crate::access::{TenantRecord, TenantState, TenantStore, TenantUsage};
use crate::admin::configuration::NodeFailure;
use crate::cluster::Table;

/// The route that takes names, and returns a [`TenantUsage`] for each.
const USAGE: &str = "/node/tenants/usage";

/// The route that takes a name and its [`TenantRecord`], and returns once that is in force.
const RECORD: &str = "/node/tenants/record";

/// The route that returns the node's number of delayed messages of each tenant with a limit on them.
const DELAYED: &str = "/node/tenants/delayed";

/// How long another node may take to read.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// How long it may take to write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

impl BrokerHandle {
    /// The tenants, if they are isolated.
    #[must_use]
    pub fn tenants(&self) -> Option<Arc<TenantStore>> {
        self.0.access.dynamic.tenants.clone()
    }

    /// The usage of these tenants on all nodes, and the nodes that did not answer. Their stored totals are included.
    pub async fn tenant_usage(&self, names: &[Box<str>]) -> (Vec<TenantUsage>, Vec<NodeFailure>) {
        let (mut all, mut peers) = (self.local_usage(names), Peers::of(self));
        let answers: Vec<Vec<TenantUsage>> = peers.ask(USAGE, names, READ_TIMEOUT).await;
        for answer in answers {
            for (usage, other) in all.iter_mut().zip(answer) {
                usage.merge(other);
            }
        }
        (all, peers.failed)
    }

    /// Takes a tenant to a later state of its removal, and returns the nodes that have failed.
    ///
    /// Each node stores the record itself: until replication brought it, a client could start a new session there.
    ///
    /// # Errors
    ///
    /// If this node can't store it.
    pub async fn retire_tenant(
        &self,
        name: &str,
        state: TenantState,
    ) -> io::Result<Vec<NodeFailure>> {
        let record = TenantRecord {
            state,
            ..TenantRecord::default()
        };
        let (request, mut peers) = ((name.to_owned(), record), Peers::of(self));
        let lock = self.lock_table(Table::Tenants).await;
        self.store_tenant(request.clone()).await?;
        drop(lock);
        peers.ask::<()>(RECORD, &request, WRITE_TIMEOUT).await;
        Ok(peers.failed)
    }

    /// Learns how many delayed messages the other nodes hold, so that a tenant's limit counts for the cluster.
    pub(crate) async fn exchange_delayed_counts(&self, store: &TenantStore) {
        let limited = store.with_delayed_limit();
        if limited.is_empty() {
            return;
        }
        let answers: Vec<BTreeMap<Box<str>, u64>> =
            Peers::of(self).ask(DELAYED, &(), READ_TIMEOUT).await;
        for (name, tenant) in limited {
            tenant.set_delayed_elsewhere(answers.iter().filter_map(|it| it.get(name)).sum());
        }
    }

    /// The routes on which this node answers the others.
    pub(crate) fn tenant_routes(self) -> Router {
        let (reader, writer) = (self.clone(), self.clone());
        let usage = |names: Vec<Box<str>>| async move { Ok(reader.local_usage(&names)) };
        let record = |it: (String, TenantRecord)| async move { writer.store_tenant(it).await };
        let delayed = |(): ()| async move {
            let counts = self.tenants().map(|it| it.limited_delayed());
            Ok(counts.unwrap_or_default())
        };
        peers::route(USAGE, usage)
            .merge(peers::route(RECORD, record))
            .merge(peers::route(DELAYED, delayed))
    }

    fn local_usage(&self, names: &[Box<str>]) -> Vec<TenantUsage> {
        let usage = self.tenants().map(|store| store.usage(names));
        usage.unwrap_or_default()
    }

    async fn store_tenant(&self, (name, record): (String, TenantRecord)) -> io::Result<()> {
        let store = self.tenants();
        let store = store.ok_or_else(|| io::Error::other("it lacks `tenants.isolate`"))?;
        spawn_blocking(move || {
            store.set(&name, &record).map_err(io::Error::other)?;
            store.store_totals()
        })
        .await?
    }
}
