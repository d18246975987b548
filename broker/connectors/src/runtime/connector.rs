//! Keeps a connector connected, and shares its connection.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::backoff::{Backoff, within};
use super::unit::Health;
use super::{Status, lock};
use crate::contract::{Identity, SourceSettings};
use crate::kind::AnyConnection;
use crate::limits::{PAUSE_FIRST, PAUSE_MAX, UNSTABLE_PERIOD};
use crate::plan::{ConnectorPlan, Plan};

/// A running connector, as its actions and sources see it.
pub(super) struct ConnectionSlot {
    pub(super) plan: Arc<ConnectorPlan>,
    pub(super) health: Health,
    pub(super) sources: watch::Sender<SourceSettings>,
    connection: watch::Sender<Option<AnyConnection>>,
    check_requested: Notify,
    failed_connects: AtomicU64,
    /// When the connection was last lost, unless connecting has failed since.
    lost_at: Mutex<Option<Instant>>,
}

impl ConnectionSlot {
    pub(super) fn new(plan: Arc<ConnectorPlan>) -> Self {
        Self {
            plan,
            health: Health::default(),
            sources: watch::Sender::default(),
            connection: watch::Sender::new(None),
            check_requested: Notify::new(),
            failed_connects: AtomicU64::new(0),
            lost_at: Mutex::default(),
        }
    }

    /// Tells the connection which sources of `plan` use it.
    pub(super) fn set_sources(&self, plan: &Plan) {
        let sources = plan.sources.values();
        let own = sources.filter(|it| it.connector.header.id == self.plan.header.id);
        let settings = own.map(|it| (it.header.name().to_owned(), it.header.shown.clone()));
        self.sources.send_replace(settings.collect());
    }

    /// Waits until there is a connection.
    pub(super) async fn connection(&self) -> AnyConnection {
        if let Some(connection) = &*self.connection.borrow() {
            return Arc::clone(connection);
        }
        let mut changes = self.connection.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            if let Some(connection) = current {
                return connection;
            }
            _ = changes.changed().await;
        }
    }

    /// Waits until `connection` has been given up.
    pub(super) async fn lost(&self, connection: &AnyConnection) {
        let is_same = |current: &AnyConnection| Arc::ptr_eq(current, connection);
        let mut changes = self.connection.subscribe();
        _ = changes
            .wait_for(|it| !it.as_ref().is_some_and(is_same))
            .await;
    }

    /// How often connecting has failed. When this grows, the target was down for all messages.
    pub(super) fn failed_connects(&self) -> u64 {
        self.failed_connects.load(Relaxed)
    }

    /// Asks for a health check ahead of time.
    pub(super) fn request_check(&self) {
        self.check_requested.notify_one();
    }

    /// Whether the target has recently closed a connection although it is up. A message may be the cause.
    pub(super) fn is_unstable(&self) -> bool {
        lock(&self.lost_at).is_some_and(|at| at.elapsed() < UNSTABLE_PERIOD)
    }

    /// Asks for a health check. On an unstable connection it waits for the result, so that the next request does not fail too.
    pub(super) async fn check_after_failure(&self, connection: &AnyConnection) {
        self.request_check();
        if self.is_unstable()
            && within(PAUSE_MAX, self.plan.connector.health(connection))
                .await
                .is_err()
        {
            _ = timeout(PAUSE_MAX, self.lost(connection)).await;
        }
    }

    pub(super) async fn run(self: Arc<Self>, identity: Identity) {
        let options = self.plan.header.health;
        let mut backoff = Backoff::new(options);
        // The connection must be dropped inside the runtime, also when this task is aborted.
        let _close = Close(&self);
        loop {
            let reason = match open(&self.plan, &identity).await {
                Ok(connection) => {
                    let since = Instant::now();
                    self.health.set(Status::Connected, "");
                    self.connection.send_replace(Some(Arc::clone(&connection)));
                    let reason = self.watch(&connection).await;
                    self.connection.send_replace(None);
                    *lock(&self.lost_at) = Some(Instant::now());
                    if since.elapsed() > PAUSE_MAX {
                        backoff = Backoff::new(options);
                    }
                    reason
                }
                Err(reason) => {
                    self.failed_connects.fetch_add(1, Relaxed);
                    *lock(&self.lost_at) = None;
                    reason
                }
            };
            self.health.set(Status::Disconnected, &reason);
            backoff.pause().await;
        }
    }

    /// Runs health checks until one fails, and returns why.
    async fn watch(&self, connection: &AnyConnection) -> String {
        let options = self.plan.header.health;
        loop {
            tokio::select! {
                () = sleep(options.health_check_interval.0) => {}
                // The pause joins the requests of many failing batches into one check.
                () = self.check_requested.notified() => sleep(PAUSE_FIRST).await,
            }
            let check = self.plan.connector.health(connection);
            if let Err(reason) = within(options.health_check_timeout.0, check).await {
                return reason;
            }
        }
    }
}

struct Close<'a>(&'a ConnectionSlot);

impl Drop for Close<'_> {
    fn drop(&mut self) {
        self.0.connection.send_replace(None);
    }
}

/// Connects, and runs the first health check.
pub(super) async fn open(
    plan: &ConnectorPlan,
    identity: &Identity,
) -> Result<AnyConnection, String> {
    within(plan.header.health.health_check_timeout.0, async {
        let connection = plan.connector.open(identity).await?;
        plan.connector.health(&connection).await?;
        Ok(connection)
    })
    .await
}
