//! The compiled schemas, by name.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use shard_rules::{Context, EvalError, Formats, SchemaRef, Value};

use crate::avro::Avro;
use crate::binary::abridged;
use crate::files::{SchemaFile, add_schemas};
use crate::json_schema::JsonSchema;
use crate::limits::{FILES_BYTES_MAX, FILES_MAX, SOURCE_BYTES_MAX, SOURCE_DEPTH_MAX};
use crate::protobuf::Protobuf;
use crate::{CompiledSchema, JqPool};

/// Why a schema is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("schema `{schema}`: {message}")]
pub struct Error {
    /// The schema's name.
    pub schema: String,
    /// What is wrong with it.
    pub message: String,
}

/// An immutable set of schemas, with Sparkplug B. Clones share the schemas.
#[derive(Clone)]
pub struct Registry {
    schemas: BTreeMap<String, Arc<CompiledSchema>>,
    sparkplug: &'static Schema,
    jq: Option<Arc<JqPool>>,
}

pub(crate) enum Schema {
    Protobuf(Protobuf),
    Avro(Avro),
    Json(JsonSchema),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `type` and `source`")]
struct Document {
    r#type: String,
    source: String,
    #[serde(default)]
    files: Vec<SchemaFile>,
    #[serde(default, rename = "description")]
    _description: String,
}

/// What a compiled schema depends on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct Source {
    kind: String,
    text: String,
    files: Vec<SchemaFile>,
}

impl Error {
    pub(crate) fn new(schema: &str, message: &str) -> Self {
        Self {
            schema: schema.to_owned(),
            message: abridged(message),
        }
    }
}

impl Registry {
    /// Like [`SchemaCompiler::registry`](crate::SchemaCompiler::registry) for trusted schemas: nothing bounds the time, memory
    /// and stack that they take.
    ///
    /// # Errors
    ///
    /// The first schema that is malformed.
    pub fn compile<'a>(
        documents: impl IntoIterator<Item = (&'a str, &'a Json)>,
    ) -> Result<Self, Error> {
        Self::build(documents, |source| CompiledSchema::new(&source, 0))
    }

    pub(crate) fn build<'a>(
        documents: impl IntoIterator<Item = (&'a str, &'a Json)>,
        compile: impl Fn(Source) -> Result<Arc<CompiledSchema>, String>,
    ) -> Result<Self, Error> {
        let mut registry = Self::default();
        let documents: BTreeMap<_, _> = documents.into_iter().collect();
        for (&name, document) in &documents {
            let schema = Source::parse(name, document, &documents).and_then(&compile);
            let schema = schema.map_err(|message| Error::new(name, &message))?;
            registry.schemas.insert(name.to_owned(), schema);
        }
        Ok(registry)
    }

    /// The registry with `jq` available.
    #[must_use]
    pub fn with_jq(self, pool: Arc<JqPool>) -> Self {
        let jq = Some(pool);
        Self { jq, ..self }
    }

    fn schema(&self, wanted: SchemaRef<'_>) -> Result<&Schema, EvalError> {
        let Some(name) = wanted.name else {
            return Ok(self.sparkplug);
        };
        let problem = match self.schemas.get(name).map(|compiled| &compiled.schema) {
            Some(Schema::Avro(_) | Schema::Json(_)) if wanted.message.is_some() => {
                "is not a Protobuf schema, so it takes no message type"
            }
            Some(schema) => return Ok(schema),
            None => "does not exist",
        };
        let message = abridged(format_args!("schema `{name}` {problem}"));
        Err(EvalError::Schema(message.into()))
    }
}

impl Default for Registry {
    /// Only Sparkplug B.
    fn default() -> Self {
        static SPARKPLUG: OnceLock<Schema> = OnceLock::new();
        let sparkplug = SPARKPLUG.get_or_init(|| {
            let schema = Protobuf::compile(include_str!("sparkplug_b.proto"), &[]);
            Schema::Protobuf(schema.expect("the built-in schema is valid"))
        });
        Self {
            schemas: BTreeMap::new(),
            sparkplug,
            jq: None,
        }
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.schemas.keys()).finish()
    }
}

impl Formats for Registry {
    fn decode<'a>(
        &'a self,
        cx: &Context<'a>,
        schema: SchemaRef<'_>,
        bytes: &'a [u8],
    ) -> Result<Value<'a>, EvalError> {
        match self.schema(schema)? {
            Schema::Protobuf(protobuf) => protobuf.decode(cx, schema.message, bytes),
            Schema::Avro(avro) => avro.decode(cx, bytes),
            Schema::Json(json) => json.validated(cx, bytes),
        }
    }

    fn encode<'a>(
        &'a self,
        cx: &Context<'a>,
        schema: SchemaRef<'_>,
        value: Value<'a>,
    ) -> Result<&'a [u8], EvalError> {
        match self.schema(schema)? {
            Schema::Protobuf(protobuf) => protobuf.encode(cx, schema.message, value),
            Schema::Avro(avro) => avro.encode(cx, value),
            Schema::Json(json) => {
                let text = cx.to_json(&value)?;
                json.validated(cx, text).map(|_| text)
            }
        }
    }

    fn jq(
        &self,
        program: &str,
        input: &[u8],
        timeout: Option<Duration>,
    ) -> Result<Vec<u8>, String> {
        let pool = self.jq.as_ref().ok_or("not available here")?;
        pool.run(program, input, timeout)
    }

    fn check_jq(&self, program: &str) -> Result<(), String> {
        self.jq.as_ref().map_or(Ok(()), |pool| pool.check(program))
    }
}

impl Source {
    /// The source of the schema `name`, with those of `documents` that it imports.
    pub(crate) fn parse(
        name: &str,
        document: &Json,
        documents: &BTreeMap<&str, &Json>,
    ) -> Result<Self, String> {
        let mut document = Document::deserialize(document).map_err(|error| error.to_string())?;
        if document.source.len() > SOURCE_BYTES_MAX {
            return Err(format!("`source` is longer than {SOURCE_BYTES_MAX} bytes"));
        }
        check_size(&document.files)?;
        if document.r#type == "protobuf" {
            add_schemas(
                (name, document.source.as_str()),
                &mut document.files,
                documents,
            );
            check_size(&document.files)?;
        }
        Ok(Self {
            kind: document.r#type,
            text: document.source,
            files: document.files,
        })
    }

    /// Compiles on a thread of its own: the libraries recurse with large frames, so the caller's stack may not suffice.
    pub(crate) fn compile(&self, stack_bytes: usize) -> Result<Schema, String> {
        let compile = || match self.kind.as_str() {
            "protobuf" => Protobuf::compile(&self.text, &self.files).map(Schema::Protobuf),
            "avro" => {
                let files = self.files.iter().map(|it| parse(&it.name, &it.source));
                let files = files.collect::<Result<Vec<_>, String>>()?;
                Avro::compile(parse("source", &self.text)?, files).map(Schema::Avro)
            }
            "json" if !self.files.is_empty() => Err("a JSON Schema cannot have `files`".to_owned()),
            "json" => JsonSchema::compile(&parse("source", &self.text)?).map(Schema::Json),
            other => Err(format!(
                "`type` must be `protobuf`, `avro` or `json`, found `{other}`"
            )),
        };
        std::thread::scope(|scope| {
            let builder = std::thread::Builder::new().stack_size(stack_bytes);
            match builder
                .spawn_scoped(scope, compile)
                .map(std::thread::ScopedJoinHandle::join)
            {
                Ok(Ok(result)) => result,
                Ok(Err(_)) => Err("the schema compiler failed".to_owned()),
                Err(error) => Err(format!("cannot start a thread: {error}")),
            }
        })
    }
}

fn check_size(files: &[SchemaFile]) -> Result<(), String> {
    let bytes: usize = files.iter().map(|it| it.name.len() + it.source.len()).sum();
    if files.len() > FILES_MAX || bytes > FILES_BYTES_MAX {
        return Err(format!(
            "`files` has more than {FILES_MAX} files or {FILES_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

fn parse(name: &str, source: &str) -> Result<Json, String> {
    fn depth(json: &Json) -> usize {
        match json {
            Json::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
            Json::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
            _ => 0,
        }
    }
    match serde_json::from_str(source) {
        Ok(json) if depth(&json) <= SOURCE_DEPTH_MAX => Ok(json),
        Ok(_) => Err(format!(
            "`{name}` is nested more than {SOURCE_DEPTH_MAX} levels deep"
        )),
        Err(error) => Err(format!("`{name}` is not JSON: {error}")),
    }
}
