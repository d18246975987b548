//! Queries to Redis: a single server, a master behind Sentinel, or a cluster.

mod connection;

use core::time::Duration;
use std::sync::Arc;

use broker_access::{Answer, Request};
use redis::{ErrorKind, RedisError, Value};

use crate::client::{Driver, run_blocking, wrong_protocol};
use crate::failure::Failure;
use crate::service::RedisServers;
use crate::stream::transport_failure;
use crate::trust;
use connection::Connection;

/// Error codes that say nothing about the client: "try again later", or the broker has not logged in.
const TRANSIENT: [&str; 6] = [
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "NOAUTH",
    "TRYAGAIN",
];

pub(crate) struct Redis(Arc<RedisServers>);

impl Redis {
    pub(crate) fn new(servers: &RedisServers) -> Self {
        if servers.trust.is_some() {
            trust::install_provider();
        }
        Self(Arc::new(servers.clone()))
    }

    async fn query(
        &self,
        connection: &mut Option<Connection>,
        command: redis::Cmd,
        timeout: Duration,
    ) -> Result<Value, Failure> {
        let open = connection.take();
        let mut open = open.ok_or_else(|| transport_failure("the connection is closed"))?;
        let servers = Arc::clone(&self.0);
        let reply = run_blocking(move || Ok((open.query(&servers, &command, timeout)?, open)));
        let (reply, open) = reply.await?;
        *connection = Some(open);
        Ok(reply)
    }
}

/// The crate blocks. It limits each wait except name lookups, but not their sum, so it runs on another thread.
impl Driver for Redis {
    /// None while a command runs.
    type Connection = Option<Connection>;

    async fn connect(&self, timeout: Duration) -> Result<Option<Connection>, Failure> {
        let servers = Arc::clone(&self.0);
        run_blocking(move || Connection::open(&servers, timeout).map(Some)).await
    }

    async fn ping(
        &self,
        connection: &mut Option<Connection>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        match self.query(connection, redis::cmd("PING"), timeout).await {
            // The user may lack the permission for it.
            Ok(_) | Err(Failure::Refused(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    async fn execute(
        &self,
        connection: &mut Option<Connection>,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let Request::Redis(request) = request else {
            return Err(wrong_protocol());
        };
        let mut command = redis::Cmd::new();
        for word in &request.words {
            command.arg(word);
        }
        let reply = self.query(connection, command, timeout).await?;
        let mut values = Vec::new();
        flatten(reply, &mut values)?;
        Ok(request.read(values)?)
    }
}

/// The values of a reply in their order, however it is nested.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the supported commands return no other value types"
)]
fn flatten(value: Value, values: &mut Vec<Option<String>>) -> Result<(), Failure> {
    let unsupported = || Failure::Refused("a value is not text".to_owned());
    match value {
        Value::Nil => values.push(None),
        Value::BulkString(bytes) => {
            values.push(Some(String::from_utf8(bytes).map_err(|_| unsupported())?));
        }
        Value::SimpleString(text) => values.push(Some(text)),
        Value::Int(number) => values.push(Some(number.to_string())),
        Value::Array(all) => {
            for value in all {
                flatten(value, values)?;
            }
        }
        Value::Map(pairs) => {
            for (name, value) in pairs {
                flatten(name, values)?;
                flatten(value, values)?;
            }
        }
        _ => return Err(unsupported()),
    }
    Ok(())
}

impl From<RedisError> for Failure {
    fn from(error: RedisError) -> Self {
        // A cluster has no node for the slot, or none that can be reached.
        let is_unroutable = [ErrorKind::Client, ErrorKind::ClusterConnectionNotFound];
        let is_transient = is_unroutable.contains(&error.kind())
            || error.code().is_some_and(|code| TRANSIENT.contains(&code));
        if error.is_timeout() {
            Self::Timeout
        } else if is_transient || error.is_io_error() || error.is_connection_dropped() {
            Self::transport(&error)
        } else if error.redirect_node().is_some() {
            let reason = "the key is on another cluster node, which needs `redis_type = cluster`";
            Self::Refused(reason.to_owned())
        } else {
            Self::Refused(error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_count_as_outages() {
        for (code, is_request_error) in [
            ("BUSY", false),
            ("CLUSTERDOWN", false),
            ("LOADING", false),
            ("MASTERDOWN", false),
            ("NOAUTH", false),
            ("TRYAGAIN", false),
            ("NOPERM", true),
            ("WRONGTYPE", true),
        ] {
            let reply = redis::parse_redis_value(format!("-{code} why\r\n").as_bytes());
            let error = reply.and_then(Value::extract_error).expect_err(code);
            assert_eq!(
                Failure::from(error).is_request_error(),
                is_request_error,
                "{code}"
            );
        }
    }
}
