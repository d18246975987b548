//! JSON Schemas of settings, from which the dashboard draws its forms.

use serde_json::{Map, Value, json};

use super::{parse, redacted_json};
use crate::contract::Settings;

/// The schema of `S`, without references, and with the default of each optional key.
pub(crate) fn json_schema<S: Settings>() -> Value {
    let mut named = Vec::new();
    S::schemas(&mut named);
    let named = named.into_iter().map(|(name, it)| (name, json!(it)));
    let example = serde_json::from_str(S::EXAMPLE).unwrap_or_default();
    let complete = parse::<S>(&example).map_or(Value::Null, |settings| redacted_json(&settings));
    let mut schema = json!(S::schema());
    flatten(&mut schema, &named.collect());
    add_defaults(&mut schema, &example, &complete);
    schema["examples"] = json!([example]);
    schema
}

/// Replaces references by their targets, and "null or T" by T.
fn flatten(schema: &mut Value, named: &Map<String, Value>) {
    if let Some(items) = schema.as_array_mut() {
        for item in items {
            flatten(item, named);
        }
    }
    let Some(members) = schema.as_object_mut() else {
        return;
    };
    members.values_mut().for_each(|it| flatten(it, named));
    if let Some(Value::Array(types)) = members.get("type")
        && let [only, null] = types.as_slice()
        && null == "null"
    {
        let only = only.clone();
        members.insert("type".to_owned(), only);
    }
    let mut inner = None;
    if let Some(Value::String(reference)) = members.remove("$ref") {
        inner = reference
            .rsplit('/')
            .next()
            .and_then(|it| named.get(it))
            .cloned();
        if let Some(inner) = &mut inner {
            flatten(inner, named);
        }
    } else if let Some(Value::Array(choices)) = members.get_mut("oneOf") {
        choices.retain(|choice| choice["type"] != "null");
        if choices.len() == 1 {
            inner = choices.pop();
            members.remove("oneOf");
        }
    }
    if let Some(Value::Object(inner)) = inner {
        for (key, value) in inner {
            members.entry(key).or_insert(value);
        }
    }
    if members.get("default").is_some_and(Value::is_null) {
        members.remove("default");
    }
}

/// Whatever `complete` has and `given` lacks is a default.
fn add_defaults(schema: &mut Value, given: &Value, complete: &Value) {
    let Some(Value::Object(properties)) = schema.get_mut("properties") else {
        return;
    };
    for (key, property) in properties {
        if property.get("properties").is_some() {
            add_defaults(property, &given[key], &complete[key]);
        } else if given[key].is_null() && !complete[key].is_null() {
            property["default"] = complete[key].clone();
        }
    }
}
