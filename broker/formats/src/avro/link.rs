//! Joins the files of an Avro schema into one, in which each named type is defined where it is first used.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// Replaces the references of `main` to the named types of `files` by their definitions.
pub(super) fn link(main: &mut Json, mut files: Vec<Json>) -> Result<(), String> {
    let mut linker = Linker::default();
    for file in &mut files {
        linker.index(file, "")?;
    }
    linker.inline(main, "");
    Ok(())
}

#[derive(Default)]
struct Linker {
    /// The named types of the files, also the nested ones, by full name.
    definitions: BTreeMap<String, Json>,
    /// The types that the result has defined so far.
    defined: BTreeSet<String>,
}

impl Linker {
    /// Records the definitions in `schema`, and leaves references in their place.
    fn index(&mut self, schema: &mut Json, namespace: &str) -> Result<(), String> {
        let name = defined_name(schema, namespace);
        let inner = name.as_deref().map_or(namespace, namespace_of);
        for part in parts(schema) {
            self.index(part, inner)?;
        }
        if let Some(name) = &name {
            let mut definition = core::mem::replace(schema, name.as_str().into());
            definition["name"] = name.as_str().into();
            definition["namespace"] = inner.into();
            let other = self.definitions.insert(name.clone(), definition.clone());
            if other.is_some_and(|other| other != definition) {
                return Err(format!("`files` has two different types `{name}`"));
            }
        }
        Ok(())
    }

    fn inline(&mut self, schema: &mut Json, namespace: &str) {
        if let Some(name) = schema.as_str().map(|name| full_name(name, namespace))
            && !self.defined.contains(&name)
            && let Some(definition) = self.definitions.remove(&name)
        {
            *schema = definition;
        }
        let name = defined_name(schema, namespace);
        self.defined.extend(name.clone());
        for part in parts(schema) {
            self.inline(part, name.as_deref().map_or(namespace, namespace_of));
        }
    }
}

/// The full name of the type that `schema` defines, if it does.
fn defined_name(schema: &Json, namespace: &str) -> Option<String> {
    let is_named = matches!(schema["type"].as_str()?, "record" | "enum" | "fixed");
    let name = schema["name"].as_str().filter(|_| is_named)?;
    Some(full_name(
        name,
        schema["namespace"].as_str().unwrap_or(namespace),
    ))
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or("", |parts| parts.0)
}

/// The schemas directly inside `schema`.
fn parts(schema: &mut Json) -> Vec<&mut Json> {
    let mut parts = Vec::new();
    match schema {
        Json::Array(variants) => parts.extend(variants),
        Json::Object(members) => {
            for (keyword, value) in members {
                match keyword.as_str() {
                    "type" | "items" | "values" => parts.push(value),
                    "fields" => {
                        let fields = value.as_array_mut().into_iter().flatten();
                        parts.extend(fields.filter_map(|field| field.get_mut("type")));
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
    parts
}
