//! Keeps a source running.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::time::Instant;

use super::Status;
use super::backoff::Backoff;
use super::connector::ConnectionSlot;
use super::metrics::Counters;
use super::unit::Health;
use crate::contract::Inlet;
use crate::limits::PAUSE_MAX;
use crate::plan::SourcePlan;
use crate::{Host, SourceMessage};

/// A running source.
pub(super) struct Consumer {
    pub(super) plan: Arc<SourcePlan>,
    pub(super) slot: Arc<ConnectionSlot>,
    pub(super) host: Arc<dyn Host>,
    pub(super) counters: Arc<Counters>,
    pub(super) health: Health,
}

impl Consumer {
    pub(super) async fn run(self: Arc<Self>) {
        let (connector, source) = (&*self.slot.plan.connector, &self.plan.source);
        let mut backoff = Backoff::new(self.plan.header.health);
        loop {
            let connection = self.slot.connection().await;
            let since = Instant::now();
            tokio::select! {
                result = source.consume(connector, &connection, &*self) => {
                    let Err(reason) = result;
                    self.health.set(Status::Disconnected, &reason);
                    self.slot.request_check();
                }
                () = self.slot.lost(&connection) => self.health.set(Status::Connecting, ""),
            }
            if since.elapsed() > PAUSE_MAX {
                backoff = Backoff::new(self.plan.header.health);
            }
            backoff.pause().await;
        }
    }
}

#[async_trait]
impl Inlet for Consumer {
    fn name(&self) -> &str {
        self.plan.header.name()
    }

    fn ready(&self) {
        self.health.set(Status::Connected, "");
    }

    /// Retries here, because an origin without a session would not send the messages again.
    async fn deliver(&self, messages: Vec<SourceMessage>) -> Result<(), String> {
        let mut backoff = Backoff::new(self.plan.header.health);
        while let Err(reason) = self
            .host
            .ingest(&self.plan.header.id, messages.clone())
            .await
        {
            self.health.set(Status::Disconnected, &reason);
            backoff.pause().await;
        }
        self.ready();
        self.counters
            .update(|it| it.received += messages.len() as u64);
        Ok(())
    }
}
