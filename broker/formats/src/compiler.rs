//! Compiling schemas that are not trusted.
//!
//! The libraries cannot be interrupted or given a budget. So a schema is first compiled in a child process with limits, and
//! in this process only if that succeeds.

mod trial;

use core::fmt;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use serde_json::Value as Json;

use crate::limits::{CHANGE_CPU_SECONDS_MAX, NEW_CPU_SECONDS_MAX, REGISTRY_BYTES_MAX};
use crate::registry::{Schema, Source};
use crate::{Error, Registry};
pub use trial::run_schema_worker;

/// Why schemas are compiled, which decides about their limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaOrigin {
    /// The node starts. Only a schema that would end the process is refused, so that neither a slow machine nor lower
    /// limits keep a node from starting.
    Start,
    /// The configuration of a running node changes.
    Change,
}

/// A compiled schema. While it exists, its [`SchemaCompiler`] does not compile the same source again.
pub struct CompiledSchema {
    pub(crate) schema: Schema,
    /// An estimate of its memory.
    bytes: u64,
}

/// Compiles schemas within limits on time, memory and depth. All methods block.
#[derive(Debug)]
pub struct SchemaCompiler {
    arguments: &'static [&'static str],
    compiled: Mutex<BTreeMap<Source, Weak<CompiledSchema>>>,
}

impl CompiledSchema {
    /// Compiles `source` in this process, without limits. `peak_bytes` is the memory of its test compilation.
    pub(crate) fn new(source: &Source, peak_bytes: u64) -> Result<Arc<Self>, String> {
        let schema = source.compile(crate::limits::COMPILER_STACK_BYTES)?;
        let bytes = match &schema {
            // Its tables are far smaller than the descriptors that they are made from.
            Schema::Protobuf(protobuf) => protobuf.bytes() as u64,
            Schema::Avro(_) | Schema::Json(_) => peak_bytes,
        };
        Ok(Arc::new(Self { schema, bytes }))
    }
}

impl fmt::Debug for CompiledSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompiledSchema").finish_non_exhaustive()
    }
}

impl Default for SchemaCompiler {
    /// Its processes are this executable with the argument `schema-worker`, which must call [`run_schema_worker`].
    fn default() -> Self {
        Self::with_arguments(&["schema-worker"])
    }
}

impl SchemaCompiler {
    /// Like the default, for an executable that needs other arguments.
    #[must_use]
    pub const fn with_arguments(arguments: &'static [&'static str]) -> Self {
        Self {
            arguments,
            compiled: Mutex::new(BTreeMap::new()),
        }
    }

    /// Compiles the documents of `schema_registry.schemas`: `{type, source, files, description}` by name.
    ///
    /// # Errors
    ///
    /// The first schema that is malformed or exceeds a [limit](crate::limits).
    pub fn registry<'a>(
        &self,
        documents: impl IntoIterator<Item = (&'a str, &'a Json)>,
        origin: SchemaOrigin,
    ) -> Result<Registry, Error> {
        let cpu_seconds = (origin == SchemaOrigin::Change).then_some(CHANGE_CPU_SECONDS_MAX);
        Registry::build(documents, |source| {
            self.compile(source, cpu_seconds, u64::MAX)
        })
    }

    /// Compiles a new schema ahead of the change that adds it. Its limits are stricter than those of [`Self::registry`], so
    /// that slower nodes accept it too. It may import `others`.
    ///
    /// # Errors
    ///
    /// It is malformed or exceeds a [limit](crate::limits).
    pub fn precompile(
        &self,
        name: &str,
        document: &Json,
        others: &BTreeMap<String, Json>,
    ) -> Result<Arc<CompiledSchema>, Error> {
        let in_use = self
            .compiled()
            .values()
            .filter_map(Weak::upgrade)
            .collect::<Vec<_>>();
        let room = REGISTRY_BYTES_MAX.saturating_sub(in_use.iter().map(|it| it.bytes).sum());
        let others = others.iter().map(|(name, it)| (name.as_str(), it));
        Source::parse(name, document, &others.collect())
            .and_then(|source| self.compile(source, Some(NEW_CPU_SECONDS_MAX), room))
            .map_err(|message| Error::new(name, &message))
    }

    fn compile(
        &self,
        source: Source,
        cpu_seconds: Option<u64>,
        room: u64,
    ) -> Result<Arc<CompiledSchema>, String> {
        if let Some(known) = self.compiled().get(&source).and_then(Weak::upgrade) {
            return Ok(known);
        }
        let peak_bytes = trial::run(self.arguments, &source, cpu_seconds)?;
        let schema = CompiledSchema::new(&source, peak_bytes)?;
        if schema.bytes > room {
            return Err(format!(
                "all schemas together would need more than {} MiB",
                REGISTRY_BYTES_MAX >> 20
            ));
        }
        let mut compiled = self.compiled();
        compiled.retain(|_, schema| schema.strong_count() > 0);
        compiled.insert(source, Arc::downgrade(&schema));
        Ok(schema)
    }

    fn compiled(&self) -> MutexGuard<'_, BTreeMap<Source, Weak<CompiledSchema>>> {
        self.compiled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
