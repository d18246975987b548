//! `ClickHouse`, through its HTTP interface with the format `JSONEachRow`, or `Values` for expressions.

mod values;

use core::hash::{BuildHasher as _, Hash as _, Hasher as _};
use core::num::NonZeroU8;
use core::sync::atomic::{AtomicBool, Ordering};
use std::hash::{DefaultHasher, RandomState};

use async_trait::async_trait;
use broker_net::http::{Endpoint, exchange};
use reqwest::{Client, RequestBuilder, Url};
use serde::{Deserialize, Serialize};
use shard_rules::Output;
use utoipa::ToSchema;

use crate::cancel::{Cancel, Cancellations};
use crate::contract::{Action, Batching, Connector, Failure, Identity, Settings};
use crate::json_template::{JsonTemplate, quoted};
use crate::setting::{Interval, Secret, Templated, Tls};
use crate::skeleton::{HOLE, Skeleton};
use crate::sql_text::{find_word, mask};
use crate::{Entry, Error};
use values::Values;

/// Error codes for a value that cannot be parsed, converted, computed or stored, or that a
/// constraint refuses.
const REJECTED_CODES: [u32; 26] = [
    6, 25, 26, 27, 38, 41, 53, 69, 70, 72, 117, 128, 130, 131, 153, 190, 321, 349, 376, 395, 407,
    467, 469, 675, 676, 691,
];

/// Error codes for an expression in `VALUES` that cannot be evaluated with the types of one row's values.
const EXPRESSION_CODES: [u32; 5] = [36, 43, 44, 62, 386];

/// Parts of messages whose codes have other causes too. A smaller batch has fewer partitions.
const REJECTED_TEXTS: [&str; 2] = ["(at row ", "Too many partitions for single INSERT"];

/// The error code for a query ID that is in use.
const ALREADY_RUNNING: u32 = 216;

/// Without this setting, a replicated table skips an insert whose rows equal those of an earlier one.
const TOKEN: &str = "insert_deduplication_token";

/// How a server before 22.2 refuses it.
const UNKNOWN_SETTING: &str = "Code: 115";

const FORMS: &str = "expected `INSERT INTO table FORMAT JSONEachRow` and an optional JSON \
                     template, or `INSERT INTO table (columns) VALUES (values)`";

/// A `ClickHouse` server.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClickHouseSettings {
    /// URL of the HTTP interface.
    url: String,
    /// Database name.
    database: String,
    /// User name.
    #[serde(default = "default_username")]
    username: String,
    /// Password.
    password: Option<Secret>,
    /// Concurrent batches of each action, unless it sets `inflight_window`. Default: 1.
    #[schema(value_type = Option<u8>, minimum = 1)]
    pool_size: Option<NonZeroU8>,
    /// Connection time-out.
    #[serde(default = "default_connect_timeout")]
    connect_timeout: Interval,
    #[serde(default)]
    ssl: Tls,
}

fn default_username() -> String {
    "default".to_owned()
}

const fn default_connect_timeout() -> Interval {
    Interval::seconds(15)
}

/// The rows to insert.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClickHouseParameters {
    /// `INSERT INTO table FORMAT JSONEachRow` and an optional JSON template (default: the whole
    /// output), or `INSERT INTO table (columns) VALUES (values)`.
    sql: Templated,
}

impl Settings for ClickHouseSettings {
    const EXAMPLE: &'static str = r#"{"url": "http://127.0.0.1:8123", "database": "mqtt"}"#;
}

impl Settings for ClickHouseParameters {
    const IGNORED: &'static [&'static str] = &["batch_value_separator", "undefined_vars_as_null"];
    const EXAMPLE: &'static str = r#"{"sql": "INSERT INTO messages FORMAT JSONEachRow"}"#;
}

/// The connector.
pub(crate) struct ClickHouse {
    endpoint: Endpoint,
    settings: ClickHouseSettings,
}

/// Its HTTP client.
pub(crate) struct Session {
    client: Client,
    url: Url,
    username: String,
    password: Secret,
    node: String,
    /// Cleared when the server turns out not to know [`TOKEN`].
    takes_tokens: AtomicBool,
    cancellations: Cancellations,
}

#[async_trait]
impl Connector for ClickHouse {
    type Settings = ClickHouseSettings;
    type Connection = Session;

    fn new(settings: ClickHouseSettings) -> Result<Self, Error> {
        let timeout = settings.connect_timeout.0;
        let endpoint = Endpoint::new("url", &settings.url, &settings.ssl, timeout)?;
        Ok(Self { endpoint, settings })
    }

    async fn connect(&self, identity: &Identity) -> Result<Session, String> {
        let mut url = self.endpoint.url().clone();
        url.query_pairs_mut()
            .append_pair("database", &self.settings.database)
            .append_pair("input_format_skip_unknown_fields", "1");
        Ok(Session {
            client: self.endpoint.client()?,
            url,
            username: self.settings.username.clone(),
            password: self.settings.password.clone().unwrap_or_default(),
            node: identity.node.clone(),
            takes_tokens: AtomicBool::new(true),
            cancellations: Cancellations::default(),
        })
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        session.check("SELECT 1").await
    }
}

/// The request that kills a query. The server does not end an insert whose connection is closed.
struct Kill(RequestBuilder);

#[async_trait]
impl Cancel for Kill {
    async fn cancel(self) {
        _ = exchange(self.0).await;
    }
}

impl Session {
    fn request(&self, query: &str, settings: &[(&str, &str)], data: String) -> RequestBuilder {
        let mut url = self.url.clone();
        url.query_pairs_mut()
            .extend_pairs(settings)
            .append_pair("query", query);
        let request = self.client.post(url).body(data);
        request.basic_auth(&self.username, Some(self.password.expose()))
    }

    /// Runs a query without data.
    async fn check(&self, query: &str) -> Result<(), String> {
        let id = RandomState::new().hash_one(0_u8);
        self.post(id, query, &[], "\n".to_owned()).await
    }

    /// The server refuses a query while another one with its `id` is running.
    async fn post(
        &self,
        id: u64,
        query: &str,
        settings: &[(&str, &str)],
        data: String,
    ) -> Result<(), String> {
        self.cancellations.wait().await;
        let id = format!("skein-{id:016x}");
        let settings = [settings, &[("query_id", id.as_str())]].concat();
        let kill = format!("KILL QUERY WHERE query_id = '{id}' SYNC");
        let kill = Kill(self.request(&kill, &[], "\n".to_owned()));
        let running = self.cancellations.guard(kill);
        // Without a response, the query may still run.
        let response = exchange(self.request(query, &settings, data)).await?;
        running.finish();
        match response {
            // An error can follow the status 200, if the server has already sent progress headers.
            (_, body) if body.starts_with("Code: ") => Err(body),
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(format!("HTTP {status}: {body}")),
        }
    }
}

/// The action.
#[derive(Debug)]
pub(crate) struct ClickHouseAction {
    query: String,
    row: RowTemplate,
    inflight: usize,
    name: String,
    query_ids: RandomState,
}

#[derive(Debug)]
enum RowTemplate {
    Json(JsonTemplate),
    Values(Values),
}

/// A rendered output.
#[derive(Debug)]
pub(crate) struct Row {
    line: String,
    /// The sequence number and the time of its entry. The numbers alone repeat in a new buffer.
    origin: (u64, u64),
}

#[async_trait]
impl Action for ClickHouseAction {
    type Connector = ClickHouse;
    type Parameters = ClickHouseParameters;
    type Item = Row;

    fn new(parameters: ClickHouseParameters, connector: &ClickHouse) -> Result<Self, Error> {
        let (query, row) = compile(&parameters.sql).map_err(|error| Error::new("sql", error))?;
        Ok(Self {
            query,
            row,
            inflight: connector
                .settings
                .pool_size
                .map_or(1, NonZeroU8::get)
                .into(),
            name: String::new(),
            query_ids: RandomState::new(),
        })
    }

    fn named(&mut self, name: &str) {
        name.clone_into(&mut self.name);
    }

    /// Each insert creates a part on disk, so batches are large and not too frequent.
    fn batching(&self) -> Batching {
        Batching {
            bytes: 8 << 20,
            time: core::time::Duration::from_millis(200),
            ..Batching::new(20_000, self.inflight)
        }
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Row, String> {
        let line = match &self.row {
            RowTemplate::Json(template) => template.render(output),
            RowTemplate::Values(template) => template.render(output),
        };
        Ok(Row {
            line: line? + "\n",
            origin: (entry.sequence, entry.created_ms),
        })
    }

    async fn send(&self, session: &Session, rows: &[Row]) -> Result<(), Failure> {
        let data = || rows.iter().map(|row| row.line.as_str()).collect::<String>();
        let classify = |message| failure(message, matches!(self.row, RowTemplate::Values(_)));
        // Not every insert can be killed. Its retry begins with the same row, and so cannot run beside it.
        let id = self.query_ids.hash_one(rows[0].origin);
        if session.takes_tokens.load(Ordering::Relaxed) {
            let token = format!("{}:{}:{:016x}", session.node, self.name, fingerprint(rows));
            match session
                .post(id, &self.query, &[(TOKEN, &token)], data())
                .await
            {
                Err(error) if error.starts_with(UNKNOWN_SETTING) && error.contains(TOKEN) => {
                    session.takes_tokens.store(false, Ordering::Relaxed);
                }
                posted => return posted.map_err(classify),
            }
        }
        // A repeated batch is better than a lost one.
        let settings = [("insert_deduplicate", "0")];
        let posted = session.post(id, &self.query, &settings, data()).await;
        posted.map_err(classify)
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        session.check(&self.query).await
    }
}

/// Equal for a batch that is sent again, and different for other messages with the same rows.
fn fingerprint(rows: &[Row]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for row in rows {
        row.origin.hash(&mut hasher);
    }
    hasher.finish()
}

/// The statement without its data, and the template of a row.
fn compile(sql: &Templated) -> Result<(String, RowTemplate), String> {
    let Skeleton { text, fields } = Skeleton::new(sql)?;
    let masked = mask(&text, true);
    let format = find_word(&masked, "JSONEACHROW").and_then(|at| {
        let before = masked[..at].trim_end().strip_suffix("FORMAT")?;
        Some((before.len(), at + "JSONEACHROW".len()))
    });
    let values = || find_word(&masked, "VALUES").map(|at| (at, at + "VALUES".len()));
    let (start, end) = format.or_else(values).ok_or(FORMS)?;
    let (insert, data) = (&text[..start], &text[end..]);
    if !masked.trim_start().starts_with("INSERT") || insert.contains(HOLE) {
        return Err(FORMS.to_owned());
    }
    let json = match format {
        Some(_) => Some(data.to_owned()),
        None => values_as_json(insert, data),
    };
    let row = match json {
        Some(text) if text.trim().is_empty() => Skeleton::new(&Templated::literal("${.}"))?,
        Some(text) => Skeleton { text, fields },
        None => {
            let values = RowTemplate::Values(Values::new(data, fields)?);
            return Ok((text[..end].to_owned(), values));
        }
    };
    let json = RowTemplate::Json(JsonTemplate::new(row)?);
    Ok((format!("{insert}FORMAT JSONEachRow"), json))
}

/// The row as a JSON template, if its columns are named and it has no expressions. The server parses that
/// form faster, and converts each value to the type of its column.
fn values_as_json(insert: &str, values: &str) -> Option<String> {
    let (columns, values) = (list(insert)?, list(values)?);
    if columns.len() != values.len() {
        return None;
    }
    let mut members = Vec::new();
    for (column, value) in columns.into_iter().zip(values) {
        let string = value
            .strip_prefix('\'')
            .and_then(|it| it.strip_suffix('\''));
        let value = match string {
            Some(text) if !text.contains(['\\', '\'']) => quoted(text).replace(r"\u0000", "\0"),
            None if value == "\0" || value.parse::<f64>().is_ok() => value.to_owned(),
            _ => return None,
        };
        members.push(format!(
            "{}:{value}",
            quoted(column.trim_matches(['`', '"']))
        ));
    }
    Some(format!("{{{}}}", members.join(",")))
}

/// The items between the outer parentheses of `sql`.
fn list(sql: &str) -> Option<Vec<&str>> {
    let masked = mask(sql, true);
    let (mut start, mut depth) = (masked.find('(')? + 1, 0);
    let inner = masked.get(start..masked.rfind(')')?)?;
    let items = inner.split(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    let items = items.map(|item| {
        let text = sql[start..][..item.len()].trim();
        start += item.len() + 1;
        text
    });
    Some(items.collect())
}

fn failure(message: String, has_expressions: bool) -> Failure {
    let code = message.strip_prefix("Code: ");
    let code = code.and_then(|it| it.split(['.', ',']).next()?.parse().ok());
    if code.is_some_and(|code| REJECTED_CODES.contains(&code))
        || code.is_some_and(|code| has_expressions && EXPRESSION_CODES.contains(&code))
        || REJECTED_TEXTS.iter().any(|text| message.contains(text))
        || message.starts_with("HTTP 413")
    {
        Failure::Rejected(message)
    } else if code == Some(ALREADY_RUNNING) {
        Failure::Unavailable(message)
    } else {
        Failure::Retry(message)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::{action, render};

    fn insert(sql: &str) -> Result<ClickHouseAction, Error> {
        let settings = serde_json::from_str(ClickHouseSettings::EXAMPLE).unwrap();
        action(&settings, &json!({"sql": sql}))
    }

    #[test]
    fn a_row_without_expressions_is_sent_as_json() {
        for (sql, query, row) in [
            (
                "insert into t format JSONEachRow",
                "insert into t",
                r#"{"a":"'),\n","n":1}"#,
            ),
            (
                r#"INSERT INTO t FORMAT JSONEachRow {"b": ${n}}"#,
                "INSERT INTO t",
                r#" {"b": 1}"#,
            ),
            (
                "INSERT INTO t (`a`, b, c) VALUES ('(,${a}', ${n}, 2.5);",
                "INSERT INTO t (`a`, b, c)",
                r#"{"a":"(,'),\n","b":1,"c":2.5}"#,
            ),
        ] {
            let action = insert(sql).unwrap();
            assert_eq!(action.query, format!("{query} FORMAT JSONEachRow"));
            let rendered = render(&action, &json!({"a": "'),\n", "n": 1}));
            assert_eq!(rendered.unwrap().line, format!("{row}\n"));
        }
    }

    #[test]
    fn a_placeholder_in_an_expression_is_one_literal() {
        let action = insert("INSERT INTO t VALUES (f(1-${v}), '${v}', 'it''s ${v}');").unwrap();
        assert_eq!(action.query, "INSERT INTO t VALUES");
        for (value, bare, whole, part) in [
            (json!(-3), "-3", "'-3'", "-3"),
            (json!("2.5"), "2.5", "'2.5'", "2.5"),
            (json!("007"), "'007'", "'007'", "007"),
            (json!("[ 1]"), "'[ 1]'", "'[ 1]'", "[ 1]"),
            (json!("now()"), "'now()'", "'now()'", "now()"),
            (json!(r"\'),("), r"'\\\'),('", r"'\\\'),('", r"\\\'),("),
            (json!([1, "'"]), r"[1,'\'']", r#"'[1,"\'"]'"#, r#"[1,"\'"]"#),
            (json!(null), "NULL", "NULL", "null"),
        ] {
            let row = render(&action, &json!({"v": value})).unwrap();
            let expected = format!("(f(1- {bare} ), {whole}, 'it''s {part}')\n");
            assert_eq!(row.line, expected);
        }
    }

    #[test]
    fn a_statement_that_would_need_text_substitution_is_refused() {
        for sql in [
            "INSERT INTO ${table} FORMAT JSONEachRow",
            "INSERT INTO t VALUES ${a}",
            r"INSERT INTO t VALUES ('\${a}')",
            "INSERT INTO t VALUES ('${a})",
            "INSERT INTO t VALUES (f(/* ${a} */ 1))",
            "INSERT INTO t VALUES (1 -- '\n, ${a} -- '\n)",
            "INSERT INTO t VALUES (`${a}`)",
            "INSERT INTO t VALUES ($x$ ${a} $x$)",
            "INSERT INTO t FORMAT CSV ${a}",
            "SELECT 1 FORMAT JSONEachRow",
        ] {
            assert_eq!(insert(sql).unwrap_err().key, "sql", "{sql}");
        }
    }

    #[test]
    fn only_errors_that_a_row_causes_reject_it() {
        for (message, is_rejected) in [
            ("Code: 27. DB::Exception: Cannot parse input", true),
            (
                "Code: 49, e.displayText() = Unknown element 'x': (at row 1)",
                true,
            ),
            (
                "Code: 252. DB::Exception: Too many partitions for single INSERT block",
                true,
            ),
            ("Code: 153. DB::Exception: Division by zero", true),
            ("Code: 252. DB::Exception: Too many parts (300)", false),
            (
                "Code: 60, e.displayText() = Table mqtt.t doesn't exist",
                false,
            ),
            ("Code: 516. DB::Exception: Authentication failed", false),
            ("HTTP 502 Bad Gateway: ", false),
        ] {
            let failure = failure(message.to_owned(), false);
            assert_eq!(
                matches!(failure, Failure::Rejected(_)),
                is_rejected,
                "{message}"
            );
        }
    }
}
