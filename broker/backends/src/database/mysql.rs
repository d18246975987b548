//! The driver for `MySQL` and `MariaDB`.

use core::time::Duration;

use async_trait::async_trait;
use broker_access::{Answer, Request, Row};
use broker_net::SqlServer;
use broker_net::mysql::{Dialer, Session, options};
use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Column, Error, Params, Value};

use crate::client::Driver;
use crate::failure::{Failure, wrong_protocol};

/// Error codes that mean "try again later": a Galera node that is not ready, shutdown, lock wait timeout, deadlock, query
/// interrupted, statement must be prepared again, connection killed.
const TRANSIENT: [u16; 7] = [1047, 1053, 1205, 1213, 1317, 1615, 1927];

pub(crate) struct MySql(Dialer);

impl MySql {
    pub(crate) fn new(server: &SqlServer, verify_hostname: bool) -> Self {
        Self(Dialer::new(options(server, verify_hostname)))
    }
}

#[async_trait]
impl Driver for MySql {
    type Connection = Session;

    async fn connect(&self) -> Result<Session, Failure> {
        let connected = self.0.open().await;
        // A failed login affects every client, so it counts as an outage.
        connected.map_err(|error| Failure::transport(&error))
    }

    async fn ping(&self, session: &mut Session) -> Result<(), Failure> {
        session.connection.ping().await.map_err(failure)
    }

    async fn columns(
        &self,
        session: &mut Session,
        statement: &str,
    ) -> Result<Option<Vec<String>>, Failure> {
        let prepared = session.connection.prep(statement).await.map_err(failure)?;
        let columns = prepared.columns();
        let names: Vec<String> = columns
            .iter()
            .map(|it| it.name_str().into_owned())
            .collect();
        // The columns of a stored procedure are unknown until it runs.
        Ok((!names.is_empty()).then_some(names))
    }

    async fn execute(
        &self,
        session: &mut Session,
        request: &Request,
        _timeout: Duration,
    ) -> Result<Answer, Failure> {
        let Request::Sql(request) = request else {
            return Err(wrong_protocol());
        };
        let values = request
            .values
            .iter()
            .map(|value| Value::from(value.as_deref()));
        let values = match request.values.len() {
            0 => Params::Empty,
            _ => Params::Positional(values.collect()),
        };
        let found = session.connection.exec(&*request.statement, values).await;
        let found: Vec<mysql_async::Row> = found.map_err(failure)?;
        let rows = found.into_iter().map(|row| {
            let columns = row.columns();
            let mut named = Row::new();
            for (column, value) in columns.iter().zip(row.unwrap()) {
                let name = column.name_str();
                named.extend(text(value, column)?.map(|text| (name.into(), text)));
            }
            Ok::<_, Failure>(named)
        });
        Ok(request.read(&rows.collect::<Result<Vec<_>, _>>()?)?)
    }

    async fn cancel(&self, session: Session) {
        session.close().await;
    }
}

/// A value as text; `None`: NULL.
fn text(value: Value, column: &Column) -> Result<Option<String>, Failure> {
    let name = column.name_str();
    let unsupported = || Failure::Refused(format!("`{name}` is neither text nor an integer"));
    Ok(Some(match value {
        Value::NULL => return Ok(None),
        Value::Bytes(bytes) if column.column_type() == ColumnType::MYSQL_TYPE_BIT => {
            let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
            bytes.iter().fold(0, append).to_string()
        }
        Value::Bytes(bytes) => String::from_utf8(bytes).map_err(|_| unsupported())?,
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(_) | Value::Double(_) | Value::Date(..) | Value::Time(..) => {
            return Err(unsupported());
        }
    }))
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other errors are transport failures"
)]
fn failure(error: Error) -> Failure {
    match &error {
        Error::Server(server_error) if !TRANSIENT.contains(&server_error.code) => {
            Failure::Refused(server_error.message.clone())
        }
        _ => Failure::transport(&error),
    }
}
