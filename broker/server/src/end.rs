//! Graceful shutdown: disconnect clients, leave the cluster, stop the shards.

use core::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use broker_control::Control;
use broker_integration::Integration;
use shard_runtime::{EndError, StopSignal};
use tokio::sync::Notify;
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
    /// strand publishes whose acknowledgements depend on other nodes. A second signal ends both at once.
    pub(crate) async fn execute(self, control: &Control) -> anyhow::Result<()> {
        let (stop, has_ended) = (self.stop, Notify::new());
        stop.stop();
        let shards = async {
            let result = stop_shards(stop, self.grace, &mut *self.ended).await;
            has_ended.notify_one();
            result
        };
        let leave = async {
            tokio::select! {
                () = has_ended.notified() => {}
                () = until_clients_gone(stop) => {}
            }
            // The ended connections are counted by now, and the other nodes still copy the totals.
            _ = timeout(USAGE_STORE_TIME, control.flush_tenant_usage()).await;
            control.leave_cluster().await;
        };
        let signal = tokio::select! {
            (result, ()) = async { tokio::join!(shards, leave) } => {
                result?;
                info!(code = "broker_stopped", "Skein has stopped");
                return Ok(());
            }
            signal = self.signals.next() => signal,
        };
        info!(
            code = "broker_halted",
            signal, "Skein is stopping immediately"
        );
        halt_shards(stop, self.ended).await;
        bail!(BY_SECOND_SIGNAL)
    }

    /// Shuts down, and asks for a restart.
    pub(crate) async fn restart(
        self,
        control: &Control,
        integration: &Integration,
        reason: &'static str,
    ) -> anyhow::Result<()> {
        prepare_shutdown(control, integration).await;
        control.stop_sampling();
        self.execute(control).await?;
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
}

/// Waits for the shards to stop gracefully, and halts them when they stall.
async fn stop_shards(
    stop: &StopSignal,
    grace: Duration,
    ended: &mut JoinHandle<Result<(), EndError>>,
) -> anyhow::Result<()> {
    tokio::select! {
        result = &mut *ended => return joined(result),
        () = until_stalled(stop, grace) => {}
    }
    halt_shards(stop, ended).await;
    bail!("the shards did not stop within `shutdown.grace_period`")
}

/// Stops the shards at once. The shutdown has failed regardless of their result.
async fn halt_shards(stop: &StopSignal, ended: &mut JoinHandle<Result<(), EndError>>) {
    stop.halt();
    // A handle must not be polled again after its result.
    if !ended.is_finished() {
        _ = timeout(HALT_TIME, ended).await;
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
