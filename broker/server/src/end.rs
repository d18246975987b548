//! The end of the broker: its clients, then its place in the cluster, then its shards.

use core::pin::pin;
use core::time::Duration;

use anyhow::{Context as _, bail};
use broker_control::Control;
use shard_runtime::{EndError, StopSignal};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::signals::Signals;

/// What the shards may take beyond their grace before they are ended by force.
const GRACE_MARGIN: Duration = Duration::from_secs(2);

/// What shards that are ended by force and their store may take before the process ends under them.
const HALT_TIME: Duration = Duration::from_secs(1);

/// How often to look whether the clients have gone.
const LOOK: Duration = Duration::from_millis(5);

/// Why the end is not the one that was asked for.
pub(crate) const BY_SECOND_SIGNAL: &str = "stopped immediately by a second signal";

/// What an end in peace needs.
pub(crate) struct End<'a> {
    pub(crate) stop: &'a StopSignal,
    /// Time that clients get.
    pub(crate) grace: Duration,
    /// The shards' threads.
    pub(crate) ended: &'a mut JoinHandle<Result<(), EndError>>,
    /// A second signal ends everything at once.
    pub(crate) signals: &'a mut Signals,
}

impl End<'_> {
    /// Ends the shards, and leaves the cluster as soon as they have no clients: what those have published is acknowledged
    /// when the other nodes have it, and they give up a node that leaves.
    pub(crate) async fn come(self, control: &Control) -> anyhow::Result<()> {
        let stop = self.stop;
        let mut stopped = pin!(self.stop_shards());
        let early = tokio::select! {
            result = &mut stopped => Some(result),
            () = without_clients(stop) => None,
        };
        control.leave_cluster().await;
        match early {
            Some(result) => result,
            None => stopped.await,
        }
    }

    /// Stops the shards within `grace`, or at once when a second signal comes.
    async fn stop_shards(self) -> anyhow::Result<()> {
        self.stop.stop();
        let reason = tokio::select! {
            result = &mut *self.ended => {
                joined(result)?;
                info!(code = "broker_stopped", "Skein has stopped");
                return Ok(());
            }
            signal = self.signals.next() => {
                info!(code = "broker_halted", signal, "Skein is stopping immediately");
                BY_SECOND_SIGNAL
            }
            () = sleep(self.grace + GRACE_MARGIN) => {
                "the shards did not stop within `shutdown.grace_period`"
            }
        };
        self.stop.halt();
        // Whatever they say now, the end is not the one that was asked for.
        _ = timeout(HALT_TIME, self.ended).await;
        bail!(reason)
    }
}

async fn without_clients(stop: &StopSignal) {
    while !stop.are_clients_gone() {
        sleep(LOOK).await;
    }
}

/// The end of the shards' threads as a result of ours.
pub(crate) fn joined(result: Result<Result<(), EndError>, JoinError>) -> anyhow::Result<()> {
    Ok(result.context("wait for the shards")??)
}
