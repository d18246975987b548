//! `PostgreSQL` and `TimescaleDB`.

mod value;

use std::sync::Arc;

use async_trait::async_trait;
use broker_net::describe;
use broker_net::postgresql::{Dialer, Session};
use futures_util::future::join_all;
use shard_rules::Output;
use tokio::sync::Mutex;
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use self::value::{Parameter, base_type};
use crate::cancel::Cancel;
use crate::contract::{Action, Batching, Connector, Failure, Identity};
use crate::skeleton::Datum;
use crate::sql::{Dialect, Lease, Pool, SqlParameters, SqlSettings, Statement};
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

/// The connector, and also its connection.
pub(crate) struct PostgreSql {
    dialer: Dialer,
    pool: Pool<Session>,
}

#[async_trait]
impl Connector for PostgreSql {
    type Settings = SqlSettings;
    type Connection = Self;

    fn new(settings: SqlSettings) -> Result<Self, Error> {
        if settings.verify_hostname == Some(false) {
            let reason = "can be `false` only for MySQL";
            return Err(Error::new("verify_hostname", reason));
        }
        Ok(Self {
            dialer: Dialer::new(&settings.to_server(5432)?),
            pool: Pool::new(settings.pool_size),
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Self, String> {
        Ok(Self {
            dialer: self.dialer.clone(),
            pool: self.pool.reopen(),
        })
    }

    async fn check(&self, server: &Self) -> Result<(), String> {
        if server.pool.skips_check() {
            return Ok(());
        }
        let lease = server.lease().await?;
        let checked = lease.session.client.check_connection().await;
        checked.map_err(|error| message(&error))?;
        lease.release();
        Ok(())
    }
}

impl PostgreSql {
    async fn lease(&self) -> Result<Lease<'_, Session>, String> {
        let is_open: fn(&Session) -> bool = |session| !session.client.is_closed();
        let lease = self.pool.lease(is_open, self.dialer.open()).await;
        lease.map_err(|error| message(&error))
    }
}

#[async_trait]
impl Cancel for Session {
    async fn cancel(self) {
        self.close().await;
    }
}

/// The action.
pub(crate) struct PostgreSqlAction {
    statement: Statement,
    /// The types of the parameters, as of the last health check.
    types: Mutex<Option<Arc<[Type]>>>,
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
            types: Mutex::default(),
        })
    }

    fn batching(&self) -> Batching {
        self.statement.batching()
    }

    fn render(&self, output: &Output<'_>, _: &Entry) -> Result<Row, String> {
        let values = self.statement.bind(output)?.into_iter();
        Ok(values.map(Datum::into_bytes).collect())
    }

    async fn send(&self, server: &PostgreSql, rows: &[Row]) -> Result<(), Failure> {
        let mut lease = server.lease().await.map_err(Failure::Retry)?;
        let client = &mut lease.session.client;
        let known = self.types.lock().await.clone();
        let types = match known {
            Some(types) => types,
            None => self.prepare(client).await.map_err(Failure::Retry)?,
        };
        let result = self.execute(client, rows, &types).await;
        let result = result.map_err(|error| failure(&error));
        // After a failover, a new connection may reach another server.
        if !matches!(result, Err(Failure::Retry(_))) {
            lease.release();
        }
        result
    }

    async fn check(&self, server: &PostgreSql) -> Result<(), String> {
        if server.pool.skips_check() {
            // The next request prepares the statement instead.
            *self.types.lock().await = None;
            return Ok(());
        }
        let mut lease = server.lease().await?;
        let prepared = self.prepare(&mut lease.session.client).await;
        lease.release();
        prepared.map(drop)
    }
}

impl PostgreSqlAction {
    /// Prepares the statement, and returns and caches the types of its parameters.
    async fn prepare(&self, client: &mut Client) -> Result<Arc<[Type]>, String> {
        let types = async {
            // The transaction keeps a connection pooler on one server connection.
            let transaction = client.transaction().await?;
            let prepared = transaction.prepare(&self.statement.single()).await?;
            let types: Arc<[Type]> = prepared.params().iter().map(base_type).cloned().collect();
            drop(prepared);
            transaction.commit().await.map(|()| types)
        };
        let types = types.await.map_err(|error| message(&error));
        *self.types.lock().await = types.clone().ok();
        types
    }

    /// Writes all rows or none. Statements are unnamed, which works behind a connection pooler.
    async fn execute(
        &self,
        client: &mut Client,
        rows: &[Row],
        types: &[Type],
    ) -> Result<(), tokio_postgres::Error> {
        let values = rows.iter().flat_map(|row| row.iter().zip(types));
        let values: Vec<_> = values
            .map(|(value, kind)| Parameter(value.as_deref(), kind))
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
