//! The `PostgreSQL` driver.

mod cell;

use core::time::Duration;

use async_trait::async_trait;
use broker_access::{Answer, Request, Row};
use broker_net::SqlServer;
use broker_net::postgresql::{Dialer, Session};
use tokio_postgres::Error;
use tokio_postgres::types::{ToSql, Type};

use crate::client::Driver;
use crate::failure::{Failure, wrong_protocol};
use cell::{Cell, Text};

/// SQLSTATE codes and classes that say nothing about the client: connection errors (08), a failed login (28, 3D), a transaction
/// rollback such as a conflict with recovery on a standby (40), a lack of resources (53), a lock timeout (55P03), shutdown or
/// cancellation (57), and prepared statements that a connection pooler has mixed up (26000, 42P05).
const TRANSIENT: [&str; 9] = [
    "08", "26000", "28", "3D", "40", "42P05", "53", "55P03", "57",
];

pub(crate) struct PostgreSql(Dialer);

/// A connection.
pub(crate) struct Connection {
    session: Session,
    /// Whether the driver has looked up the types of the result columns.
    knows_types: bool,
}

impl PostgreSql {
    pub(crate) fn new(server: &SqlServer) -> Self {
        Self(Dialer::new(server))
    }
}

#[async_trait]
impl Driver for PostgreSql {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection, Failure> {
        Ok(Connection {
            session: self.0.open().await.map_err(failure)?,
            knows_types: false,
        })
    }

    async fn ping(&self, connection: &mut Connection) -> Result<(), Failure> {
        let checked = connection.session.client.check_connection().await;
        checked.map_err(failure)
    }

    async fn columns(
        &self,
        connection: &mut Connection,
        statement: &str,
    ) -> Result<Option<Vec<String>>, Failure> {
        let client = &mut connection.session.client;
        // The transaction keeps a pooler on one server connection until the statement is closed.
        let transaction = client.transaction().await.map_err(failure)?;
        let prepared = transaction.prepare(statement).await.map_err(failure)?;
        let names: Vec<String> = prepared
            .columns()
            .iter()
            .map(|it| it.name().to_owned())
            .collect();
        drop(prepared);
        transaction.commit().await.map_err(failure)?;
        Ok(Some(names))
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        request: &Request,
        _timeout: Duration,
    ) -> Result<Answer, Failure> {
        let Request::Sql(request) = request else {
            return Err(wrong_protocol());
        };
        let client = &mut connection.session.client;
        if !connection.knows_types {
            // The driver would otherwise look up enums and `citext` in the middle of the first result, which stalls if that
            // is long. The transaction keeps a pooler on one server connection meanwhile.
            let transaction = client.transaction().await.map_err(failure)?;
            drop(
                transaction
                    .prepare(&request.statement)
                    .await
                    .map_err(failure)?,
            );
            transaction.commit().await.map_err(failure)?;
            connection.knows_types = true;
        }
        let values = request.values.iter().map(|value| Text(value.as_deref()));
        let values: Vec<_> = values.collect();
        // The server infers the types.
        let values = values.iter();
        let values = values.map(|value| (value as &(dyn ToSql + Sync), Type::UNKNOWN));
        let values: Vec<_> = values.collect();
        // An unnamed statement in one round trip works behind PgBouncer and survives schema changes.
        let found = client.query_typed(&request.statement, &values).await;
        let found = found.map_err(failure)?;
        let rows = found.iter().map(|row| {
            let mut named = Row::new();
            for (index, column) in row.columns().iter().enumerate() {
                let Cell(value) = row.try_get(index).map_err(|_| {
                    let (name, kind) = (column.name(), column.type_());
                    Failure::Refused(format!(
                        "column `{name}` has the unsupported type {kind}; cast it to text"
                    ))
                })?;
                named.extend(value.map(|value| (column.name().into(), value)));
            }
            Ok::<_, Failure>(named)
        });
        Ok(request.read(&rows.collect::<Result<Vec<_>, _>>()?)?)
    }

    async fn cancel(&self, connection: Connection) {
        connection.session.close().await;
    }
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
fn failure(error: Error) -> Failure {
    match error.as_db_error() {
        Some(server_error) => server_failure(server_error.code().code(), server_error.message()),
        None if error.is_closed() => Failure::Transport("the connection is closed".to_owned()),
        None => Failure::transport(&error),
    }
}

fn server_failure(code: &str, message: &str) -> Failure {
    if TRANSIENT.iter().any(|prefix| code.starts_with(prefix)) {
        Failure::Transport(message.to_owned())
    } else if code.starts_with("22") {
        // An invalid value. The message quotes it, and it may be a password.
        Failure::Refused(format!("SQLSTATE {code}"))
    } else {
        Failure::Refused(message.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_count_as_outages() {
        for code in ["08006", "08P01", "26000", "40001", "42P05", "57P03"] {
            assert!(!server_failure(code, "").is_request_error(), "{code}");
        }
        for code in ["22P02", "42501", "42P01", "P0001"] {
            assert!(server_failure(code, "").is_request_error(), "{code}");
        }
    }
}
