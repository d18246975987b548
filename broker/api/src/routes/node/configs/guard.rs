//! The guard for settings that name a file of the broker, or that send a stored secret to a server.
//!
//! Every change of the configuration and every probe passes [`check`]. Every route that accepts `******` uses [`keep_secrets`]
//! or [`check_same_server`].

use std::collections::BTreeSet;

use broker_config::value::is_pem;
use broker_config::{
    Changes, Effective, REDACTED, is_at_or_below, is_masked, json_of, restore_secrets, takes_file,
    takes_pem,
};
use serde_json::Value;

use crate::auth::Scope;
use crate::request::{ErrorCode, Problem};
use crate::routes::context::Context;

/// Files that the broker writes, or that grant access to the API or to the cluster.
const PRIVILEGED_FILES: [&str; 4] = [
    "api.key_file",
    "cluster.key_file",
    "log.file.path",
    ".sslkeylogfile",
];

/// Sections whose documents can hold any text, and name no file.
const WITHOUT_FILES: [&str; 2] = ["rule_engine.rules", "schema_registry"];

/// Objects with user-defined field names.
const FREE_FORM: [&str; 5] = [
    "body",
    "claims_contain",
    "filter",
    "headers",
    "verify_claims",
];

/// A scalar of a setting.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Leaf {
    /// The keys above it, joined by dots. The items of a list have the list's key.
    parent: String,
    name: String,
    text: String,
}

/// Refuses the new `value` of `key` if the caller lacks the privilege for a file or a stored secret in it.
///
/// It also refuses a masked value, which would overwrite the secret, with `invalid`: the route's code for an invalid value.
pub(crate) fn check(
    context: &Context,
    key: &str,
    value: &Value,
    invalid: ErrorCode,
) -> Result<(), Problem> {
    let (scopes, config) = (context.caller.scopes, context.broker.config());
    let key = Changes::key(key).unwrap_or_default();
    let refusal = if scopes.is_unrestricted() {
        None
    } else if scopes.contains(Scope::System) {
        privileged_file_refusal(&config, &key, value)
    } else {
        let lists = context.auth.live.access_lists();
        let former = match key.as_str() {
            "authentication" => lists.authenticators.clone(),
            "authorization.sources" => lists.sources.clone(),
            _ => Vec::from_iter(effective(&config, &key)),
        };
        new_file_refusal(&key, &former, value)
            .or_else(|| redirected_secret_refusal(&config, &key, value))
    };
    if let Some(why) = refusal {
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, why));
    }
    let Some(leaf) = leaves(&key, value)
        .into_iter()
        .find(|it| is_masked(&it.text))
    else {
        return Ok(());
    };
    let path = leaf.path();
    let why = format!("`{path}`: `{REDACTED}` stands for a hidden secret; give the secret itself");
    Err(Problem::new(leaf.refusal_code(invalid), why))
}

/// Replaces each `******` in `edited` by the secret in `former`, unless that would send it to another server.
pub(crate) fn keep_secrets(edited: &mut Value, former: &Value) -> Result<(), Problem> {
    keep_secrets_with(edited, former, Ok)
}

/// Like [`keep_secrets`], for settings that `translate` converts before they are stored.
///
/// The servers are compared after the translation, in which one field can override another.
pub(crate) fn keep_secrets_with(
    edited: &mut Value,
    former: &Value,
    translate: impl Fn(Value) -> Result<Value, Problem>,
) -> Result<(), Problem> {
    let server = |entry: &Value| translate(entry.clone()).map(|entry| destination(&entry));
    let masked = sent_secret("", edited);
    restore_secrets(edited, former);
    match masked {
        Some(leaf) if !former.is_null() && server(edited)? != server(former)? => {
            Err(Problem::bad_request(leaf.server_changed()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Like [`keep_secrets`], for the entry at `key` of the configuration. `edited` may spell out the defaults that `shown` has.
pub(super) fn check_same_server(
    key: &str,
    edited: &Value,
    stored: &Value,
    shown: &Value,
) -> Result<(), Problem> {
    let mut restored = edited.clone();
    restore_secrets(&mut restored, stored);
    let [new, written, shown] = [&restored, stored, shown].map(destination);
    // An entry may leave out the sections of other backends, which get none of its secrets.
    let is_unused = |path: &str| {
        let section = path.split('.').next().unwrap_or_default();
        ["database", "http", "ldap"].contains(&section) && edited.get(section).is_none()
    };
    let is_kept = |path: &String| is_unused(path) || new.iter().any(|it| it.0 == *path);
    let is_same = new
        .iter()
        .all(|it| written.contains(it) || shown.contains(it))
        && written.iter().all(|(path, _)| is_kept(path));
    match sent_secret(key, edited) {
        Some(leaf) if !is_same => {
            // The released status for the collector is 400 on every route.
            let code = if key == "opentelemetry" {
                ErrorCode::BadRequest
            } else {
                leaf.refusal_code(ErrorCode::UpdateFailed)
            };
            Err(Problem::new(code, leaf.server_changed()))
        }
        Some(_) | None => Ok(()),
    }
}

/// A masked value that stands for a secret which is sent to a server. A private key never leaves the broker.
fn sent_secret(key: &str, entry: &Value) -> Option<Leaf> {
    let is_sent = |leaf: &Leaf| is_masked(&leaf.text) && !takes_pem(&leaf.name);
    leaves(key, entry).into_iter().find(is_sent)
}

fn effective(config: &[Effective], key: &str) -> Option<Value> {
    json_of(&config.iter().find(|value| value.path == key)?.text).ok()
}

/// The error message if `value` changes one of [`PRIVILEGED_FILES`].
fn privileged_file_refusal(config: &[Effective], key: &str, value: &Value) -> Option<String> {
    let is_changed = |leaf: &Leaf| {
        let path = leaf.path();
        let former = effective(config, &path).unwrap_or_else(|| "".into());
        PRIVILEGED_FILES.iter().any(|it| path.ends_with(it)) && former != *leaf.text
    };
    let path = leaves(key, value).into_iter().find(is_changed)?.path();
    Some(format!("only a key without scopes may change `{path}`"))
}

/// The error message if `value` refers to a file that `former` did not use with the same server.
/// The caller could otherwise read any file, by having it sent to a server as a password.
fn new_file_refusal(key: &str, former: &[Value], value: &Value) -> Option<String> {
    let entries = value.as_array();
    let entries = entries.map_or(core::slice::from_ref(value), Vec::as_slice);
    let file = entries.iter().find_map(|entry| {
        let same = former
            .iter()
            .filter(|former| destination(former) == destination(entry));
        let known: BTreeSet<_> = same.flat_map(|former| files(key, former)).collect();
        files(key, entry).find(|file| !known.contains(file))
    })?;
    Some(format!(
        "`{}`: naming a file of the broker, or using it with another server, needs the scope `system`; send its content inline",
        file.path()
    ))
}

/// The error message if `value` points a connector at another server, which would then receive a
/// stored secret of one of its actions or sources.
fn redirected_secret_refusal(config: &[Effective], key: &str, value: &Value) -> Option<String> {
    let (kind, name) = key.strip_prefix("connectors.")?.split_once('.')?;
    if destination(&effective(config, key)?) == destination(value) {
        return None;
    }
    let sections = ["actions", "sources"].map(|section| format!("{section}.{kind}"));
    let has_secret = |bridge: &&Effective| {
        let all = leaves("", &json_of(&bridge.text).unwrap_or_default());
        all.iter()
            .any(|leaf| leaf.path() == "connector" && leaf.text == name)
            && all
                .iter()
                .any(|leaf| is_masked(&leaf.text) || leaf.is_file())
    };
    let bridge = config
        .iter()
        .filter(|bridge| sections.iter().any(|it| is_at_or_below(&bridge.path, it)))
        .find(has_secret)?;
    Some(format!(
        "`{}` has a secret, so changing the server of its connector needs the scope `system`",
        bridge.path
    ))
}

/// The settings of an entry that refer to files.
fn files(key: &str, entry: &Value) -> impl Iterator<Item = Leaf> {
    let has_files = !WITHOUT_FILES
        .iter()
        .any(|section| is_at_or_below(key, section));
    let all = has_files.then(|| leaves(key, entry));
    all.into_iter().flatten().filter(Leaf::is_file)
}

/// The settings that decide which server gets the secrets of an entry, without those that have their default.
fn destination(entry: &Value) -> BTreeSet<(String, String)> {
    let setting = |leaf: Leaf| {
        let (name, text) = (leaf.name.as_str(), leaf.text.as_str());
        let is_relevant = match name {
            _ if leaf.is_free_form() => name.eq_ignore_ascii_case("host"),
            "enable" => leaf.parent.ends_with("ssl") && text != "false",
            "ssl" | "starttls" => text != "false",
            "verify" => text != "verify_peer",
            "verify_hostname" => text != "true",
            "cacertfile" | "connector" | "port" => true,
            _ => name.split('_').any(|word| {
                ["endpoint", "host", "issuer", "server", "uri", "url"]
                    .contains(&word.trim_end_matches('s'))
            }),
        };
        let path = leaf.path().trim_end_matches('s').to_owned();
        (is_relevant && !text.is_empty()).then(|| (path, origin(text).to_owned()))
    };
    leaves("", entry).into_iter().filter_map(setting).collect()
}

/// One URL without its path and query; any other text whole.
fn origin(text: &str) -> &str {
    let host = text.find("://").filter(|_| !text.contains(','));
    let end = host.and_then(|at| Some(at + 3 + text[at + 3..].find(['/', '?'])?));
    &text[..end.unwrap_or(text.len())]
}

/// The scalars of `value`, which stands at `key`.
fn leaves(key: &str, value: &Value) -> Vec<Leaf> {
    let (parent, name) = key.rsplit_once('.').unwrap_or(("", key));
    let mut found = Vec::new();
    let mut stack = vec![(parent.to_owned(), name, value)];
    while let Some((parent, name, value)) = stack.pop() {
        let text = match value {
            // Serde also reads an enum from an object such as `{"verify_none": null}`.
            Value::Object(fields) if name != "verify" || !fields.values().all(Value::is_null) => {
                let path = join(&parent, name);
                stack.extend(fields.iter().map(|it| (path.clone(), it.0.as_str(), it.1)));
                continue;
            }
            Value::Array(items) => {
                stack.extend(items.iter().map(|item| (parent.clone(), name, item)));
                continue;
            }
            Value::Null => continue,
            Value::String(text) => text.clone(),
            Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
        };
        let name = name.to_owned();
        found.push(Leaf { parent, name, text });
    }
    found
}

pub(super) fn join(parent: &str, name: &str) -> String {
    let dot = if parent.is_empty() { "" } else { "." };
    format!("{parent}{dot}{name}")
}

impl Leaf {
    fn path(&self) -> String {
        join(&self.parent, &self.name)
    }

    /// The code with which its mask is refused. The released status for a header of a backend is 400 on every route.
    fn refusal_code(&self, usual: ErrorCode) -> ErrorCode {
        if self.parent.ends_with(".http.headers") {
            ErrorCode::BadRequest
        } else {
            usual
        }
    }

    fn server_changed(&self) -> String {
        format!(
            "`{}`: the server or its TLS settings change, so `{REDACTED}` can't keep the secret; send it again",
            self.path()
        )
    }

    fn is_free_form(&self) -> bool {
        let name = self.parent.rsplit('.').next().unwrap_or_default();
        FREE_FORM.contains(&name)
    }

    fn is_file(&self) -> bool {
        let is_path = takes_file(&self.parent, &self.name)
            && !self.text.is_empty()
            && !(takes_pem(&self.name) && is_pem(&self.text));
        // Serde also reads a struct from a list, whose items have no field names to go by.
        let is_positional = self.parent.starts_with("connectors.")
            && ["ssl", "transport_options"].contains(&self.name.as_str());
        is_path || is_positional || self.text.starts_with("file://")
    }
}

#[cfg(test)]
mod tests;
