//! What one thread asks over: a connection that is kept, and made anew when it is gone.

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
use crate::service::{Service, Site};

/// Threads of a line for what can't be waited for otherwise, as the look-up of a name. All are at it: the next waits, and
/// for no longer than it may.
const BLOCKED_MAX: usize = 4;

/// A kind of server to which connections are kept.
pub(crate) trait Driver {
    /// A connection that has logged in.
    type Connection;

    /// Makes one.
    async fn connect(&self, timeout: Duration) -> Result<Self::Connection, Failure>;

    /// Has somebody at the other end of one say anything. It is not used again after a failure.
    async fn greet(
        &self,
        connection: &mut Self::Connection,
        timeout: Duration,
    ) -> Result<(), Failure>;

    /// Asks over one. The same holds after a failure.
    async fn ask(
        &self,
        connection: &mut Self::Connection,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure>;
}

/// One connection, if there is one, and what drives it while somebody asks.
pub(crate) struct Kept<D: Driver> {
    driver: D,
    runtime: Runtime,
    connection: Option<D::Connection>,
}

/// What one thread asks over.
pub(crate) enum Line {
    Http(Client, String),
    Ldap(Kept<Ldap>),
    MongoDb(Arc<MongoDb>),
    MySql(Kept<MySql>),
    PostgreSql(Kept<PostgreSql>),
    Redis(Kept<Redis>),
}

impl<D: Driver> Kept<D> {
    fn new(driver: D) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(BLOCKED_MAX)
            .build()?;
        Ok(Self {
            driver,
            runtime,
            connection: None,
        })
    }

    fn ask(&mut self, request: &Request, timeout: Duration) -> Result<Answer, Failure> {
        self.talk(timeout, async |driver, connection| {
            driver.ask(connection, request, timeout).await
        })
    }

    fn check(&mut self, timeout: Duration) -> Result<(), Failure> {
        self.talk(timeout, async |driver, connection| {
            driver.greet(connection, timeout).await
        })
    }

    /// Does something over the connection, or over a new one if it is gone.
    fn talk<T>(
        &mut self,
        timeout: Duration,
        mut talk: impl AsyncFnMut(&D, &mut D::Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (driver, kept) = (&self.driver, &mut self.connection);
        let asked = async {
            if let Some(mut connection) = kept.take() {
                match talk(driver, &mut connection).await {
                    // It may have been closed while nobody asked.
                    Err(Failure::Transport(_)) => {}
                    Err(failure) => return Err(failure),
                    Ok(answer) => {
                        *kept = Some(connection);
                        return Ok(answer);
                    }
                }
            }
            let mut connection = driver.connect(timeout).await?;
            let answer = talk(driver, &mut connection).await?;
            *kept = Some(connection);
            Ok(answer)
        };
        let limited = async { tokio::time::timeout(timeout, asked).await };
        self.runtime
            .block_on(limited)
            .unwrap_or(Err(Failure::Timeout))
    }
}

impl Line {
    /// A line to a service for each thread. Nothing is sent yet.
    pub(crate) fn all(
        service: &Service,
        threads: usize,
        timeout: Duration,
    ) -> io::Result<Vec<Self>> {
        let each = |line: &dyn Fn() -> io::Result<Self>| (0..threads).map(|_| line()).collect();
        match service {
            Service::Http(Site { root, trust }) => {
                // It keeps connections for all of them.
                let client = Client::new(trust, threads);
                each(&|| Ok(Self::Http(client.clone(), root.clone())))
            }
            Service::Ldap(server) => each(&|| Ok(Self::Ldap(Kept::new(Ldap::new(server)?)?))),
            Service::MongoDb(servers) => {
                // The driver has a connection pool.
                let shared = Arc::new(MongoDb::new(servers, threads, timeout));
                each(&|| Ok(Self::MongoDb(Arc::clone(&shared))))
            }
            Service::MySql {
                server,
                verify_hostname,
            } => each(&|| {
                Ok(Self::MySql(Kept::new(MySql::new(
                    server,
                    *verify_hostname,
                ))?))
            }),
            Service::PostgreSql(server) => {
                each(&|| Ok(Self::PostgreSql(Kept::new(PostgreSql::new(server)?)?)))
            }
            Service::Redis(servers) => each(&|| Ok(Self::Redis(Kept::new(Redis::new(servers))?))),
        }
    }

    /// Asks, and waits for the answer.
    pub(crate) fn ask(&mut self, request: &Request, timeout: Duration) -> Result<Answer, Failure> {
        match self {
            Self::Http(client, _) => client.ask(request, timeout),
            Self::Ldap(kept) => kept.ask(request, timeout),
            Self::MongoDb(shared) => shared.ask(request, timeout),
            Self::MySql(kept) => kept.ask(request, timeout),
            Self::PostgreSql(kept) => kept.ask(request, timeout),
            Self::Redis(kept) => kept.ask(request, timeout),
        }
    }

    /// Looks whether somebody is there.
    pub(crate) fn check(&mut self, timeout: Duration) -> Result<(), Failure> {
        match self {
            Self::Http(_, root) if root.is_empty() => Ok(()),
            Self::Http(client, root) => client.check(root, timeout),
            Self::Ldap(kept) => kept.check(timeout),
            Self::MongoDb(shared) => shared.check(timeout),
            Self::MySql(kept) => kept.check(timeout),
            Self::PostgreSql(kept) => kept.check(timeout),
            Self::Redis(kept) => kept.check(timeout),
        }
    }
}

/// Does something that blocks, so that whoever waits for it can stop waiting.
pub(crate) async fn apart<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    // It is over without a result only if it panicked, or the process ends.
    done.unwrap_or_else(|error| Err(Failure::Transport(error.to_string())))
}

/// The operator's configuration makes such a question for such a server only.
pub(crate) fn unfit() -> Failure {
    Failure::Refused("the request is for another type of backend".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};
    use std::sync::{Mutex, PoisonError};

    use super::*;

    /// A server whose name is looked up until somebody has it end.
    struct Unresolved(Mutex<Vec<Receiver<()>>>);

    impl Driver for Unresolved {
        type Connection = ();

        async fn connect(&self, _timeout: Duration) -> Result<(), Failure> {
            let ends = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
            apart(move || {
                _ = ends.map(|ends| ends.recv());
                Ok(())
            })
            .await
        }

        async fn greet(&self, (): &mut (), _: Duration) -> Result<(), Failure> {
            Ok(())
        }

        async fn ask(&self, (): &mut (), _: &Request, _: Duration) -> Result<Answer, Failure> {
            Ok(Answer::Ignore)
        }
    }

    #[test]
    fn nobody_waits_for_a_name_longer_than_he_may() {
        let (ends, ended): (Vec<_>, Vec<_>) = (0..BLOCKED_MAX).map(|_| channel()).unzip();
        let mut line = Kept::new(Unresolved(Mutex::new(ended))).expect("it starts");
        let form = broker_access::RequestForm {
            url: "http://a/".to_owned(),
            ..broker_access::RequestForm::default()
        };
        let template =
            broker_access::RequestTemplate::new(&form, broker_access::Purpose::Authentication);
        let request = Request::Http(template.ok().and_then(|it| it.plain()).expect("valid"));
        // One more than there are threads.
        for _ in 0..=BLOCKED_MAX {
            let answer = line.ask(&request, Duration::from_millis(10));
            assert!(matches!(answer, Err(Failure::Timeout)), "{answer:?}");
        }
        drop(ends);
        let answer = line.ask(&request, Duration::from_mins(1));
        assert!(matches!(answer, Ok(Answer::Ignore)), "{answer:?}");
    }
}
