//! EMQX's flat keys for authenticators and ACL sources, which `broker/migrate` translates.

use serde_json::{Map, Value};

use super::List;
use crate::request::Problem;

/// Converts a configuration entry to EMQX's keys, such as `url` for `http.url`.
pub(crate) fn flat(list: List, entry: &Value) -> Map<String, Value> {
    broker_migrate::flat_entry(&list.kind(entry), entry)
}

/// Converts settings under EMQX's keys to a configuration entry.
pub(crate) fn nested(list: List, flat: Value) -> Result<Value, Problem> {
    let entry = broker_migrate::nested_entry(&list.kind(&flat), flat);
    entry.map_err(|error| Problem::bad_request(error.0))
}

/// Gives a new entry EMQX's defaults where scripts rely on them.
pub(crate) fn add_defaults(list: List, entry: &mut Value) {
    broker_migrate::add_entry_defaults(&list.kind(entry), entry);
}
