//! The driver for `MySQL` and `MariaDB`.

use core::time::Duration;

use broker_access::{Answer, Request, Row};
use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable as _;
use mysql_async::{ClientIdentity, Column, Conn, Error, Opts, OptsBuilder, Params, SslOpts, Value};

use crate::client::{Driver, wrong_protocol};
use crate::failure::Failure;
use crate::service::Server;
use crate::trust;

/// Error codes that mean "try again later": a Galera node that is not ready, shutdown, lock wait timeout, deadlock, query
/// interrupted, statement must be prepared again, connection killed.
const TRANSIENT: [u16; 7] = [1047, 1053, 1205, 1213, 1317, 1615, 1927];

/// `mysql_async` 0.37 skips the host name check by looking for this word in the text of the error, where rustls no longer
/// writes it. rustls does quote the expected name in that error, and in no other, so the word is passed as that name.
const NAME_MISMATCH: &str = "NotValidForName";

pub(crate) struct MySql(Opts);

impl MySql {
    pub(crate) fn new(server: &Server, verify_hostname: bool) -> Self {
        let (name, password) = server.login.parts();
        let database = Some(server.database.as_str()).filter(|name| !name.is_empty());
        let tls = server.trust.as_ref().map(|trust| {
            trust::install_provider();
            let certificates = trust.authorities.iter();
            let certificates = certificates.map(|it| it.as_ref().to_vec().into());
            let identity = trust.identity.as_ref().map(|it| {
                let [chain, key] = [&it.chain, &*it.key].map(|text| text.clone().into_bytes());
                ClientIdentity::new(chain.into(), key.into())
            });
            SslOpts::default()
                .with_client_identity(identity)
                .with_root_certs(certificates.collect())
                .with_disable_built_in_roots(true)
                .with_danger_skip_domain_validation(!verify_hostname)
                .with_danger_tls_hostname_override((!verify_hostname).then_some(NAME_MISMATCH))
        });
        let options = OptsBuilder::default()
            .ip_or_hostname(server.host.as_str())
            .tcp_port(server.port)
            .user(name)
            .pass(password)
            .db_name(database)
            // Use the configured address even for a local server, not its Unix socket.
            .prefer_socket(false)
            .ssl_opts(tls);
        Self(options.into())
    }
}

impl Driver for MySql {
    type Connection = Conn;

    async fn connect(&self, _timeout: Duration) -> Result<Conn, Failure> {
        let connected = Conn::new(self.0.clone()).await;
        // A failed login affects every client, so it counts as an outage.
        connected.map_err(|error| Failure::transport(&error))
    }

    async fn ping(&self, connection: &mut Conn, _timeout: Duration) -> Result<(), Failure> {
        connection.ping().await.map_err(failure)
    }

    async fn execute(
        &self,
        connection: &mut Conn,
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
        let found = connection.exec(&*request.statement, values).await;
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
