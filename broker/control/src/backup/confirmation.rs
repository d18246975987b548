//! The confirmation of a restore, or that a restored copy is the real broker. The broker then restarts.

use core::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

/// Time in which the response to a confirmation is sent, before the restart begins.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Delays the restart until it is dropped, so that the request can reach the other nodes first.
#[derive(Clone, Debug)]
pub struct RestartDelay {
    _receiver: watch::Receiver<bool>,
}

/// Whether this process has had a confirmation.
#[derive(Debug, Default)]
pub(crate) struct Confirmation(watch::Sender<bool>);

impl Confirmation {
    pub(crate) fn confirm(&self) -> RestartDelay {
        let delay = RestartDelay {
            _receiver: self.0.subscribe(),
        };
        self.0.send_replace(true);
        delay
    }

    /// Returns when the broker should restart.
    pub(crate) async fn until_answered(&self) {
        // Cannot fail: `self` owns the sender.
        _ = self.0.subscribe().wait_for(|it| *it).await;
        self.0.closed().await;
        sleep(RESPONSE_TIME).await;
    }
}
