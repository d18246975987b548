//! The client of a worker, which reuses its connection and reconnects on demand.

use core::time::Duration;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use broker_access::{Answer, Request, SqlTemplate};
use broker_net::CANCEL_TIMEOUT;

use crate::backend::BackendSettings;
use crate::failure::Failure;
use crate::http::Http;
use crate::ldap::Ldap;
use crate::service::Service;

/// The protocol of a backend. No method may block.
#[async_trait]
pub(crate) trait Driver: Send + Sync + 'static {
    /// An authenticated connection, or a handle to the driver's own pool.
    type Connection: Send;

    /// Whether the driver has its own pool, and replaces broken connections itself.
    const HAS_POOL: bool = false;

    /// Connects and authenticates.
    async fn connect(&self) -> Result<Self::Connection, Failure>;

    /// Checks that the server responds. The connection is discarded after a failure.
    async fn ping(&self, connection: &mut Self::Connection) -> Result<(), Failure>;

    /// The result columns of an SQL statement, which is prepared but not executed. `None` if the server cannot tell.
    async fn columns(
        &self,
        _connection: &mut Self::Connection,
        _statement: &str,
    ) -> Result<Option<Vec<String>>, Failure> {
        Ok(None)
    }

    /// Executes a request. The connection is discarded after a failure. `timeout` is for the server's own time limit.
    async fn execute(
        &self,
        connection: &mut Self::Connection,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure>;

    /// Closes a connection whose request was given up, and ends that request on the server. For most protocols,
    /// dropping the connection does both.
    async fn cancel(&self, _connection: Self::Connection) {}
}

/// The client through which one worker reaches the server, with the type of its driver erased.
#[async_trait]
pub(crate) trait BackendClient: Send {
    /// Checks a new connection, and the result columns of `query`. The caller sets the time limit.
    async fn probe(&mut self, query: Option<&SqlTemplate>) -> Result<(), Failure>;

    /// Executes a request within `timeout`. `None` is a health check, which answers [`Answer::Ignore`].
    async fn send(
        &mut self,
        request: Option<&Request>,
        timeout: Duration,
    ) -> Result<Answer, Failure>;

    /// Ends the last request on the server if it has timed out, within [`CANCEL_TIMEOUT`].
    async fn cancel(&mut self);
}

/// Creates `size` clients for one runtime, without connecting yet.
pub(crate) fn pool(
    settings: &BackendSettings,
    size: usize,
) -> io::Result<Vec<Box<dyn BackendClient>>> {
    Ok(match &settings.service {
        Service::Http(server) => clients(Http::new(server, size)?, size),
        Service::Ldap(server) => clients(Ldap::new(server), size),
        #[cfg(feature = "databases")]
        Service::Database(database) => database.pool(size, settings.timeout)?,
    })
}

/// Creates `count` clients that share `driver`.
pub(crate) fn clients(driver: impl Driver, count: usize) -> Vec<Box<dyn BackendClient>> {
    let driver = Arc::new(driver);
    let client = |_| -> Box<dyn BackendClient> {
        Box::new(Reconnecting {
            driver: Arc::clone(&driver),
            idle: None,
            busy: None,
        })
    };
    (0..count).map(client).collect()
}

/// A driver and its connection between two requests.
struct Reconnecting<D: Driver> {
    driver: Arc<D>,
    idle: Option<D::Connection>,
    /// The connection of a request that has no response yet.
    busy: Option<D::Connection>,
}

#[async_trait]
impl<D: Driver> BackendClient for Reconnecting<D> {
    async fn probe(&mut self, query: Option<&SqlTemplate>) -> Result<(), Failure> {
        let driver = &self.driver;
        let connection = driver.connect().await?;
        let connection = self.busy.insert(connection);
        driver.ping(connection).await?;
        let Some(query) = query else {
            return Ok(());
        };
        let columns = driver.columns(connection, query.statement()).await?;
        if let Some(columns) = columns {
            query.check_columns(&columns)?;
        }
        Ok(())
    }

    async fn send(
        &mut self,
        request: Option<&Request>,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let attempts = async {
            if let Some(connection) = self.idle.take() {
                match self.send_on(connection, request, timeout).await {
                    // The server may have closed the idle connection.
                    Err(Failure::Transport(_)) if !D::HAS_POOL => {}
                    result => return result,
                }
            }
            let connection = self.driver.connect().await?;
            self.send_on(connection, request, timeout).await
        };
        let result = tokio::time::timeout(timeout, attempts).await;
        result.unwrap_or(Err(Failure::Timeout))
    }

    async fn cancel(&mut self) {
        if let Some(connection) = self.busy.take() {
            _ = tokio::time::timeout(CANCEL_TIMEOUT, self.driver.cancel(connection)).await;
        }
    }
}

impl<D: Driver> Reconnecting<D> {
    /// Keeps the connection only after a success, so that a late response cannot answer another request.
    async fn send_on(
        &mut self,
        connection: D::Connection,
        request: Option<&Request>,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let driver = &self.driver;
        let connection = self.busy.insert(connection);
        let answer = if let Some(request) = request {
            driver.execute(connection, request, timeout).await
        } else {
            driver.ping(connection).await.map(|()| Answer::Ignore)
        };
        self.idle = self.busy.take().filter(|_| answer.is_ok());
        answer
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};
    use std::sync::{Mutex, PoisonError};

    use super::*;
    use crate::runtime::{self, LOOKUP_THREADS_MAX};

    /// A driver whose name lookups block until the test releases them.
    struct Unresolved(Mutex<Vec<Receiver<()>>>);

    #[async_trait]
    impl Driver for Unresolved {
        type Connection = ();

        async fn connect(&self) -> Result<(), Failure> {
            let release = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
            let lookup = tokio::task::spawn_blocking(move || _ = release.map(|it| it.recv()));
            lookup.await.map_err(|error| Failure::transport(&error))
        }

        async fn ping(&self, _connection: &mut ()) -> Result<(), Failure> {
            Ok(())
        }

        async fn execute(
            &self,
            _connection: &mut (),
            _: &Request,
            _: Duration,
        ) -> Result<Answer, Failure> {
            Ok(Answer::Ignore)
        }
    }

    #[test]
    fn a_blocked_name_lookup_times_out() {
        let (release, blocked): (Vec<_>, Vec<_>) =
            (0..LOOKUP_THREADS_MAX).map(|_| channel()).unzip();
        let runtime = runtime::build().expect("it starts");
        let mut client = clients(Unresolved(Mutex::new(blocked)), 1).remove(0);
        let form = broker_access::RequestSettings {
            url: "http://a/".to_owned(),
            ..broker_access::RequestSettings::default()
        };
        let template =
            broker_access::RequestTemplate::new(&form, broker_access::Purpose::Authentication);
        let request = Request::Http(
            template
                .ok()
                .and_then(|it| it.constant_request())
                .expect("valid"),
        );
        // One more than there are threads.
        for _ in 0..=LOOKUP_THREADS_MAX {
            let answer = runtime.block_on(client.send(Some(&request), Duration::from_millis(10)));
            assert!(matches!(answer, Err(Failure::Timeout)), "{answer:?}");
        }
        drop(release);
        let answer = runtime.block_on(client.send(Some(&request), Duration::from_mins(1)));
        assert!(matches!(answer, Ok(Answer::Ignore)), "{answer:?}");
    }
}
