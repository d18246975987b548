//! The blocking client of a worker thread, which reuses its connection and reconnects on demand.

use core::time::Duration;
use std::io;
use std::sync::Arc;

use broker_access::{Answer, Request};
use tokio::runtime::{self, Runtime};

use crate::failure::Failure;
use crate::http::Client;
use crate::ldap::Ldap;
use crate::mongodb::MongoDb;
use crate::mysql::MySql;
use crate::postgresql::PostgreSql;
use crate::redis::Redis;
use crate::service::{HttpServer, Service};

/// Threads per worker for blocking calls such as name lookups. When all are busy, the next call waits, up to its
/// timeout.
const BLOCKING_THREADS_MAX: usize = 4;

/// A protocol with persistent connections.
pub(crate) trait Driver {
    /// An authenticated connection.
    type Connection;

    /// Connects and authenticates.
    async fn connect(&self, timeout: Duration) -> Result<Self::Connection, Failure>;

    /// Checks that the server responds. The connection is discarded after a failure.
    async fn ping(
        &self,
        connection: &mut Self::Connection,
        timeout: Duration,
    ) -> Result<(), Failure>;

    /// Executes a request. The connection is discarded after a failure.
    async fn execute(
        &self,
        connection: &mut Self::Connection,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure>;
}

/// A driver, its current connection, and a runtime that runs only during a request.
pub(crate) struct Reconnecting<D: Driver> {
    driver: D,
    runtime: Runtime,
    connection: Option<D::Connection>,
}

/// The client through which one worker thread reaches the server.
pub(crate) enum BackendClient {
    Http(Client, String),
    Ldap(Reconnecting<Ldap>),
    MongoDb(Arc<MongoDb>),
    MySql(Reconnecting<MySql>),
    PostgreSql(Reconnecting<PostgreSql>),
    Redis(Reconnecting<Redis>),
}

impl<D: Driver> Reconnecting<D> {
    fn new(driver: D) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .build()?;
        Ok(Self {
            driver,
            runtime,
            connection: None,
        })
    }

    fn execute(&mut self, request: &Request, timeout: Duration) -> Result<Answer, Failure> {
        self.with_connection(timeout, async |driver, connection| {
            driver.execute(connection, request, timeout).await
        })
    }

    fn check(&mut self, timeout: Duration) -> Result<(), Failure> {
        self.with_connection(timeout, async |driver, connection| {
            driver.ping(connection, timeout).await
        })
    }

    /// Runs `operation` on the current connection, or on a new one if that is missing or broken.
    fn with_connection<T>(
        &mut self,
        timeout: Duration,
        mut operation: impl AsyncFnMut(&D, &mut D::Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (driver, idle) = (&self.driver, &mut self.connection);
        let attempt = async {
            if let Some(mut connection) = idle.take() {
                match operation(driver, &mut connection).await {
                    // The server may have closed the idle connection.
                    Err(Failure::Transport(_)) => {}
                    Err(failure) => return Err(failure),
                    Ok(answer) => {
                        *idle = Some(connection);
                        return Ok(answer);
                    }
                }
            }
            let mut connection = driver.connect(timeout).await?;
            let answer = operation(driver, &mut connection).await?;
            *idle = Some(connection);
            Ok(answer)
        };
        let limited = async { tokio::time::timeout(timeout, attempt).await };
        self.runtime
            .block_on(limited)
            .unwrap_or(Err(Failure::Timeout))
    }
}

impl BackendClient {
    /// Creates one client per worker thread, without connecting yet.
    pub(crate) fn pool(
        service: &Service,
        threads: usize,
        timeout: Duration,
    ) -> io::Result<Vec<Self>> {
        let each = |create: &dyn Fn() -> io::Result<Self>| (0..threads).map(|_| create()).collect();
        match service {
            Service::Http(HttpServer { root, trust }) => {
                // The clones share one connection pool.
                let client = Client::new(trust, threads);
                each(&|| Ok(Self::Http(client.clone(), root.clone())))
            }
            Service::Ldap(server) => {
                each(&|| Ok(Self::Ldap(Reconnecting::new(Ldap::new(server)?)?)))
            }
            Service::MongoDb(servers) => {
                // The driver has a connection pool.
                let shared = Arc::new(MongoDb::new(servers, threads, timeout));
                each(&|| Ok(Self::MongoDb(Arc::clone(&shared))))
            }
            Service::MySql {
                server,
                verify_hostname,
            } => each(&|| {
                Ok(Self::MySql(Reconnecting::new(MySql::new(
                    server,
                    *verify_hostname,
                ))?))
            }),
            Service::PostgreSql(server) => each(&|| {
                Ok(Self::PostgreSql(Reconnecting::new(PostgreSql::new(
                    server,
                )?)?))
            }),
            Service::Redis(servers) => {
                each(&|| Ok(Self::Redis(Reconnecting::new(Redis::new(servers))?)))
            }
        }
    }

    /// Executes a request, blocking for at most `timeout`.
    pub(crate) fn execute(
        &mut self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        match self {
            Self::Http(client, _) => client.execute(request, timeout),
            Self::Ldap(client) => client.execute(request, timeout),
            Self::MongoDb(shared) => shared.execute(request, timeout),
            Self::MySql(client) => client.execute(request, timeout),
            Self::PostgreSql(client) => client.execute(request, timeout),
            Self::Redis(client) => client.execute(request, timeout),
        }
    }

    /// Health check.
    pub(crate) fn check(&mut self, timeout: Duration) -> Result<(), Failure> {
        match self {
            Self::Http(_, root) if root.is_empty() => Ok(()),
            Self::Http(client, root) => client.check(root, timeout),
            Self::Ldap(client) => client.check(timeout),
            Self::MongoDb(shared) => shared.check(timeout),
            Self::MySql(client) => client.check(timeout),
            Self::PostgreSql(client) => client.check(timeout),
            Self::Redis(client) => client.check(timeout),
        }
    }
}

/// Runs blocking `work` on another thread, so that the caller can time out.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    // Joining fails only after a panic or during shutdown.
    done.unwrap_or_else(|error| Err(Failure::Transport(error.to_string())))
}

/// The failure for a request of another protocol, which no valid configuration produces.
pub(crate) fn wrong_protocol() -> Failure {
    Failure::Refused("the request is for another type of backend".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};
    use std::sync::{Mutex, PoisonError};

    use super::*;

    /// A driver whose name lookups block until the test releases them.
    struct Unresolved(Mutex<Vec<Receiver<()>>>);

    impl Driver for Unresolved {
        type Connection = ();

        async fn connect(&self, _timeout: Duration) -> Result<(), Failure> {
            let release = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
            run_blocking(move || {
                _ = release.map(|release| release.recv());
                Ok(())
            })
            .await
        }

        async fn ping(&self, (): &mut (), _: Duration) -> Result<(), Failure> {
            Ok(())
        }

        async fn execute(&self, (): &mut (), _: &Request, _: Duration) -> Result<Answer, Failure> {
            Ok(Answer::Ignore)
        }
    }

    #[test]
    fn a_blocked_name_lookup_times_out() {
        let (release, blocked): (Vec<_>, Vec<_>) =
            (0..BLOCKING_THREADS_MAX).map(|_| channel()).unzip();
        let mut client = Reconnecting::new(Unresolved(Mutex::new(blocked))).expect("it starts");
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
        for _ in 0..=BLOCKING_THREADS_MAX {
            let answer = client.execute(&request, Duration::from_millis(10));
            assert!(matches!(answer, Err(Failure::Timeout)), "{answer:?}");
        }
        drop(release);
        let answer = client.execute(&request, Duration::from_mins(1));
        assert!(matches!(answer, Ok(Answer::Ignore)), "{answer:?}");
    }
}
