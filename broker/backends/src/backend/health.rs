//! Health checks, and the latest errors of a backend.

use broker_access::Breaker;

use super::{Backend, Shared, locked};
use crate::client::{self, BackendClient};
use crate::failure::{Failure, transport_failure};
use crate::runtime;

/// Length at which a server's error message is truncated.
const MESSAGE_BYTES_MAX: usize = 1024;

/// The results of the latest contacts with a server.
#[derive(Clone, Debug, Default)]
pub struct BackendHealth {
    /// Whether any request or health check has completed.
    pub is_checked: bool,
    /// Why the server is unavailable, if it is.
    pub outage: Option<String>,
    /// Why the latest response was unusable, if it was.
    pub request_error: Option<String>,
}

impl BackendHealth {
    pub(super) fn record(&mut self, failure: Option<&Failure>, is_breaker_open: bool) {
        self.is_checked = true;
        // A server can pass health checks while its requests fail.
        if failure.is_some() || !is_breaker_open {
            self.outage = failure.map(message);
        }
    }
}

/// The cause of a request error, for a client's denial. It omits a server's own text, which may quote the password.
pub(super) fn denial_cause(failure: &Failure) -> Box<str> {
    let cause = match failure {
        Failure::Reply(error) => error.to_string(),
        Failure::Response(status) | Failure::Unavailable(status) => format!("status {status}"),
        Failure::Refused(_) | Failure::Timeout | Failure::Transport(_) => {
            "see `backend_unusable` in the log".to_owned()
        }
    };
    cause[..cause.floor_char_boundary(MESSAGE_BYTES_MAX)].into()
}

impl Backend {
    /// The results of the latest contacts with the server.
    #[must_use]
    pub fn health(&self) -> BackendHealth {
        locked(&self.shared.health).clone()
    }

    /// Runs a health check on a new connection, and checks the columns of an SQL query. Blocks for up to the request timeout,
    /// and then until the server has ended the request.
    ///
    /// # Errors
    ///
    /// The error of the server or of the connection, or the column that is missing or unknown.
    pub fn probe(&self) -> Result<(), String> {
        let settings = &self.shared.settings;
        let runtime = runtime::build().map_err(|error| error.to_string())?;
        let result = runtime.block_on(async {
            let clients = client::pool(settings, 1);
            let mut client = clients.map_err(transport_failure)?.remove(0);
            let probe = client.probe(settings.sql_query.as_ref());
            let result = tokio::time::timeout(settings.timeout, probe).await;
            client.cancel().await;
            result.unwrap_or(Err(Failure::Timeout))
        });
        // Do not wait for a name lookup that hangs.
        runtime.shutdown_background();
        result.map_err(|failure| message(&failure))
    }
}

impl Shared {
    /// Probes the server, so that an outage is detected before a client runs into it.
    pub(super) async fn check_health(&self, client: &mut dyn BackendClient) {
        // One check at a time, so that a hanging server ties up only one worker.
        let Ok(_guard) = self.health_check_lock.try_lock() else {
            return;
        };
        // Leave the first attempt after a back-off to a client's request, which is the better test.
        if !self.breaker().is_blocking(self.now()) {
            let failure = client.send(None, self.settings.timeout).await.err();
            let failure = failure.filter(|failure| !failure.is_request_error());
            self.update_breaker(failure.as_ref(), Breaker::record_health_check);
        }
    }
}

pub(super) fn message(failure: &Failure) -> String {
    let mut text = failure.to_string();
    text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
    text
}
