//! The declared configuration keys, with their types and descriptions.

use axum::Json;
use broker_config::{Key, is_reloadable, keys, restart_reason};
use serde::Serialize;
use utoipa::ToSchema;

/// Maps a prefix of a key's syntax description to its type. The first match applies.
const TYPES: [(&str, &str); 8] = [
    ("`true` or `false`", "boolean"),
    ("a duration", "duration"),
    ("a list,", "list"),
    ("a number of bytes", "bytes"),
    ("a number", "number"),
    ("an integer", "integer"),
    ("an object", "object"),
    ("one of `", "enum"),
];

/// A declared configuration key
#[derive(Serialize, ToSchema)]
pub(crate) struct ConfigKey {
    /// `<name>` and `<id>` stand for any name, and `[]` for an item of a list
    key: String,
    /// `boolean`, `bytes`, `duration`, `enum`, `integer`, `list`, `number`, `object` or `string`
    #[serde(rename = "type")]
    kind: &'static str,
    /// The values of an enumeration, or the words that another type also accepts, such as `infinity`
    values: Vec<String>,
    /// The accepted values, in words
    syntax: String,
    default: String,
    /// Such as `1 to 100`
    range: Option<String>,
    description: String,
    /// Whether a change waits for the next start
    needs_restart: bool,
    /// Why it does
    restart_reason: Option<&'static str>,
}

impl From<Key> for ConfigKey {
    fn from(key: Key) -> Self {
        let found = TYPES.iter().find(|(start, _)| key.kind.starts_with(*start));
        let kind = found.map_or("string", |(_, kind)| *kind);
        let quoted = key.kind.split('`').skip(1).step_by(2);
        let values: Vec<String> = quoted
            .filter(|word| kind == "enum" || matches!(*word, "auto" | "infinity"))
            .map(str::to_owned)
            .collect();
        Self {
            needs_restart: !is_reloadable(&key.path),
            restart_reason: restart_reason(&key.path),
            key: key.path,
            kind,
            values,
            syntax: key.kind,
            default: key.default,
            range: key.range,
            description: key.about,
        }
    }
}

declare!(list_config_keys: access = Viewer, scope = System, cluster = Local);
/// List all configuration keys with their types, defaults and descriptions
#[utoipa::path(get, path = "/config/schema", tag = "Configuration", responses((status = 200, body = [ConfigKey])))]
pub(crate) async fn list_config_keys() -> Json<Vec<ConfigKey>> {
    Json(keys().into_iter().map(ConfigKey::from).collect())
}
