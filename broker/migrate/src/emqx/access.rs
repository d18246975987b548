//! EMQX's authenticator chains and ACL sources.

use std::path::Path;

use broker_access::{Condition, Effect, parse_rules, rules_of_emqx};
use serde_json::{Value, json};

use super::backend;
use super::listeners::{AuthScopes, ListenerAuth};
use super::load::Paths;
use super::syntax::read;
use crate::draft::Draft;
use crate::section::{Section, flag, text};
use crate::table::Action::{Drop, Keep, Try};
use crate::table::{Row, apply};

const AUTHORIZATION: &[Row] = &[
    ("no_match deny_action include_mountpoint", Keep),
    ("cache.enable cache.excludes", Keep),
    ("cache.max_size cache.ttl", Try),
    ("node_cache", Drop("see `questions.cache_ttl`")),
];

/// The largest `authorization.cache.max_size`. A larger one is reduced to it.
const CACHE_SIZE_MAX: u64 = 8192;

const DEFAULT_ACL_FILE: &str = "${EMQX_ETC_DIR}/acl.conf";

/// The effect of the file that EMQX 5.8 installs.
const DEFAULT_ACL: &str = "allow user dashboard subscribe $SYS/#
allow from 127.0.0.1 publish,subscribe $SYS/#,#
deny all subscribe $SYS/#,eq #,eq +/#
allow all
";

const UNAUTHENTICATED_DENY: &str = "denies a user name, but some listener does not authenticate names, and Skein \
    would not apply the rule there. Authenticate names (for JWT, with `verify_claims`), or deny by client ID or address";

const UNVERIFIED_NAMES: &str = "a token or a login by client ID does not prove the user name, so ACL rules for a user or with \
    `${username}` allow such clients nothing. Add `verify_claims { sub = \"${username}\" }` to a JWT authenticator, with the \
    claim that holds the name, or use `${clientid}` in the rules";

const FILTERED: &str = "a wider subscription does not receive the topics that a rule denies. It is refused if it is \
    shared, if a backend comes before the rule that allows it, or with an authorization hook";

const DATABASE_DENY: &str = "a rule that denies topics also refuses every wider subscription";

/// Translates `authentication` everywhere, and `authorization`.
pub(super) fn translate(root: &mut Section, all: AuthScopes, paths: &Paths<'_>, draft: &mut Draft) {
    let authenticates_usernames = authentication(root, all, paths, draft);
    let mut section = root.take_section("authorization");
    section.set_default("no_match", "allow");
    let mut sources = Vec::new();
    let implied = paths.resolve(DEFAULT_ACL_FILE);
    if !section.has("sources") {
        if matches!(Path::new(&implied).try_exists(), Ok(false)) {
            let why = "not found, so the rules that EMQX installs are assumed; if you have changed them, put the file there";
            draft.note(&implied, why);
            sources.push(json!({"type": "file", "rules": DEFAULT_ACL}));
        } else {
            section.insert("sources", json!([{"type": "file", "path": implied}]));
        }
    }
    for source in enabled(section.take_list("sources"), draft) {
        let kind = text(source.get("type"));
        match kind.as_str() {
            "file" | "http" => {}
            "built_in_database" => draft.differs(&source.name(), FILTERED),
            _ => draft.differs(&source.name(), DATABASE_DENY),
        }
        sources.extend(if kind == "file" {
            acl_file(source, authenticates_usernames, paths, draft)
        } else {
            backend::translate(&kind, source, paths, draft)
        });
    }
    // Without a source, Skein ignores `no_match`.
    if sources.is_empty() && section.get("no_match") != "allow" {
        sources.push(json!({"type": "file", "rules": "deny all"}));
    }
    draft.set("authorization.sources", sources, "authorization.sources");
    draft.set(
        "authorization.filter_subscriptions",
        "exceptions",
        "authorization",
    );
    if section.get("cache")["max_size"].as_u64() > Some(CACHE_SIZE_MAX) {
        let mut cache = section.take_section("cache");
        draft.differs(
            &cache.key("max_size"),
            &format!("reduced to {CACHE_SIZE_MAX}"),
        );
        cache.insert("max_size", CACHE_SIZE_MAX);
        section.insert("cache", cache.fields);
    }
    apply(AUTHORIZATION, &section, "authorization", draft);
}

fn authentication_settings(mut settings: Section, draft: &mut Draft) {
    if settings.take_flag("ignore_backend_failures") == Some(true) {
        let why = "clients are refused while a backend is down: see `questions.no_answer`";
        draft.lost(&settings.key("ignore_backend_failures"), why);
    }
    if flag(&settings.get("node_cache")["enable"]) == Some(true) {
        settings.take("node_cache");
        let why = "every login reaches its backend, unless you set `questions.cache_ttl`";
        draft.lost(&settings.key("node_cache"), why);
    }
    draft.drop_rest(&settings, "see `questions.cache_ttl`");
}

fn enabled(mut entries: Vec<Section>, draft: &mut Draft) -> Vec<Section> {
    for entry in entries.extract_if(.., |entry| !entry.is_enabled()) {
        draft.dropped(&entry.name(), "it is disabled");
    }
    entries
}

fn chain(entries: Vec<Section>, paths: &Paths<'_>, draft: &mut Draft) -> Vec<Value> {
    let mut chain = Vec::new();
    for entry in enabled(entries, draft) {
        let kind = match (text(entry.get("mechanism")), text(entry.get("backend"))) {
            (mechanism, _) if mechanism == "jwt" || mechanism == "cinfo" => mechanism,
            (mechanism, backend) => format!("{mechanism}:{backend}"),
        };
        chain.extend(backend::translate(&kind, entry, paths, draft));
    }
    chain
}

/// Translates all authenticator chains, and returns whether every client's user name is authenticated.
fn authentication(
    root: &mut Section,
    all: AuthScopes,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> bool {
    let general = chain(root.take_list("authentication"), paths, draft);
    authentication_settings(root.take_section("authentication_settings"), draft);
    let mut gateways = Vec::new();
    for (name, entries) in all.gateways {
        gateways.push((name, chain(entries, paths, draft)));
    }
    let (mut own_entries, mut anonymous, mut authenticates_usernames) =
        (Vec::new(), Vec::new(), true);
    for mut listener in all.listeners {
        let own = chain(core::mem::take(&mut listener.chain), paths, draft);
        let mut of_gateway = gateways.iter();
        let of_gateway = of_gateway.find(|(name, _)| Some(*name) == listener.gateway);
        let inherited = of_gateway.map_or(&general, |(_, chain)| chain);
        let applied = if own.is_empty() { inherited } else { &own };
        authenticates_usernames &= check(&listener, applied, draft);
        if applied.is_empty() && flag(&listener.enable_authn) != Some(false) {
            anonymous.push(listener.key);
        }
        for mut entry in own {
            entry["listeners"] = json!([listener.id]);
            own_entries.push(entry);
        }
    }
    for (name, entries) in gateways.into_iter().filter(|(_, it)| !it.is_empty()) {
        let key = format!("gateway.{name}.authentication");
        draft.set(&key, entries, &key);
    }
    let mqtt = [general, own_entries].concat();
    let is_open = mqtt.is_empty();
    if !is_open {
        draft.set("authentication", mqtt, "authentication");
    }
    admit_anonymous(is_open, &anonymous, draft);
    authenticates_usernames
}

/// EMQX admits everybody where no authenticator applies.
fn admit_anonymous(is_open: bool, listeners: &[String], draft: &mut Draft) {
    let why = "there is no authenticator, so anybody may connect, as in EMQX";
    if is_open {
        draft.set(
            "authentication_settings.allow_anonymous",
            true,
            "authentication",
        );
        return draft.note("authentication", why);
    }
    for key in listeners {
        draft.set(&format!("{key}.enable_authn"), false, key);
        draft.note(key, why);
    }
}

/// Refuses what would admit more clients than in EMQX, and tells whether the listener authenticates user names.
fn check(listener: &ListenerAuth, chain: &[Value], draft: &mut Draft) -> bool {
    let authenticates = !chain.is_empty() && flag(&listener.enable_authn) != Some(false);
    if chain.is_empty() && listener.enable_authn == "quick_deny_anonymous" {
        let why = "Skein can't require a user name without an authenticator";
        draft.error(&format!("{}.enable_authn", listener.key), why);
    }
    if let Some(name) = listener.certificate_names.first().filter(|_| authenticates) {
        let why = format!(
            "with `mqtt.{name}`, Skein admits a client with a certificate and no password without asking the \
             authenticators. If the certificate is enough, set `enable_authn = false` for this listener"
        );
        draft.error(&listener.key, &why);
    }
    let verifies_username = |entry: &Value| match entry["mechanism"].as_str() {
        Some("jwt") => {
            entry["from"] == "username" || text(&entry["verify_claims"]).contains("${username}")
        }
        Some("cinfo") => !text(&entry["checks"]).contains("\"allow\""),
        _ => entry["user_id_type"] != "clientid",
    };
    let is_verified = listener
        .certificate_names
        .contains(&"peer_cert_as_username")
        || (authenticates && chain.iter().all(verifies_username));
    if authenticates && !is_verified && !draft.notes.iter().any(|it| it.message == UNVERIFIED_NAMES)
    {
        draft.differs("authentication", UNVERIFIED_NAMES);
    }
    is_verified
}

/// Translates an ACL source of type `file` into one with inline rules.
fn acl_file(
    mut source: Section,
    authenticates_usernames: bool,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Option<Value> {
    source.take("type");
    source.take("enable");
    let (name, text) = if let Some(rules) = source.take_text("rules") {
        (source.key("rules"), Ok(rules))
    } else {
        let path = source.take_text("path");
        let path = paths.resolve(path.as_deref().unwrap_or(DEFAULT_ACL_FILE));
        let text = read(Path::new(&path));
        (path, text)
    };
    apply(&[("path", Drop("`rules` replaces it"))], &source, "", draft);
    let text = text.map_err(|why| draft.error(&name, &why)).ok()?;
    let translation = rules_of_emqx(&text).map_err(|errors| {
        for error in errors {
            draft.error(&name, &error.to_string());
        }
    });
    let mut translation = translation.ok()?;
    if translation.assume_filtering() {
        draft.differs(&name, FILTERED);
    }
    if authenticates_usernames {
        translation.assume_authenticated_names();
    }
    for warning in &translation.warnings {
        draft.differs(&name, &warning.to_string());
    }
    if !authenticates_usernames && denies_user(&translation.rules) {
        draft.error(&name, UNAUTHENTICATED_DENY);
    }
    let rules = Some(translation.rules).filter(|rules| !rules.is_empty());
    Some(json!({"type": "file", "rules": rules.unwrap_or_else(|| "# No rules.".to_owned())}))
}

fn denies_user(rules: &str) -> bool {
    parse_rules(rules).into_iter().flatten().any(|rule| {
        let is_by_name = rule
            .conditions
            .iter()
            .any(|it| matches!(it, Condition::User(_)));
        is_by_name && rule.effect == Effect::Deny
    })
}
