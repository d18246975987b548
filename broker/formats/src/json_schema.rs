//! JSON Schema, validated by `boon`.

mod cost;
mod pattern;

use boon::{Compiler, Draft, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::Value as Json;
use shard_rules::{Context, Value};

use crate::binary::{Result, invalid};
use cost::Costs;

const LOCATION: &str = "schema:///source";

/// Parsing a byte for the library costs about as much as reading this many.
const PARSE_COST: usize = 4;

pub(crate) struct JsonSchema {
    schemas: Schemas,
    root: SchemaIndex,
    costs: Costs,
}

impl JsonSchema {
    pub(crate) fn compile(source: &Json) -> Result<Self, String> {
        let costs = Costs::new(source)?;
        let mut compiler = Compiler::new();
        compiler.set_default_draft(Draft::V7);
        // A loader without any scheme replaces the default one, which reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        let mut schemas = Schemas::new();
        let describe = |error| format!("{error:#}").replace('\n', " ");
        let added = compiler.add_resource(LOCATION, source.clone());
        added.map_err(describe)?;
        let root = compiler.compile(LOCATION, &mut schemas);
        Ok(Self {
            root: root.map_err(describe)?,
            schemas,
            costs,
        })
    }

    /// The value of `text`, if it is valid.
    pub(crate) fn validated<'a>(&self, cx: &Context<'a>, text: &'a [u8]) -> Result<Value<'a>> {
        let value = cx.parse_json(text)?;
        cx.read(PARSE_COST * text.len())?;
        cost::charge_copy(cx, value)?;
        self.costs.charge(cx, value)?;
        let json: Json = serde_json::from_slice(text).map_err(invalid)?;
        let Err(error) = self.schemas.validate(&json, self.root) else {
            return Ok(value);
        };
        let mut cause = &error;
        while let Some(first) = cause.causes.first() {
            cause = first;
        }
        let (location, problem) = (&cause.instance_location, &cause.kind);
        Err(invalid(format_args!("at '{location}': {problem}")))
    }
}
