//! Queries to `MongoDB`, through the official driver.

mod document;
mod tls;

use core::time::Duration;
use std::sync::{Mutex, PoisonError};

use broker_access::{Answer, MongoRequest, Request};
use mongodb::Client;
use mongodb::bson::{Document, doc};
use mongodb::error::{Error, ErrorKind};
use mongodb::options::{
    ClientOptions, Collation, Credential, FindOptions, ReadPreference, ServerAddress, Tls,
};
use tokio::runtime::{self, Handle, Runtime};

use crate::client::wrong_protocol;
use crate::failure::Failure;
use crate::service::MongoServers;
use crate::stream::transport_failure;
use tls::TlsFiles;

/// Maximum size of all documents for one client, in bytes. More: the client is refused.
const RESULT_BYTES_MAX: usize = 4 << 20;

/// Threads for name lookups. When all are busy, the next lookup waits.
const LOOKUP_THREADS_MAX: usize = 4;

/// Error codes that mean "try again later", from the specification "Retryable Reads".
const TRANSIENT: [i32; 12] = [
    6, 7, 89, 91, 134, 189, 9001, 10_107, 11_600, 11_602, 13_435, 13_436,
];

/// Error codes for an exceeded time limit.
const TIMED_OUT: [i32; 2] = [50, 262];

/// One deployment, shared by all threads of a backend.
pub(crate) struct MongoDb {
    servers: MongoServers,
    pool_size: usize,
    /// The backend's timeout. A single request may have less time left.
    timeout: Duration,
    /// Started on first use, because the driver connects as soon as it exists.
    running: Mutex<Option<Running>>,
}

/// The driver and what it depends on, in drop order.
struct Running {
    client: Client,
    /// Has a thread of its own, so that the driver monitors the servers between requests.
    runtime: Runtime,
    _files: Option<TlsFiles>,
}

impl MongoDb {
    pub(crate) fn new(servers: &MongoServers, pool_size: usize, timeout: Duration) -> Self {
        Self {
            servers: servers.clone(),
            pool_size,
            timeout,
            running: Mutex::default(),
        }
    }

    /// Health check.
    pub(crate) fn check(&self, timeout: Duration) -> Result<(), Failure> {
        self.run(timeout, async |client| {
            let admin = client.database("admin");
            let ping = admin.run_command(doc! {"ping": 1});
            ping.selection_criteria(read_preference().into()).await?;
            Ok(())
        })
    }

    pub(crate) fn execute(&self, request: &Request, timeout: Duration) -> Result<Answer, Failure> {
        let Request::Mongo(request) = request else {
            return Err(wrong_protocol());
        };
        self.run(timeout, async |client| {
            let database = client.database(&self.servers.database);
            let collection = database.collection::<Document>(&request.collection);
            let find = collection.find(document::from_json(&request.filter));
            let mut cursor = find.with_options(find_options(request, timeout)).await?;
            let (mut documents, mut bytes) = (Vec::new(), 0);
            while cursor.advance().await? {
                bytes += cursor.current().as_bytes().len();
                if bytes > RESULT_BYTES_MAX {
                    let reason = format!("the documents exceed {RESULT_BYTES_MAX} bytes");
                    return Err(Failure::Refused(reason));
                }
                documents.push(document::to_json(cursor.current())?);
            }
            Ok(request.read(&documents)?)
        })
    }

    fn run<T>(
        &self,
        timeout: Duration,
        work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (client, runtime) = self.client()?;
        let limited = async { tokio::time::timeout(timeout, work(client)).await };
        runtime.block_on(limited).unwrap_or(Err(Failure::Timeout))
    }

    fn client(&self) -> Result<(Client, Handle), Failure> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let running = match &mut *running {
            Some(running) => running,
            empty => empty.insert(self.start()?),
        };
        Ok((running.client.clone(), running.runtime.handle().clone()))
    }

    fn start(&self) -> Result<Running, Failure> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .max_blocking_threads(LOOKUP_THREADS_MAX)
            .thread_name("backend-mongodb")
            .enable_all()
            .build()
            .map_err(transport_failure)?;
        let files = self.servers.trust.as_ref().map(TlsFiles::new);
        let files = files.transpose().map_err(transport_failure)?;
        let mut options = self.options();
        options.tls = files.as_ref().map(|files| Tls::Enabled(files.options()));
        let client = runtime.block_on(async { Client::with_options(options) });
        Ok(Running {
            client: client.map_err(|error| transport_failure(error.kind))?,
            runtime,
            _files: files,
        })
    }

    fn options(&self) -> ClientOptions {
        let mut options = ClientOptions::default();
        let addresses = self.servers.addresses.iter();
        let hosts = addresses.map(|(host, port)| ServerAddress::Tcp {
            host: host.to_ascii_lowercase(),
            port: Some(*port),
        });
        options.hosts = hosts.collect();
        // A single server may be reachable only at this address, not at the one that its replica set announces.
        options.direct_connection = Some(options.hosts.len() == 1);
        options.app_name = Some("skein".to_owned());
        options.max_pool_size = u32::try_from(self.pool_size).ok();
        options.connect_timeout = Some(self.timeout);
        // Shorter than the request's timeout, so that the log gets the driver's account of each server.
        options.server_selection_timeout = Some(self.timeout * 3 / 4);
        options.selection_criteria = Some(read_preference().into());
        let (name, password) = self.servers.login.parts();
        options.credential = name.map(|name| {
            let mut credential = Credential::default();
            credential.username = Some(name.to_owned());
            credential.password = password.map(ToOwned::to_owned);
            credential.source = Some(self.servers.login_database.clone());
            credential
        });
        options
    }
}

const fn read_preference() -> ReadPreference {
    ReadPreference::PrimaryPreferred { options: None }
}

fn find_options(request: &MongoRequest, timeout: Duration) -> FindOptions {
    let mut projection = doc! {"_id": 0};
    for field in request.fields() {
        projection.insert(*field, 1);
    }
    let limit = u32::try_from(request.documents_max()).expect("a few hundred at most");
    let mut options = FindOptions::default();
    options.projection = Some(projection);
    options.limit = Some(limit.into());
    // With room for one more, the server closes the cursor after the first batch.
    options.batch_size = Some(limit + 1);
    // The collection's own collation may take `ALICE` for `alice`.
    options.collation = Some(Collation::builder().locale("simple").build());
    // Zero would mean no limit.
    options.max_time = Some(timeout.max(Duration::from_millis(1)));
    // Rules apply in the order of insertion.
    options.sort = request.fields().is_empty().then(|| doc! {"_id": 1});
    options
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        // Only the kind: the whole error prints the server's response, which may repeat what the client sent.
        let kind = *error.kind;
        if let ErrorKind::Command(refusal) = kind {
            return command_failure(refusal.code, &refusal.message);
        }
        let is_about_request = matches!(
            kind,
            ErrorKind::Bson(_)
                | ErrorKind::BsonDeserialization(_)
                | ErrorKind::BsonSerialization(_)
                | ErrorKind::InvalidArgument { .. }
                | ErrorKind::InvalidResponse { .. }
        );
        if is_about_request {
            Self::Refused(kind.to_string())
        } else {
            transport_failure(kind)
        }
    }
}

fn command_failure(code: i32, message: &str) -> Failure {
    // Some messages repeat the query, with the client's name in it.
    let message = message.split('{').next().unwrap_or_default();
    let text = format!("code {code} {}", message.trim_end());
    if TIMED_OUT.contains(&code) {
        Failure::Timeout
    } else if TRANSIENT.contains(&code) {
        Failure::Transport(text)
    } else {
        Failure::Refused(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_count_as_outages() {
        for code in [6, 7, 50, 134, 10_107] {
            assert!(!command_failure(code, "").is_request_error(), "{code}");
        }
        let refused = command_failure(13, "not authorized { find: \"alice\" }");
        assert!(matches!(refused, Failure::Refused(reason) if reason == "code 13 not authorized"));
    }
}
