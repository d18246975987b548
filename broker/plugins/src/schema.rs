//! The JSON Schema of a plugin's configuration.

use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::Value;

const LOCATION: &str = "schema:///config";

pub(crate) struct ConfigSchema {
    pub(crate) source: Value,
    schemas: Schemas,
    root: SchemaIndex,
}

impl ConfigSchema {
    pub(crate) fn compile(text: &[u8]) -> Result<Self, String> {
        let source: Value = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        if source["type"] != "object" {
            return Err(r#"expected a JSON Schema with "type": "object""#.to_owned());
        }
        let mut compiler = Compiler::new();
        compiler.set_default_draft(Draft::V7);
        // A loader without any scheme replaces the default one, which reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        let describe = |error| format!("{error:#}").replace('\n', " ");
        let added = compiler.add_resource(LOCATION, source.clone());
        added.map_err(describe)?;
        let mut schemas = Schemas::new();
        let root = compiler.compile(LOCATION, &mut schemas).map_err(describe)?;
        Ok(Self {
            source,
            schemas,
            root,
        })
    }

    /// `config` with the defaults of the top-level properties, if that is valid.
    pub(crate) fn complete(&self, config: &Value) -> Result<Value, String> {
        let mut config = config.clone();
        let properties = self.source["properties"].as_object();
        if let Some((config, properties)) = config.as_object_mut().zip(properties) {
            for (name, property) in properties {
                if let Some(default) = property.get("default") {
                    config.entry(name).or_insert_with(|| default.clone());
                }
            }
        }
        if let Err(error) = self.schemas.validate(&config, self.root) {
            let mut cause = &error;
            while let Some(first) = cause.causes.first() {
                cause = first;
            }
            let path = cause.instance_location.to_string().replace('/', ".");
            // The library's texts for these quote the value, which may be a secret.
            let problem = if let ErrorKind::Pattern { want, .. } = cause.kind {
                format!("does not match the pattern `{want}`")
            } else if let ErrorKind::Format { want, .. } = cause.kind {
                format!("is not a valid {want}")
            } else {
                cause.kind.to_string()
            };
            return Err(format!("config{path}: {problem}"));
        }
        Ok(config)
    }
}
