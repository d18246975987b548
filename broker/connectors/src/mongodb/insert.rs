//! The `MongoDB` action: one document per message.

use core::sync::atomic::{AtomicU64, Ordering};
use std::hash::{BuildHasher as _, RandomState};

use async_trait::async_trait;
use mongodb::ClientSession;
use mongodb::bson::oid::ObjectId;
use mongodb::bson::{Bson, DateTime, Document, RawDocumentBuf, doc};
use mongodb::error::ErrorKind;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shard_rules::Output;
use utoipa::ToSchema;

use super::{MongoDb, Session};
use crate::cancel::{Cancel, Cancellations};
use crate::contract::{Action, Batching, Failure, Settings};
use crate::json_template::JsonTemplate;
use crate::setting::Templated;
use crate::skeleton::{Skeleton, is_constant};
use crate::{Entry, Error};

/// The server's limit for a document.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;

/// The server's limit for the names of the database and the collection together.
const NAME_BYTES_MAX: usize = 255;

/// Error codes that a document or the name of its collection causes: a bad value, a type mismatch,
/// too deep, invalid BSON, a `$` field, an invalid `_id`, an empty or a dotted field name, no shard
/// key, an invalid namespace, a view, failed validation, parallel arrays, too large, a duplicate,
/// an invalid geometry, an index key too long, an unsupported text language, and values that a 2d,
/// a hashed or a text index cannot take.
const REJECTED_CODES: [i32; 22] = [
    2, 14, 15, 22, 52, 53, 56, 57, 61, 73, 166, 121, 171, 10_334, 11_000, 16_755, 17_280, 17_262,
    13_027, 13_068, 16_766, 17_261,
];

const DUPLICATE_KEY: i32 = 11_000;
const UNAUTHORIZED: i32 = 13;

/// The documents to insert.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct MongoDbParameters {
    /// Collection name.
    collection: Templated,
    /// The document as JSON. Empty: the whole output.
    payload_template: Templated,
}

impl Default for MongoDbParameters {
    fn default() -> Self {
        Self {
            collection: Templated::literal("mqtt"),
            payload_template: Templated::literal("${.}"),
        }
    }
}

impl Settings for MongoDbParameters {
    const EXAMPLE: &'static str = "{}";
}

/// The action.
#[derive(Debug)]
pub(crate) struct MongoDbAction {
    collection: Templated,
    document: JsonTemplate,
    /// A random number, from which generated IDs count.
    first_id: u64,
    /// The time of the newest entry in a request that got no answer. An entry that is not newer may be stored already.
    unconfirmed_ms: AtomicU64,
    cancellations: Cancellations,
}

impl MongoDbAction {
    /// An `_id` that is the same in each attempt: the entry's time, and a number that its position makes unique.
    fn generate_id(&self, entry: &Entry) -> ObjectId {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&(entry.created_ms / 1000).to_be_bytes()[4..]);
        bytes[4..].copy_from_slice(&self.first_id.wrapping_add(entry.position).to_be_bytes());
        ObjectId::from_bytes(bytes)
    }

    /// Inserts documents into one collection, and writes the result of each.
    async fn insert(
        &self,
        session: &Session,
        request: &mut ClientSession,
        run: &[Insert],
        results: &mut [Result<(), Failure>],
    ) -> Result<(), Failure> {
        let unconfirmed_ms = self.unconfirmed_ms.load(Ordering::Relaxed);
        let mut stored = Vec::new();
        if run.iter().any(|it| it.created_ms <= unconfirmed_ms) {
            match stored_in_time_series(session, request, run).await {
                Ok(ids) => stored = ids,
                // For a user who may only insert, a repeated document is better than none.
                Err(error) if is_unauthorized(&error.kind) => {}
                Err(error) => return Err(Failure::Retry(error.kind.to_string())),
            }
        }
        let is_stored = |id| stored.contains(&Bson::ObjectId(id));
        let mut pending: Vec<_> = run.iter().zip(results).collect();
        pending.retain(|(insert, _)| !insert.generated_id.is_some_and(is_stored));
        if pending.is_empty() {
            return Ok(());
        }
        let documents: Vec<_> = pending.iter().map(|it| &it.0.document).collect();
        let name = &run[0].collection;
        let collection = session.database.collection::<RawDocumentBuf>(name);
        let mut unanswered = Unanswered {
            newest_ms: run.iter().map(|it| it.created_ms).max().unwrap_or(0),
            unconfirmed_ms: &self.unconfirmed_ms,
        };
        let insert = collection.insert_many(documents.clone()).ordered(false);
        let mut failed = insert.session(request).await.err();
        // Some compatible servers have no sessions. Nothing has been sent then.
        let kind = failed.as_ref().map(|error| &*error.kind);
        if matches!(kind, Some(ErrorKind::SessionsNotSupported)) {
            failed = collection.insert_many(documents).ordered(false).await.err();
        }
        if let Some(error) = failed {
            record_results(&error.kind, &mut pending)?;
        }
        unanswered.clear();
        Ok(())
    }
}

/// Records a request as unconfirmed when it fails, or when the runtime drops it at its time-out.
struct Unanswered<'a> {
    newest_ms: u64,
    unconfirmed_ms: &'a AtomicU64,
}

impl Unanswered<'_> {
    const fn clear(&mut self) {
        self.newest_ms = 0;
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.unconfirmed_ms
            .fetch_max(self.newest_ms, Ordering::Relaxed);
    }
}

/// The generated IDs of `run` that its collection has, if that is a time series, whose `_id` is not unique.
async fn stored_in_time_series(
    session: &Session,
    request: &mut ClientSession,
    run: &[Insert],
) -> mongodb::error::Result<Vec<Bson>> {
    let (database, name) = (&session.database, run[0].collection.as_str());
    let command = doc! {"listCollections": 1, "filter": {"name": name}};
    let listed = database.run_command(command).await?;
    let Some(field) = time_field(&listed) else {
        return Ok(Vec::new());
    };
    let ids: Vec<_> = run.iter().filter_map(|it| it.generated_id).collect();
    let times = run.iter().map(|it| it.document.get_datetime(field));
    let times: Vec<_> = times.filter_map(Result::ok).collect();
    // The range lets the server skip most buckets.
    let range = doc! {"$gte": times.iter().min().copied(), "$lte": times.iter().max().copied()};
    let mut filter = doc! {"_id": {"$in": ids}};
    filter.insert(field, range);
    let collection = database.collection::<Document>(name);
    collection.distinct("_id", filter).session(request).await
}

fn time_field(listed: &Document) -> Option<&str> {
    let batch = listed.get_document("cursor").ok()?.get_array("firstBatch");
    let options = batch.ok()?.first()?.as_document()?.get_document("options");
    let series = options.ok()?.get_document("timeseries").ok()?;
    series.get_str("timeField").ok()
}

fn is_unauthorized(error: &ErrorKind) -> bool {
    matches!(error, ErrorKind::Command(error) if error.code == UNAUTHORIZED)
}

/// A document and its collection.
#[derive(Debug)]
pub(crate) struct Insert {
    collection: String,
    document: RawDocumentBuf,
    /// If the collection has it, an earlier attempt has succeeded.
    generated_id: Option<ObjectId>,
    created_ms: u64,
}

#[async_trait]
impl Action for MongoDbAction {
    type Connector = MongoDb;
    type Parameters = MongoDbParameters;
    type Item = Insert;

    fn new(parameters: MongoDbParameters, _: &MongoDb) -> Result<Self, Error> {
        let (collection, mut template) = (parameters.collection, parameters.payload_template);
        if is_constant(&collection) {
            check_name(&collection.source()).map_err(|it| Error::new("collection", it))?;
        }
        if template.source().is_empty() {
            template = Templated::literal("${.}");
        }
        let document = Skeleton::new(&template).and_then(JsonTemplate::new);
        Ok(Self {
            collection,
            document: document.map_err(|error| Error::new("payload_template", error))?,
            first_id: RandomState::new().hash_one(0_u8),
            unconfirmed_ms: AtomicU64::new(0),
            cancellations: Cancellations::default(),
        })
    }

    fn batching(&self) -> Batching {
        Batching::new(1000, 2)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Insert, String> {
        let collection = self.collection.text(output)?;
        check_name(&collection)?;
        let members = serde_json::from_str(&self.document.render(output)?);
        let mut document = document(members.map_err(|error| error.to_string())?);
        let generated_id = (!document.contains_key("_id")).then(|| self.generate_id(entry));
        if let Some(id) = generated_id {
            document.insert("_id", id);
        }
        let document = RawDocumentBuf::try_from(document).map_err(|error| error.to_string())?;
        if document.as_bytes().len() > DOCUMENT_BYTES_MAX {
            return Err("the document is larger than 16 MB".to_owned());
        }
        Ok(Insert {
            collection,
            document,
            generated_id,
            created_ms: entry.created_ms,
        })
    }

    async fn send(&self, session: &Session, inserts: &[Insert]) -> Result<(), Failure> {
        self.cancellations.wait().await;
        let started = session.database.client().start_session();
        let started = started.causal_consistency(false).await;
        let started = started.map_err(|error| Failure::Retry(error.kind.to_string()))?;
        let mut request = self.cancellations.guard(started);
        let mut results: Vec<Result<(), Failure>> = Vec::with_capacity(inserts.len());
        for run in inserts.chunk_by(|a, b| a.collection == b.collection) {
            let start = results.len();
            results.resize(start + run.len(), Ok(()));
            let inserted = self.insert(session, &mut request, run, &mut results[start..]);
            if let Err(failure) = inserted.await {
                results.truncate(start);
                results.resize(inserts.len(), Err(failure));
                break;
            }
        }
        request.finish();
        if results.iter().all(Result::is_ok) {
            Ok(())
        } else {
            Err(Failure::Each(results))
        }
    }
}

/// The server does not end a write whose connection is closed. Any user may kill its own sessions.
#[async_trait]
impl Cancel for ClientSession {
    async fn cancel(self) {
        let admin = self.client().database("admin");
        let command = doc! {"killSessions": [self.id().clone()]};
        _ = admin.run_command(command).await;
    }
}

/// Writes the result of each document, or returns why none is confirmed.
fn record_results(
    error: &ErrorKind,
    sent: &mut [(&Insert, &mut Result<(), Failure>)],
) -> Result<(), Failure> {
    if let ErrorKind::Command(error) = error
        && let rejected @ Failure::Rejected(_) = failure(error.code, &error.message)
    {
        for (_, result) in sent {
            **result = Err(rejected.clone());
        }
        return Ok(());
    }
    let ErrorKind::InsertMany(errors) = error else {
        return Err(Failure::Retry(error.to_string()));
    };
    if let Some(error) = &errors.write_concern_error {
        return Err(Failure::Retry(error.message.clone()));
    }
    for error in errors.write_errors.iter().flatten() {
        if let Some((insert, result)) = sent.get_mut(error.index) {
            // The message shows the duplicate key, and for a clustered collection no index.
            let is_key = |id: ObjectId| error.message.contains(&id.to_hex());
            if !(error.code == DUPLICATE_KEY && insert.generated_id.is_some_and(is_key)) {
                **result = Err(failure(error.code, &error.message));
            }
        }
    }
    Ok(())
}

fn failure(code: i32, message: &str) -> Failure {
    let message = format!("{message} (code {code})");
    if REJECTED_CODES.contains(&code) {
        Failure::Rejected(message)
    } else {
        Failure::Retry(message)
    }
}

fn check_name(name: &str) -> Result<(), &'static str> {
    let is_reserved = name.contains(['$', '\0']) || name.starts_with("system.");
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.starts_with('.') || is_reserved {
        return Err("a collection name has 1 to 255 bytes, no `$`, and no prefix `.` or `system.`");
    }
    Ok(())
}

fn document(members: Map<String, Value>) -> Document {
    let members = members.into_iter();
    members.map(|(key, value)| (key, bson(value))).collect()
}

/// Of Extended JSON, only `{"$date": milliseconds}` has a meaning. The parser bounds the depth.
fn bson(value: Value) -> Bson {
    match value {
        Value::Null => Bson::Null,
        Value::Bool(value) => Bson::Boolean(value),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => i32::try_from(integer).map_or(Bson::Int64(integer), Bson::Int32),
            None => number.as_f64().map_or(Bson::Null, Bson::Double),
        },
        Value::String(text) => Bson::String(text),
        Value::Array(items) => Bson::Array(items.into_iter().map(bson).collect()),
        Value::Object(members) => match members.get("$date").and_then(Value::as_i64) {
            Some(millis) if members.len() == 1 => Bson::DateTime(DateTime::from_millis(millis)),
            _ => Bson::Document(document(members)),
        },
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::deserialize_from_document;
    use serde_json::json;

    use super::*;
    use crate::harness::{action, render};

    fn insert(fields: &Value) -> Result<Insert, String> {
        let settings = json!({"parameters": {"server": "127.0.0.1"}, "database": "d"});
        let parameters = json!({"collection": "${c}", "payload_template": "${d}"});
        render(
            &action::<MongoDbAction>(&settings, &parameters).unwrap(),
            fields,
        )
    }

    #[test]
    fn each_attempt_has_the_same_generated_id() {
        let settings = json!({"parameters": {"server": "127.0.0.1"}, "database": "d"});
        let [one, other] =
            [(); 2].map(|()| action::<MongoDbAction>(&settings, &json!({})).unwrap());
        let document = |action: &MongoDbAction| render(action, &json!({"v": 1})).unwrap().document;
        assert_eq!(document(&one), document(&one));
        assert_ne!(document(&one), document(&other));
    }

    #[test]
    fn json_becomes_bson_with_an_id() {
        let given = json!({"i": 1, "l": 1_i64 << 40, "t": {"$date": 5}, "x": {"$code": "f()"}});
        let insert = insert(&json!({"c": "a", "d": given})).unwrap();
        let mut document = Document::try_from(insert.document).unwrap();
        assert!(matches!(document.remove("_id"), Some(Bson::ObjectId(_))));
        let time = DateTime::from_millis(5);
        assert_eq!(
            document,
            doc! {"i": 1, "l": 1_i64 << 40, "t": time, "x": {"$code": "f()"}}
        );
    }

    #[test]
    fn what_the_server_cannot_store_fails_alone() {
        for collection in ["", "system.users", "$cmd", "a\0"] {
            assert!(
                insert(&json!({"c": collection, "d": {}})).is_err(),
                "{collection}"
            );
        }
        assert!(insert(&json!({"c": "a", "d": {"\0": 1}})).is_err());
    }

    #[test]
    fn a_repeated_insert_succeeds_unless_the_id_is_from_the_message() {
        let documents = [json!({}), json!({"_id": 1}), json!({}), json!({})];
        let run = documents.map(|it| insert(&json!({"c": "a", "d": it})).unwrap());
        let duplicate = "E11000 duplicate key error collection: d.a";
        let id = run[0].generated_id.unwrap();
        let errors = doc! {"writeErrors": [
            {"index": 0, "code": 11_000, "errmsg": format!("{duplicate} dup key: {{ _id: ObjectId('{id}') }}")},
            {"index": 1, "code": 11_000, "errmsg": format!("{duplicate} index: _id_ dup key: {{ _id: 1 }}")},
            {"index": 2, "code": 10_107, "errmsg": "not primary"},
        ]};
        let error = ErrorKind::InsertMany(deserialize_from_document(errors).unwrap());
        let mut results = vec![Ok(()); 4];
        let mut sent: Vec<_> = run.iter().zip(&mut results).collect();
        record_results(&error, &mut sent).unwrap();
        assert!(matches!(
            results[..],
            [
                Ok(()),
                Err(Failure::Rejected(_)),
                Err(Failure::Retry(_)),
                Ok(())
            ]
        ));
    }
}
