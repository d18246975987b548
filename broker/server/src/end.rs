//! Graceful shutdown: disconnect clients, leave the cluster, stop the shards.

use core::pin::pin;
use core::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use broker_control::Control;
use broker_integration::Integration;
use shard_runtime::{EndError, StopSignal};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{sleep, timeout};
use tracing::{error, info};

use crate::service;
use crate::signals::Signals;

/// Time beyond the grace period before the shards are halted.
const GRACE_MARGIN: Duration = Duration::from_secs(2);

/// Time that halted shards and the store get before the process exits.
const HALT_TIME: Duration = Duration::from_secs(1);

/// Time that [`prepare_shutdown`] gets after a disk failure, when it may wait for writes that never complete.
const FAILED_PREPARE_TIME: Duration = Duration::from_secs(1);

/// Time for storing the usage of tenants, in case the disk hangs.
const USAGE_STORE_TIME: Duration = Duration::from_secs(5);

/// Time in which probes and pending API requests are still answered, before the exit after a disk failure.
const API_DRAIN_TIME: Duration = Duration::from_secs(1);

/// Interval at which to check whether all clients have disconnected.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Interval at which to check that the shutdown makes progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Time beyond the grace period that the service manager is asked to wait after any progress. It includes the exit of the process.
const SERVICE_MARGIN: Duration = Duration::from_mins(1);

/// The error message of a forced shutdown.
pub(crate) const BY_SECOND_SIGNAL: &str = "stopped immediately by a second signal";

/// The state needed for a graceful shutdown.
pub(crate) struct Shutdown<'a> {
    pub(crate) stop: &'a StopSignal,
    /// The time that the shutdown may go without progress.
    pub(crate) grace: Duration,
    /// The shards' threads.
    pub(crate) ended: &'a mut JoinHandle<Result<(), EndError>>,
    /// A second signal forces the shutdown.
    pub(crate) signals: &'a mut Signals,
}

impl Shutdown<'_> {
    /// Stops the shards, and leaves the cluster once they have no clients. Leaving earlier would
    /// strand publishes whose acknowledgements depend on other nodes.
    pub(crate) async fn execute(self, control: &Control) -> anyhow::Result<()> {
        let stop = self.stop;
        let mut stopped = pin!(self.stop_shards());
        let early = tokio::select! {
            result = &mut stopped => Some(result),
            () = until_clients_gone(stop) => None,
        };
        // The ended connections are counted by now, and the other nodes still copy the totals.
        _ = timeout(USAGE_STORE_TIME, control.flush_tenant_usage()).await;
        control.leave_cluster().await;
        match early {
            Some(result) => result,
            None => stopped.await,
        }
    }

    /// Shuts down a copy that was confirmed, and asks for the restart that ends its hold.
    pub(crate) async fn after_confirmation(
        self,
        control: &Control,
        integration: &Integration,
    ) -> anyhow::Result<()> {
        info!(
            code = "copy_confirmed",
            "This copy is confirmed as the real broker, and restarts"
        );
        prepare_shutdown(control, integration).await;
        control.stop_sampling();
        self.execute(control).await?;
        let reason = "the confirmed copy connects to outside systems at its next start";
        Err(anyhow!(service::Restart(reason)))
    }

    /// Shuts down, and returns the error to exit with. After a failed fsync the kernel may have dropped the pages, so
    /// only the recovery at the next start brings memory and disk into agreement.
    pub(crate) async fn after_disk_failure(
        self,
        control: &Control,
        integration: &Integration,
        cause: &str,
    ) -> anyhow::Error {
        error!(
            code = "disk_failed",
            cause, "Skein is stopping after a disk error, and needs a restart"
        );
        _ = timeout(FAILED_PREPARE_TIME, prepare_shutdown(control, integration)).await;
        // The disk error is the one to report.
        _ = self.execute(control).await;
        sleep(API_DRAIN_TIME).await;
        anyhow!("{cause}; check the disk, and start the broker again")
    }

    /// Stops the shards gracefully, or at once when they stall or a second signal comes.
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
            () = until_stalled(self.stop, self.grace) => {
                "the shards did not stop within `shutdown.grace_period`"
            }
        };
        self.stop.halt();
        // The shutdown has failed regardless of their result.
        _ = timeout(HALT_TIME, self.ended).await;
        bail!(reason)
    }
}

/// Stops shards that have served no client, and returns the `error` that is the reason.
pub(crate) async fn halt(
    stop: &StopSignal,
    ended: JoinHandle<Result<(), EndError>>,
    error: anyhow::Error,
) -> anyhow::Error {
    stop.halt();
    _ = ended.await;
    error
}

/// Reports the shutdown, and completes the work that needs running shards.
pub(crate) async fn prepare_shutdown(control: &Control, integration: &Integration) {
    service::stopping();
    control.set_ready(false);
    control.hand_over().await;
    tokio::join!(
        integration.stop(),
        control.flush_discard_log(),
        control.flush_presence()
    );
}

/// Returns once the shards have made no progress for longer than `grace`. Until then, it extends the service manager's timeout.
async fn until_stalled(stop: &StopSignal, grace: Duration) {
    let (mut seen, mut stalled) = (0, Duration::ZERO);
    while stalled < grace + GRACE_MARGIN {
        sleep(PROGRESS_INTERVAL).await;
        let progress = stop.progress();
        if progress == seen {
            stalled += PROGRESS_INTERVAL;
        } else {
            (seen, stalled) = (progress, Duration::ZERO);
            service::extend_timeout(grace + SERVICE_MARGIN);
        }
    }
}

async fn until_clients_gone(stop: &StopSignal) {
    while !stop.are_clients_gone() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Flattens the result of joining the shard threads.
pub(crate) fn joined(result: Result<Result<(), EndError>, JoinError>) -> anyhow::Result<()> {
    Ok(result.context("wait for the shards")??)
}
