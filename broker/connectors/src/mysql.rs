//! `MySQL` and `MariaDB`.

use async_trait::async_trait;
use broker_net::describe;
use broker_net::mysql::{Dialer, Session};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, TxOpts, Value};
use shard_rules::Output;

use crate::cancel::Cancel;
use crate::contract::{Action, Batching, Connector, Failure, Identity};
use crate::skeleton::Datum;
use crate::sql::{Dialect, Lease, Pool, SqlParameters, SqlSettings, Statement};
use crate::{Entry, Error};

/// SQLSTATE classes that a row causes: truncation, data, integrity, a view's check option, `SIGNAL`.
const REJECTED_CLASSES: [&str; 5] = ["01", "22", "23", "44", "45"];

/// Errors of other classes that a row causes: row or packet too large, an invalid string, an
/// incorrect value (two), a view's check option, a check constraint, and a failed
/// conversion between character sets (two).
const REJECTED_CODES: [u16; 9] = [1118, 1153, 1300, 1366, 1411, 1369, 3819, 3854, 3988];

/// How `MariaDB` reports an exhausted `AUTO_INCREMENT`.
const AUTO_INCREMENT_EXHAUSTED: u16 = 167;

/// `MySQL` repeats the largest `INT` or `INT UNSIGNED` instead, and reports a duplicate key.
const LAST_KEYS: [&str; 2] = ["entry '2147483647' for key", "entry '4294967295' for key"];

/// How the driver describes a request that it does not send.
const PACKET_TOO_LARGE: &str = "larger than max_allowed_packet";

/// Prepared statements per connection. There is one for each size of a batch and each combination of types.
const STATEMENTS_MAX: usize = 16;

/// The connector, and also its connection.
pub(crate) struct MySql {
    dialer: Dialer,
    pool: Pool<Session>,
}

#[async_trait]
impl Connector for MySql {
    type Settings = SqlSettings;
    type Connection = Self;

    fn new(settings: SqlSettings) -> Result<Self, Error> {
        let verify_hostname = settings.verify_hostname.unwrap_or(true);
        if !verify_hostname && settings.ssl.cacertfile.is_none() {
            // Anybody can get a certificate from a public CA.
            let reason = "required with `verify_hostname = false`";
            return Err(Error::new("ssl.cacertfile", reason));
        }
        let options = broker_net::mysql::options(&settings.to_server(3306)?, verify_hostname)
            .stmt_cache_size(STATEMENTS_MAX)
            // The server's default may be off, and the rows would never be committed.
            .setup(vec!["SET autocommit = 1"]);
        Ok(Self {
            dialer: Dialer::new(options),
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
        let mut lease = server.lease().await?;
        let pong = lease.session.connection.ping().await;
        pong.map_err(|error| message(&error))?;
        lease.release();
        Ok(())
    }
}

impl MySql {
    async fn lease(&self) -> Result<Lease<'_, Session>, String> {
        let lease = self.pool.lease(|_| true, self.dialer.open()).await;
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
pub(crate) struct MySqlAction(Statement);

#[async_trait]
impl Action for MySqlAction {
    type Connector = MySql;
    type Parameters = SqlParameters;
    type Item = Vec<Value>;

    fn new(parameters: SqlParameters, _: &MySql) -> Result<Self, Error> {
        Statement::new(&parameters.sql, Dialect::MySql).map(Self)
    }

    fn batching(&self) -> Batching {
        self.0.batching()
    }

    fn render(&self, output: &Output<'_>, _: &Entry) -> Result<Vec<Value>, String> {
        Ok(self.0.bind(output)?.into_iter().map(value).collect())
    }

    async fn send(&self, server: &MySql, rows: &[Vec<Value>]) -> Result<(), Failure> {
        let mut lease = server.lease().await.map_err(Failure::Retry)?;
        let connection = &mut lease.session.connection;
        let result = self.execute(connection, rows).await;
        let result = result.map_err(|error| failure(&error));
        // A packet that is too large ends the connection. A failover needs a new one.
        let is_rejected = matches!(result, Err(Failure::Rejected(_)));
        if result.is_ok() || (is_rejected && connection.ping().await.is_ok()) {
            lease.release();
        }
        result
    }

    async fn check(&self, server: &MySql) -> Result<(), String> {
        if server.pool.skips_check() {
            return Ok(());
        }
        let mut lease = server.lease().await?;
        let connection = &mut lease.session.connection;
        // Closing it keeps it out of the cache, so the next check asks the server again.
        let prepared = connection.prep(self.0.single()).await;
        let closed = connection.close(prepared.map_err(|it| message(&it))?).await;
        closed.map_err(|error| message(&error))?;
        lease.release();
        Ok(())
    }
}

impl MySqlAction {
    /// Writes all rows or none, if the table supports transactions.
    async fn execute(&self, session: &mut Conn, rows: &[Vec<Value>]) -> mysql_async::Result<()> {
        if let Some(sql) = self.0.for_rows(rows.len()) {
            let values = rows.concat();
            return session.exec_drop(typed(&sql, &values), values).await;
        }
        let sql = self.0.single();
        let mut transaction = session.start_transaction(TxOpts::default()).await?;
        for row in rows {
            if let Err(error) = transaction.exec_drop(typed(&sql, row), row.clone()).await {
                _ = transaction.rollback().await;
                return Err(error);
            }
        }
        transaction.commit().await
    }
}

/// `sql` with the types of `values` in a comment, so that a prepared statement is reused only for the same types.
///
/// `MySQL` keeps the type of a number for its parameter, and casts the strings of later executions to it: `"007"` to 7.
fn typed(sql: &str, values: &[Value]) -> String {
    let letter = |value: &Value| match value {
        Value::NULL => 'n',
        Value::Int(_) | Value::UInt(_) => 'i',
        Value::Float(_) | Value::Double(_) => 'f',
        Value::Bytes(_) | Value::Date(..) | Value::Time(..) => 's',
    };
    let types: String = values.iter().map(letter).collect();
    format!("/* {types} */ {sql}")
}

fn value(datum: Datum) -> Value {
    match datum {
        Datum::Missing => Value::NULL,
        Datum::Bool(value) => Value::Int(value.into()),
        Datum::Integer(number) => {
            i64::try_from(number).map_or_else(|_| number.to_string().into(), Value::Int)
        }
        Datum::Float(number) => Value::Double(number),
        Datum::Bytes(bytes) | Datum::Json(bytes) => Value::Bytes(bytes),
    }
}

fn message(error: &mysql_async::Error) -> String {
    if let mysql_async::Error::Server(error) = error {
        return format!("{} (error {})", error.message, error.code);
    }
    describe(error)
}

fn failure(error: &mysql_async::Error) -> Failure {
    let message = message(error);
    let is_about_row = if let mysql_async::Error::Server(error) = error {
        let is_exhausted = error.code == AUTO_INCREMENT_EXHAUSTED
            || LAST_KEYS.iter().any(|text| message.contains(text));
        let mut classes = REJECTED_CLASSES.iter();
        let is_in_class = classes.any(|it| error.state.starts_with(it));
        !is_exhausted && (is_in_class || REJECTED_CODES.contains(&error.code))
    } else {
        message.contains(PACKET_TOO_LARGE)
    };
    if is_about_row {
        Failure::Rejected(message)
    } else {
        Failure::Retry(message)
    }
}

#[cfg(test)]
mod tests {
    use mysql_async::ServerError;

    use super::*;

    #[test]
    fn only_errors_that_a_row_causes_reject_it() {
        for (code, state, is_rejected) in [
            (1062, "23000", true),
            (1153, "08S01", true),
            (1265, "01000", true),
            (1366, "HY000", true),
            (1406, "22001", true),
            (167, "22003", false),
            (1526, "HY000", false),
            (1045, "28000", false),
            (1114, "HY000", false),
            (1136, "21S01", false),
            (1146, "42S02", false),
            (1213, "40001", false),
            (1290, "HY000", false),
        ] {
            let (message, state) = (String::new(), state.to_owned());
            let failure = failure(
                &ServerError {
                    code,
                    message,
                    state,
                }
                .into(),
            );
            assert_eq!(
                matches!(failure, Failure::Rejected(_)),
                is_rejected,
                "{code}"
            );
        }
    }

    #[test]
    fn an_exhausted_auto_increment_is_not_a_duplicate() {
        let error = ServerError {
            code: 1062,
            message: "Duplicate entry '2147483647' for key 'r.PRIMARY'".to_owned(),
            state: "23000".to_owned(),
        };
        assert!(matches!(failure(&error.into()), Failure::Retry(_)));
    }

    #[test]
    fn an_integer_beyond_64_bits_is_sent_as_text() {
        assert_eq!(value(Datum::Integer(-1)), Value::Int(-1));
        assert_eq!(
            value(Datum::Integer(1 << 64)),
            "18446744073709551616".into()
        );
    }
}
