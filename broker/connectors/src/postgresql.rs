//! `PostgreSQL` and `TimescaleDB`.

use core::error::Error as StdError;
use core::num::NonZeroU8;
use std::sync::Arc;

use async_trait::async_trait;
use broker_net::describe;
use broker_net::postgresql::{Dialer, Session};
use bytes::BytesMut;
use futures_util::future::join_all;
use shard_rules::Output;
use tokio::sync::Mutex;
use tokio_postgres::Client;
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type, to_sql_checked};

use crate::contract::{Action, Batching, Connector, Failure, Identity};
use crate::skeleton::Datum;
use crate::sql::{Dialect, Pool, SqlParameters, SqlSettings, Statement};
use crate::{Entry, Error};

/// SQLSTATE classes that a row causes: cardinality, data, integrity, a trigger's change, a view's
/// check option, a size limit, and `RAISE`.
const REJECTED_CLASSES: [&str; 7] = ["21", "22", "23", "27", "44", "54", "P0"];

/// Reports a row that violates a security policy, with the code of a missing privilege.
const ROW_SECURITY_ROUTINE: &str = "ExecWithCheckOptions";

/// Errors of those classes that describe the database: a missing partition, and the write stops that
/// prevent a wraparound of transaction IDs. Routine names, unlike messages, are not translated.
const RETRIED_ROUTINES: [&str; 3] = [
    "ExecFindPartition",
    "GetNewMultiXactId",
    "GetNewTransactionId",
];

const SEQUENCE_EXHAUSTED: &str = "2200H";

/// A syntax error and a name that is too long. The statement has been prepared before, so they come
/// from the parser of a type such as `ltree` or `tsquery`.
const REJECTED_CODES: [&str; 2] = ["42601", "42622"];

/// The connector.
pub(crate) struct PostgreSql {
    dialer: Dialer,
    pool_size: NonZeroU8,
}

/// Its connections.
pub(crate) struct Sessions {
    dialer: Dialer,
    pool: Pool<Session>,
}

#[async_trait]
impl Connector for PostgreSql {
    type Settings = SqlSettings;
    type Connection = Sessions;

    fn new(settings: SqlSettings) -> Result<Self, Error> {
        Ok(Self {
            dialer: Dialer::new(&settings.to_server(5432)?),
            pool_size: settings.pool_size,
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Sessions, String> {
        Ok(Sessions {
            dialer: self.dialer.clone(),
            pool: Pool::new(self.pool_size),
        })
    }

    async fn check(&self, sessions: &Sessions) -> Result<(), String> {
        let session = sessions.take().await?;
        let checked = session.client.check_connection().await;
        checked.map_err(|error| message(&error))?;
        sessions.pool.put(session);
        Ok(())
    }
}

impl Sessions {
    async fn take(&self) -> Result<Session, String> {
        while let Some(session) = self.pool.take() {
            if !session.client.is_closed() {
                return Ok(session);
            }
        }
        self.dialer.open().await.map_err(|error| message(&error))
    }
}

/// The action.
pub(crate) struct PostgreSqlAction {
    statement: Statement,
    /// Which parameters are `bytea`, as of the last health check.
    binary: Mutex<Option<Arc<[bool]>>>,
}

type Row = Vec<Option<Vec<u8>>>;

#[async_trait]
impl Action for PostgreSqlAction {
    type Connector = PostgreSql;
    type Parameters = SqlParameters;
    type Item = Row;

    fn new(parameters: SqlParameters, _: &PostgreSql) -> Result<Self, Error> {
        Ok(Self {
            statement: Statement::new(&parameters.sql, Dialect::PostgreSql)?,
            binary: Mutex::default(),
        })
    }

    fn batching(&self) -> Batching {
        self.statement.batching()
    }

    fn render(&self, output: &Output<'_>, _: &Entry) -> Result<Row, String> {
        let values = self.statement.bind(output)?.into_iter();
        Ok(values.map(Datum::into_bytes).collect())
    }

    async fn send(&self, sessions: &Sessions, rows: &[Row]) -> Result<(), Failure> {
        let _permit = sessions.pool.admit().await;
        let mut session = sessions.take().await.map_err(Failure::Retry)?;
        let known = self.binary.lock().await.clone();
        let binary = match known {
            Some(binary) => binary,
            None => self.prepare(&mut session).await.map_err(Failure::Retry)?,
        };
        let result = self.execute(&mut session.client, rows, &binary).await;
        let result = result.map_err(|error| failure(&error));
        // After a failover, a new connection may reach another server.
        if !matches!(result, Err(Failure::Retry(_))) {
            sessions.pool.put(session);
        }
        result
    }

    async fn check(&self, sessions: &Sessions) -> Result<(), String> {
        let mut session = sessions.take().await?;
        let prepared = self.prepare(&mut session).await;
        sessions.pool.put(session);
        prepared.map(drop)
    }
}

impl PostgreSqlAction {
    /// Prepares the statement, and returns and caches which parameters are `bytea`.
    async fn prepare(&self, session: &mut Session) -> Result<Arc<[bool]>, String> {
        let types = async {
            // The transaction keeps a connection pooler on one server connection.
            let transaction = session.client.transaction().await?;
            let prepared = transaction.prepare(&self.statement.single()).await?;
            let binary: Arc<[bool]> = prepared.params().iter().map(is_bytea).collect();
            drop(prepared);
            transaction.commit().await.map(|()| binary)
        };
        let binary = types.await.map_err(|error| message(&error));
        *self.binary.lock().await = binary.clone().ok();
        binary
    }

    /// Writes all rows or none. Statements are unnamed, which works behind a connection pooler.
    async fn execute(
        &self,
        client: &mut Client,
        rows: &[Row],
        binary: &[bool],
    ) -> Result<(), tokio_postgres::Error> {
        let values = rows.iter().flat_map(|row| row.iter().zip(binary));
        let values: Vec<_> = values
            .map(|(value, &is_binary)| Parameter(value.as_deref(), is_binary))
            .collect();
        let values: Vec<_> = values
            .iter()
            .map(|value| (value as &(dyn ToSql + Sync), Type::UNKNOWN))
            .collect();
        if let Some(sql) = self.statement.for_rows(rows.len()) {
            return client.execute_typed(&sql, &values).await.map(drop);
        }
        let (sql, width) = (self.statement.single(), values.len() / rows.len());
        let transaction = client.transaction().await?;
        // Each future writes its request when it is first polled, so they are pipelined in order.
        let requests: Vec<_> = (0..rows.len())
            .map(|at| {
                transaction
                    .client()
                    .execute_typed(&sql, &values[at * width..][..width])
            })
            .collect();
        for result in join_all(requests).await {
            result?;
        }
        transaction.commit().await
    }
}

fn is_bytea(kind: &Type) -> bool {
    *kind == Type::BYTEA || matches!(kind.kind(), Kind::Domain(base) if is_bytea(base))
}

/// A value, and whether it is raw bytes. The server parses any other as the type that it needs.
#[derive(Debug)]
struct Parameter<'a>(Option<&'a [u8]>, bool);

impl ToSql for Parameter<'_> {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn StdError + Sync + Send>> {
        out.extend_from_slice(self.0.unwrap_or_default());
        Ok(self.0.map_or(IsNull::Yes, |_| IsNull::No))
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        if self.1 { Format::Binary } else { Format::Text }
    }

    to_sql_checked!();
}

fn message(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(
        || describe(error),
        |it| format!("{} (SQLSTATE {})", it.message(), it.code().code()),
    )
}

fn failure(error: &tokio_postgres::Error) -> Failure {
    match error.as_db_error() {
        Some(it) if is_about_row(it.code().code(), it.routine()) => {
            Failure::Rejected(message(error))
        }
        _ => Failure::Retry(message(error)),
    }
}

fn is_about_row(code: &str, routine: Option<&str>) -> bool {
    if code == SEQUENCE_EXHAUSTED || routine.is_some_and(|it| RETRIED_ROUTINES.contains(&it)) {
        return false;
    }
    REJECTED_CLASSES.iter().any(|class| code.starts_with(class))
        || REJECTED_CODES.contains(&code)
        || routine == Some(ROW_SECURITY_ROUTINE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_a_row_causes_reject_it() {
        for code in [
            "22P02", "22021", "23505", "23514", "42601", "54000", "P0001",
        ] {
            assert!(is_about_row(code, None), "{code}");
        }
        for code in [
            "08006", "2200H", "25006", "28P01", "40P01", "42P01", "42501", "53100", "57P01",
        ] {
            assert!(!is_about_row(code, None), "{code}");
        }
        assert!(is_about_row("42501", Some(ROW_SECURITY_ROUTINE)));
        assert!(!is_about_row("23514", Some("ExecFindPartition")));
        assert!(!is_about_row("54000", Some("GetNewTransactionId")));
    }
}
