//! Files of bans to import: CSV, a JSON array, or JSON objects in sequence.

use axum::Json;
use broker_access::{BannedBy, Cells, Column, ImportWarnings, RuleError, Table};
use serde::Serialize;
use serde_json::Deserializer;
use store_model::UnixMillis;
use utoipa::ToSchema;
use wire_text::WrittenTime;

use super::BanView;
use crate::request::import_file::{EncodingQuery, FileBody, import_text};
use crate::request::{Problem, run_blocking, time};

/// Number of bans per request of an import.
const BATCH_BANS: usize = 10_000;

/// The columns of a CSV import.
const COLUMNS: [Column; 6] = [
    Column::new("as", Cells::Keyword),
    Column::new("who", Cells::Text),
    Column::new("until", Cells::Trimmed),
    Column::new("reason", Cells::Text),
    Column::new("by", Cells::Text),
    Column::new("at", Cells::Trimmed),
];

/// The content of a file of bans
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct BanFile {
    /// Bans in the file, including expired ones
    pub total: usize,
    /// Those that have not expired, as `/banned/bulk` takes them
    bans: Vec<BanView>,
    /// What was ignored or may be unintended
    pub warnings: Vec<String>,
}

/// Why a file of bans can't be imported.
#[derive(Debug)]
pub struct BanFileError {
    /// The cause, with its line or the number of its ban.
    pub message: String,
    /// Whether the file is neither JSON nor a table of bans, as opposed to having an invalid value.
    pub is_malformed: bool,
}

impl From<RuleError> for BanFileError {
    fn from(error: RuleError) -> Self {
        Self {
            message: error.to_string(),
            is_malformed: true,
        }
    }
}

impl From<serde_json::Error> for BanFileError {
    fn from(error: serde_json::Error) -> Self {
        Self {
            message: error.to_string(),
            is_malformed: !error.is_data(),
        }
    }
}

impl BanFile {
    /// Parses decoded text.
    ///
    /// # Errors
    ///
    /// The first error, with its line or the number of its ban.
    pub fn parse(text: &str) -> Result<Self, BanFileError> {
        let (mut file, mut warnings, now) =
            (Self::default(), ImportWarnings::default(), time::now());
        if text.trim().is_empty() || text.trim_start().starts_with(['[', '{']) {
            for (number, ban) in (1..).zip(parse_json(text)?) {
                let added = file.add(ban, now, &mut warnings);
                added.map_err(|error| BanFileError {
                    message: format!("ban {number}: {}", error.message),
                    is_malformed: false,
                })?;
            }
        } else {
            let mut table = Table::open(text, &COLUMNS, &["as", "who"])?;
            for row in &mut table {
                let row = row?;
                let cell = |column| row.value(column).to_owned();
                let optional = |column| Some(cell(column)).filter(|text| !text.is_empty());
                let ban = BanView {
                    by: cell("as"),
                    who: cell("who"),
                    until: optional("until"),
                    at: optional("at"),
                    author: cell("by"),
                    reason: cell("reason"),
                };
                let is_malformed = ban.who.is_empty() || BannedBy::named(&ban.by).is_none();
                let added = file.add(ban, now, &mut warnings);
                added.map_err(|error| BanFileError {
                    message: format!("line {}: {}", row.line, error.message),
                    is_malformed,
                })?;
            }
            file.warnings = table
                .into_warnings()
                .iter()
                .map(ToString::to_string)
                .collect();
        }
        file.warnings.extend(warnings.into_messages());
        Ok(file)
    }

    /// The bodies for `/banned/bulk`.
    pub fn requests(&self) -> impl Iterator<Item = String> {
        let batches = self.bans.chunks(BATCH_BANS);
        batches.map(|bans| serde_json::to_string(bans).unwrap_or_default())
    }

    fn add(
        &mut self,
        view: BanView,
        now: UnixMillis,
        warnings: &mut ImportWarnings,
    ) -> Result<(), Problem> {
        let until = view.until.as_deref().and_then(WrittenTime::parse);
        if until.is_some_and(|it| it.assumes_utc) {
            warnings.add("times without an offset, such as `+08:00`, are read as UTC".to_owned());
        }
        let ban = view.read(now)?;
        self.total += 1;
        if let Some(until) = ban.until.filter(|until| *until <= now) {
            let (who, until) = (ban.who, time::seconds_text(until));
            warnings.add(format!(
                "the ban of `{who}` ended at {until} and has no effect"
            ));
        } else {
            warnings.check_name(ban.by.name(), &ban.who);
            let mut view = BanView::from(ban);
            // A time after the year 9999 has no text, and means never.
            view.until.take_if(|until| until.is_empty());
            self.bans.push(view);
        }
        Ok(())
    }
}

fn parse_json(text: &str) -> serde_json::Result<Vec<BanView>> {
    let parts = Deserializer::from_str(text);
    if !text.trim_start().starts_with('[') {
        return parts.into_iter().collect();
    }
    let lists: Vec<Vec<BanView>> = parts.into_iter().collect::<Result<_, _>>()?;
    Ok(lists.into_iter().flatten().collect())
}

declare!(preview_bans: access = Administrator, scope = Connections, cluster = Local, changes_database = true);
/// Read a file of bans, without adding them
///
/// The body is a CSV or JSON file, as `skein bans import` takes it.
#[utoipa::path(post, path = "/banned/preview", tag = "Bans", params(EncodingQuery), request_body(content = String, content_type = "application/octet-stream"), responses((status = 200, body = BanFile)))]
pub(crate) async fn preview_bans(body: FileBody) -> Result<Json<BanFile>, Problem> {
    run_blocking(move || {
        let text = import_text(&body.bytes, body.encoding.as_deref());
        let text = text.map_err(Problem::bad_request)?;
        let file = BanFile::parse(&text).map_err(|error| Problem::bad_request(error.message))?;
        if file.total == 0 {
            return Err(Problem::bad_request("the file has no bans"));
        }
        Ok(Json(file))
    })
    .await
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn csv_and_json_yield_the_same_bans() {
        let table = "as,who,until,reason\r\nclientid,c,,\"it said \"\"no\"\",\ntwice\"\r\n\nusername,\"a,b\",infinity,\n";
        let bans = [
            json!({"as": "clientid", "who": "c", "reason": "it said \"no\",\ntwice"}),
            json!({"as": "username", "who": "a,b", "until": "infinity"}),
        ];
        let lines = format!("{}\n{}\n", bans[0], bans[1]);
        let list = Value::from(bans.to_vec()).to_string();
        for text in [table, &lines, &list] {
            let file = BanFile::parse(text).expect("valid");
            let read = file
                .bans
                .iter()
                .map(|it| (&*it.by, &*it.who, it.until.as_deref(), &*it.reason));
            let expected = [
                ("clientid", "c", None, "it said \"no\",\ntwice"),
                ("username", "a,b", None, ""),
            ];
            assert_eq!(read.collect::<Vec<_>>(), expected, "{text}");
            assert!(file.warnings.is_empty(), "{text}");
        }
        assert_eq!(BanFile::parse("").expect("valid").total, 0);
    }

    #[test]
    fn errors_include_the_line_number() {
        for (text, expected) in [
            ("as,name\n", "line 1: there is no column `who`"),
            ("as,who\nemail,a", "line 2: `as` must be one of clientid"),
            ("as,who\nclientid,", "line 2: `who` is empty"),
            (
                "as,who\nclientid",
                "line 2: there are 1 values for 2 columns",
            ),
            ("as,who\nclientid,\"c\n\n", "line 2: a quote is not closed"),
            ("as,who\n\nclientid,c\"d\"", "line 3: a value with a quote"),
            ("[{]", "line 1 column 3"),
        ] {
            let error = BanFile::parse(text).expect_err("there is a mistake");
            assert!(error.message.contains(expected), "{error:?}");
        }
    }
}
