//! One authenticator or ACL source of EMQX, other than an ACL file.

use std::path::Path;

use broker_access::{Dialect, HashSettings, Purpose, SqlTemplate};
use serde_json::{Value, json};

use super::expression;
use super::load::Paths;
use super::syntax::read;
use super::tls::has_client_tls;
use crate::draft::Draft;
use crate::section::{Fields, Section, flag, text};
use crate::shape::{IGNORED, TLS_FILES, add_entry_defaults, nested_entry};
use crate::table::NO_SETTING;

/// Keys that only select a variant, and so are not reported as dropped.
const SELECTORS: [&str; 4] = ["algorithm", "bootstrap_type", "mongo_type", "use_jwks"];

/// How many documents EMQX reads for a client by default.
const MONGODB_LIMIT: u64 = 1000;

/// A translated authenticator or ACL source.
pub(super) struct Entry {
    /// Its key in EMQX, such as `authentication[0]`, or the path of an ACL file.
    pub(super) name: String,
    /// Its ID in the API, such as `password_based:http`.
    pub(super) kind: String,
    pub(super) settings: Value,
}

impl Entry {
    pub(super) fn is_http(&self) -> bool {
        self.kind.ends_with("http")
    }

    /// Whether it needs another server.
    pub(super) fn is_external(&self) -> bool {
        let has = |name| !self.settings[name].is_null();
        self.is_http() || ["database", "endpoint", "ldap"].into_iter().any(has)
    }

    /// Whether its request or its rules contain `placeholder`.
    pub(super) fn uses(&self, placeholder: &str) -> bool {
        let mut templates = ["database", "http", "ldap", "rules"].into_iter();
        templates.any(|name| text(&self.settings[name]).contains(placeholder))
    }

    /// Whether Skein sends an HTTP service its own fields, because there is no `body`.
    pub(super) fn has_default_body(&self) -> bool {
        let body = self.settings["http"]["body"].as_object();
        self.is_http() && body.is_none_or(Fields::is_empty)
    }
}

/// Drops the disabled entries.
pub(super) fn enabled(mut entries: Vec<Section>, draft: &mut Draft) -> Vec<Section> {
    for entry in entries.extract_if(.., |entry| !entry.is_enabled()) {
        draft.dropped(&entry.name(), "it is disabled");
    }
    entries
}

/// The entry in Skein's keys. `kind` is its ID in the API.
pub(super) fn translate(
    kind: &str,
    mut entry: Section,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Option<Entry> {
    let name = entry.name();
    if kind.starts_with(':') || kind.ends_with(':') || kind.is_empty() {
        draft.error(&name, "it lacks `mechanism`, `backend` or `type`");
        return None;
    }
    entry.take("enable");
    for key in IGNORED.into_iter().filter(|key| !SELECTORS.contains(key)) {
        draft.drop_keys(&mut entry, key, NO_SETTING);
    }
    tls(&mut entry, draft);
    secrets(&mut entry, paths);
    conditions(&mut entry, draft);
    match kind.rsplit(':').next() {
        Some("built_in_database") => built_in(kind, &mut entry, draft),
        Some("jwt") => jwt(&mut entry, draft),
        Some("ldap") => ldap(kind, &mut entry),
        Some("mongodb") => mongodb(&mut entry, draft),
        Some("mysql" | "postgresql") => sql(kind, &mut entry, draft),
        _ => {}
    }
    let nested = nested_entry(kind, entry.fields.into());
    let mut nested = nested.map_err(|error| draft.error(&name, &error.0)).ok()?;
    add_entry_defaults(kind, &mut nested);
    let entry = Entry {
        name,
        kind: kind.to_owned(),
        settings: nested,
    };
    if entry.has_default_body() {
        let how = "it has no `body`, so Skein adds its default fields to the request, including a login's password";
        draft.differs(&entry.name, how);
    }
    Some(entry)
}

fn tls(entry: &mut Section, draft: &mut Draft) {
    let mut ssl = entry.take_section("ssl");
    if !has_client_tls(entry, &mut ssl, draft) {
        return;
    }
    let mut kept = json!({"enable": true});
    for name in TLS_FILES {
        if let Some(file) = ssl.take_text(name) {
            kept[name] = file.into();
        }
    }
    if ssl.take("verify").is_none_or(|it| it != "verify_peer") {
        let how =
            "Skein always verifies the server: set `cacertfile` if the system does not trust it";
        draft.differs(&ssl.key("verify"), how);
    }
    draft.drop_rest(&ssl, NO_SETTING);
    entry.insert("ssl", kept);
}

/// Turns `file://` secrets into `*_file` keys, and resolves the path of the public key.
fn secrets(entry: &mut Section, paths: &Paths<'_>) {
    for name in ["password", "secret"] {
        if let Some(file) = text(entry.get(name)).strip_prefix("file://") {
            entry.take(name);
            entry.insert(&format!("{name}_file"), paths.resolve(file));
        }
    }
    if let Some(key) = entry.take_text("public_key") {
        entry.insert("public_key", paths.resolve(&key));
    }
    if let Some(uses_jwks) = flag(entry.get("use_jwks")) {
        entry.insert("use_jwks", uses_jwks);
    }
}

/// `precondition`, and the `checks` of `cinfo`.
fn conditions(entry: &mut Section, draft: &mut Draft) {
    let mut translate = |section: &mut Section, name: &str| {
        let Some(written) = section.take(name).filter(|it| it != "") else {
            return;
        };
        match expression::translate(&written) {
            Ok(translated) => section.insert(name, translated),
            Err(why) => draft.error(&section.key(name), &why),
        }
    };
    translate(entry, "precondition");
    let mut checks = entry.take_list("checks");
    for check in &mut checks {
        translate(check, "is_match");
    }
    if !checks.is_empty() {
        let checks: Vec<_> = checks.into_iter().map(|check| check.fields).collect();
        entry.insert("checks", checks);
    }
}

/// Notes that the built-in database needs a separate import, and drops an unusable bootstrap file.
fn built_in(kind: &str, entry: &mut Section, draft: &mut Draft) {
    let what = if kind.contains(':') { "users" } else { "rules" };
    let why = format!(
        "its {what} are not in the configuration: run `skein data import --from emqx-api URL` before clients connect"
    );
    draft.note(&entry.name(), &why);
    let file = read(Path::new(&text(entry.get("bootstrap_file"))));
    let has_users = |text: String| text.contains('{') || wire_text::lines(&text).count() > 1;
    if !file.is_ok_and(has_users) {
        draft.drop_keys(entry, "bootstrap_file", "it can't be read, or has no users");
    }
}

/// Gives a JWT authenticator EMQX's behaviour where Skein's defaults allow more.
fn jwt(entry: &mut Section, draft: &mut Draft) {
    entry.set_default("deny_unlisted_topics", true);
    entry.set_default("nbf_leeway", "0s");
    if flag(entry.get("disconnect_after_expire")) == Some(false) {
        let why = "once a token with ACL rules has expired, EMQX denies its client everything, and Skein would not. \
            Write `true`; if your tokens have no ACL rules, change it back in the result";
        draft.error(&entry.key("disconnect_after_expire"), why);
    }
    short_secret(entry, draft);
}

/// Names the setting that accepts a short JWT secret. It weakens security, so the operator must add it.
fn short_secret(entry: &Section, draft: &mut Draft) {
    let file = read(Path::new(&text(entry.get("secret_file"))));
    let secret = file.map_or_else(|_| text(entry.get("secret")), |it| it.trim_end().to_owned());
    let bytes = if flag(entry.get("secret_base64_encoded")) == Some(true) {
        secret.trim_end_matches('=').len() * 3 / 4
    } else {
        secret.len()
    };
    if (1..32).contains(&bytes) {
        let how = "it is shorter than 32 bytes and may be guessed from one token, so Skein does not start. To keep the \
            issued tokens valid, add the line `allow_short_secret = true` to this authenticator";
        draft.differs(&entry.key("secret"), how);
    }
}

/// Fills in EMQX's LDAP defaults, which differ from Skein's.
fn ldap(kind: &str, entry: &mut Section) {
    entry.set_default("filter", "(objectClass=mqttUser)");
    if kind.contains(':') {
        let mut method = entry.take_section("method");
        let is_bind = entry.has("bind_password");
        method.set_default("type", if is_bind { "bind" } else { "hash" });
        entry.set_default("method", method.fields);
    }
}

fn mongodb(entry: &mut Section, draft: &mut Draft) {
    entry.set_default("filter", json!({}));
    // EMQX saves this default with every authenticator. Any other value is an error.
    let name = "clientid_override_field";
    if entry.get(name) == "clientid_override" {
        entry.take(name);
        draft.lost(&entry.key(name), "a document can't replace the client ID");
    }
    if text(entry.get("limit"))
        .parse()
        .is_ok_and(|limit: u64| limit < MONGODB_LIMIT)
    {
        let why = "Skein reads all of a client's rules, including those that EMQX never reaches. Remove it if they may apply";
        draft.error(&entry.key("limit"), why);
    }
    draft.drop_keys(entry, "limit", "Skein reads all of a client's rules");
    if entry.take("skip").is_some_and(|skip| skip != 0) {
        draft.error(&entry.key("skip"), "Skein can't skip documents");
    }
}

fn sql(kind: &str, entry: &mut Section, draft: &mut Draft) {
    let Some(query) = entry.take_text("query") else {
        return;
    };
    // EMQX removes quotes around a placeholder, which is a bound parameter in both brokers.
    let names = query.split("${").skip(1);
    let names = names.filter_map(|rest| Some(rest.split_once('}')?.0));
    let unquoted = names.fold(query.clone(), |query, name| {
        let bare = format!("${{{name}}}");
        let query = query.replace(&format!("'{bare}'"), &bare);
        query.replace(&format!("\"{bare}\""), &bare)
    });
    let purpose = if kind.contains(':') {
        Purpose::Authentication
    } else {
        Purpose::Authorization
    };
    let template = SqlTemplate::new(&unquoted, Dialect::MySql, purpose, HashSettings::default());
    if let Some(template) = template.ok().filter(|_| kind.ends_with("mysql")) {
        for column in template.required_columns() {
            let how = format!(
                "clients are refused unless it selects `{column}`, because MySQL ignores case"
            );
            draft.differs(&entry.key("query"), &how);
        }
    }
    entry.insert("query", unquoted.trim());
}
