//! EMQX's flat keys for authenticators and ACL sources, and the configuration's nested ones.
//!
//! The keys of the backend's section (`http`, `database` or `ldap`) and of `questions` (backend request settings) stand at the top level of the flat
//! shape, a few under other names. What is unknown is passed on, for the configuration to refuse. A `kind` is
//! the ID of an entry in the API, such as `password_based:mysql`, `jwt` or `file`.

use std::fmt::Write as _;
use std::sync::LazyLock;

use broker_access::rules_of_emqx;
use broker_config::value::is_pem;
use broker_config::{Key, keys};
use serde_json::{Map, Value, json};

use crate::section::Fields;

/// Why an authenticator or an ACL source has no equivalent in Skein.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ShapeError(pub String);

static DECLARED: LazyLock<Vec<Key>> = LazyLock::new(keys);

/// Read-only fields of API responses, and tuning of EMQX's drivers that has no counterpart here.
pub(crate) const IGNORED: [&str; 19] = [
    "algorithm",
    "auto_reconnect",
    "config",
    "connect_timeout",
    "disable_prepared_statements",
    "enable_pipelining",
    "id",
    "max_inactive",
    "max_retries",
    "max_rules",
    "mongo_type",
    "r_mode",
    "replica_set_name",
    "retry_interval",
    "topology",
    "use_jwks",
    "use_legacy_protocol",
    "w_mode",
    "bootstrap_type",
];

/// Settings of EMQX that are accepted only with this value.
const FIXED: [(&str, &str); 5] = [
    ("bind_password", "${password}"),
    ("is_superuser_field", "is_superuser"),
    ("password_hash_field", "password_hash"),
    ("salt_field", "salt"),
    ("srv_record", "false"),
];

/// Flat names, and those in a section.
const RENAMED: [(&str, &str); 5] = [
    ("cmd", "query"),
    ("database", "name"),
    ("query_timeout", "timeout"),
    ("request_timeout", "timeout"),
    ("servers", "server"),
];

/// The keys of `ssl` that name files. Its others are ignored: servers are always verified.
pub(crate) const TLS_FILES: [&str; 3] = ["cacertfile", "certfile", "keyfile"];

/// The section that has the settings of an entry's backend.
fn section(kind: &str) -> Option<&'static str> {
    match kind.rsplit(':').next() {
        Some("http" | "jwt") => Some("http"),
        Some("ldap") => Some("ldap"),
        Some("mongodb" | "mysql" | "postgresql" | "redis") => Some("database"),
        _ => None,
    }
}

/// Whether Skein's configuration has this key in a section of an authenticator.
fn is_declared(section: &str, name: &str) -> bool {
    let path = format!("authentication[].{section}.{name}");
    DECLARED.iter().any(|key| key.path == path)
}

fn take_object(fields: &mut Fields, name: &str) -> Fields {
    match fields.remove(name) {
        Some(Value::Object(object)) => object,
        Some(other) => {
            fields.insert(name.to_owned(), other);
            Fields::new()
        }
        None => Fields::new(),
    }
}

/// The flat shape of an entry of the configuration.
#[must_use]
pub fn flat_entry(kind: &str, entry: &Value) -> Map<String, Value> {
    let mut fields = entry.as_object().cloned().unwrap_or_default();
    let Some(section) = section(kind) else {
        return fields;
    };
    let (mut backend, mut ssl) = (take_object(&mut fields, section), Fields::new());
    backend.append(&mut take_object(&mut fields, "questions"));
    for (name, value) in backend {
        let name = match (name.as_str(), value.as_str()) {
            ("cacertfile" | "certfile" | "keyfile", _) => {
                ssl.insert(name, value);
                continue;
            }
            ("ssl", _) => {
                ssl.insert("enable".to_owned(), value);
                continue;
            }
            ("url", Some(url)) if section == "ldap" => {
                ssl.insert("enable".to_owned(), url.starts_with("ldaps:").into());
                fields.insert("server".to_owned(), url.rsplit("://").next().into());
                continue;
            }
            ("method", _) if section == "ldap" => {
                fields.insert(name, json!({ "type": value }));
                continue;
            }
            ("name", _) => "database",
            ("query", _) if kind.ends_with("redis") => "cmd",
            ("timeout", _) => "request_timeout",
            (name, _) => name,
        };
        fields.insert(name.to_owned(), value);
    }
    if !ssl.is_empty() {
        fields.insert("ssl".to_owned(), ssl.into());
    }
    if kind == "jwt" {
        let has = |name: &str| entry[name].as_str().is_some_and(|text| !text.is_empty());
        fields.insert("use_jwks".to_owned(), has("endpoint").into());
        if !has("endpoint") {
            let is_public = has("public_key") || has("public_key_file");
            let algorithm = if is_public {
                "public-key"
            } else {
                "hmac-based"
            };
            fields.insert("algorithm".to_owned(), algorithm.into());
        }
    }
    fields
}

/// The entry of the configuration for a flat shape.
///
/// # Errors
///
/// If a setting would mean something else in Skein.
pub fn nested_entry(kind: &str, flat: Value) -> Result<Value, ShapeError> {
    let section = section(kind);
    let Value::Object(mut fields) = flat else {
        return Err(ShapeError("the body must be an object".to_owned()));
    };
    fields.retain(|_, value| !value.is_null());
    let ssl = take_object(&mut fields, "ssl");
    let is_secure = ssl
        .get("enable")
        .is_some_and(|it| *it == true || *it == "true");
    translate_hashing(kind, &mut fields)?;
    match (kind, section) {
        ("file", _) => rules(&mut fields)?,
        ("jwt", _) => translate_jwt(&mut fields),
        (_, Some("ldap")) => translate_ldap(&mut fields, is_secure),
        _ => {}
    }
    fields.retain(|name, _| !IGNORED.contains(&name.as_str()));
    for (name, only) in FIXED {
        let text = |value: Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        if fields.remove(name).is_some_and(|value| text(value) != only) {
            return Err(ShapeError(format!("`{name}` can only be `{only}`")));
        }
    }
    let Some(section) = section else {
        return Ok(fields.into());
    };
    let (mut backend, mut questions) = (
        take_object(&mut fields, section),
        take_object(&mut fields, "questions"),
    );
    if section == "database" && ssl.contains_key("enable") {
        backend.insert("ssl".to_owned(), is_secure.into());
    }
    let is_off = ssl.contains_key("enable") && !is_secure;
    backend.extend(tls_files(ssl, is_off, &mut fields));
    let mut entry = Fields::new();
    for (name, value) in fields {
        let renamed = RENAMED.iter().find(|(flat, _)| *flat == name);
        let inner = renamed.map_or(name.as_str(), |(_, inner)| inner);
        if is_declared(section, inner) {
            backend.insert(inner.to_owned(), value);
        } else if is_declared("questions", inner) {
            questions.insert(inner.to_owned(), value);
        } else {
            entry.insert(name, value);
        }
    }
    for (name, fields) in [(section, backend), ("questions", questions)] {
        if !fields.is_empty() {
            entry.insert(name.to_owned(), fields.into());
        }
    }
    Ok(entry.into())
}

/// The files in `ssl`. They would turn TLS on, so `is_off` drops those of an `http://` URL, and turns STARTTLS off.
fn tls_files(mut ssl: Fields, is_off: bool, fields: &mut Fields) -> Fields {
    ssl.retain(|name, _| TLS_FILES.contains(&name.as_str()));
    let url = fields.get("url").or_else(|| fields.get("endpoint"));
    let url = url.and_then(Value::as_str).unwrap_or_default();
    if is_off && url.starts_with("http:") {
        ssl.clear();
    } else if is_off && url.starts_with("ldap:") && !ssl.is_empty() {
        fields.entry("starttls").or_insert(Value::Bool(false));
    }
    ssl
}

/// Gives a new entry EMQX's defaults where scripts rely on them: bare digests in a database are SHA-256.
pub fn add_entry_defaults(kind: &str, entry: &mut Value) {
    let has_digests = kind.contains(':') && section(kind) == Some("database");
    if has_digests && entry["password_hash_algorithm"].is_null() {
        entry["password_hash_algorithm"] = json!({"name": "sha256"});
    }
}

fn translate_hashing(kind: &str, fields: &mut Fields) -> Result<(), ShapeError> {
    let mut hash = take_object(fields, "password_hash_algorithm");
    // The length is that of the stored hash.
    hash.remove("dk_length");
    for value in hash.values_mut().filter(|value| **value == "sha") {
        *value = "sha1".into();
    }
    hash.extend(
        fields
            .remove("iteration_count")
            .map(|count| ("iterations".to_owned(), count)),
    );
    if !hash.is_empty() {
        fields.insert("password_hash_algorithm".to_owned(), hash.into());
    }
    if kind == "scram:built_in_database" && fields.get("algorithm").is_some_and(|it| it != "sha256")
    {
        let message = "`algorithm` can only be `sha256`; give a user `\"algorithm\": \"scram_sha512\"` for SCRAM-SHA-512";
        return Err(ShapeError(message.to_owned()));
    }
    if fields
        .get("bootstrap_file")
        .is_some_and(|file| file.as_str().is_some_and(|it| it.starts_with("${EMQX_")))
    {
        fields.remove("bootstrap_file");
    }
    Ok(())
}

fn translate_jwt(fields: &mut Fields) {
    let algorithm = fields.get("algorithm").and_then(Value::as_str);
    let unused: &[&str] = match (fields.get("use_jwks").and_then(Value::as_bool), algorithm) {
        (Some(true), _) => &["public_key", "public_key_file", "secret", "secret_file"],
        (_, Some("hmac-based")) => &["endpoint", "public_key", "public_key_file"],
        (_, Some("public-key")) => &["endpoint", "secret", "secret_file"],
        _ => &[],
    };
    fields.retain(|name, _| !unused.contains(&name.as_str()));
    let key = fields.get("public_key").and_then(Value::as_str);
    if key.is_some_and(|key| !key.is_empty() && !is_pem(key))
        && let Some(file) = fields.remove("public_key")
    {
        fields.insert("public_key_file".to_owned(), file);
    }
    if let Some(seconds) = fields
        .get_mut("refresh_interval")
        .filter(|it| it.is_number())
    {
        *seconds = format!("{seconds}s").into();
    }
    if let Some(claims) = fields.get_mut("verify_claims") {
        let pair =
            |claim: &Value| Some((claim["name"].as_str()?.to_owned(), claim["value"].clone()));
        let pairs = claims
            .as_array()
            .and_then(|all| all.iter().map(pair).collect::<Option<Fields>>());
        if let Some(pairs) = pairs {
            *claims = pairs.into();
        }
    }
}

fn translate_ldap(fields: &mut Fields, is_secure: bool) {
    if let Some(Value::String(server)) = fields.remove("server") {
        let scheme = match (server.contains("://"), is_secure) {
            (true, _) => "",
            (false, true) => "ldaps://",
            (false, false) => "ldap://",
        };
        fields.insert("url".to_owned(), format!("{scheme}{server}").into());
    }
    for (name, value) in take_object(fields, "method") {
        let name = if name == "type" { "method" } else { &name };
        fields.insert(name.to_owned(), value);
    }
}

/// Inline rules replace a path. Those in EMQX's syntax are translated, with comments on where they differ.
fn rules(fields: &mut Fields) -> Result<(), ShapeError> {
    let Some(Value::String(text)) = fields.get_mut("rules").filter(|text| **text != "") else {
        return Ok(());
    };
    let mut lines = text.lines().map(str::trim_start);
    if lines
        .find(|line| !line.is_empty())
        .is_some_and(|line| line.starts_with(['%', '{']))
    {
        let translation = rules_of_emqx(text).map_err(|errors| {
            let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
            ShapeError(format!("`rules`: {}", errors.join("; ")))
        })?;
        text.clear();
        for warning in &translation.warnings {
            // Writing to a String cannot fail.
            _ = writeln!(
                text,
                "# Differs from EMQX, {}",
                warning.to_string().replace(['\r', '\n'], " ")
            );
        }
        text.push_str(&translation.rules);
    }
    fields.remove("path");
    Ok(())
}
