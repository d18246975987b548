//! EMQX's authenticator chains, and which listeners they serve.

use serde_json::{Value, json};

use super::backend::{self, Entry, enabled};
use super::listeners::{AuthScopes, ListenerAuth};
use super::load::Paths;
use crate::draft::Draft;
use crate::section::{Section, flag, text};

const UNVERIFIED_NAMES: &str = "a token or a login by client ID does not prove the user name, so ACL rules for a user or with \
    `${username}` allow such clients nothing. Add `verify_claims { sub = \"${username}\" }` to a JWT authenticator, with the \
    claim that holds the name, or use `${clientid}` in the rules. A query proves the name only if it has no `${clientid}`, \
    attribute or certificate field";

const ASKS_WITHOUT_PASSWORD: &str = "`http.ask_without_password` is on, as in EMQX: the service also decides about clients \
    without a password or user name, and gets empty values";

const FAILURE: &str = "if it is down or its answer is invalid, EMQX tries the next authenticator, and Skein refuses the \
    client. For outages, see `questions.no_answer`";

const AUDIENCE: &str =
    "a token that has the claim `aud` is refused, unless you add that audience to `verify_claims`";

/// The authenticators of all chains.
pub(super) struct Authenticators {
    pub(super) entries: Vec<Entry>,
    /// Whether Skein authenticates every client's user name. EMQX takes any name as sent.
    pub(super) verify_names: bool,
}

/// Translates `authentication` everywhere.
pub(super) fn translate(
    root: &mut Section,
    all: AuthScopes,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Authenticators {
    let general = chain(root.take_list("authentication"), paths, draft);
    let ignores_failures = settings(root.take_section("authentication_settings"), draft);
    let mut gateways = Vec::new();
    for (name, entries) in all.gateways {
        gateways.push((name, chain(entries, paths, draft)));
    }
    let (mut own_entries, mut anonymous, mut verify_names) = (Vec::new(), Vec::new(), true);
    for mut listener in all.listeners {
        let has_own = !listener.chain.is_empty();
        let own = chain(core::mem::take(&mut listener.chain), paths, draft);
        let mut of_gateway = gateways.iter();
        let of_gateway = of_gateway.find(|(name, _)| Some(*name) == listener.gateway);
        let inherited = of_gateway.map_or(&general, |(_, chain)| chain);
        if has_own && own.is_empty() && !inherited.is_empty() {
            let how = "all are disabled, so EMQX admits anybody here. Skein uses the global authenticators, unless you set `enable_authn = false`";
            draft.differs(&format!("{}.authentication", listener.key), how);
        }
        let applied = if own.is_empty() { inherited } else { &own };
        verify_names &= check(&listener, applied, draft);
        if applied.is_empty() && flag(&listener.enable_authn) != Some(false) {
            anonymous.push(listener.key);
        }
        for mut entry in own {
            entry.settings["listeners"] = json!([listener.id]);
            own_entries.push(entry);
        }
    }
    let mut entries = general;
    entries.append(&mut own_entries);
    admit_anonymous(entries.is_empty(), &anonymous, draft);
    write("authentication", &entries, ignores_failures, draft);
    for (name, mut chain) in gateways {
        write(
            &format!("gateway.{name}.authentication"),
            &chain,
            ignores_failures,
            draft,
        );
        entries.append(&mut chain);
    }
    Authenticators {
        entries,
        verify_names,
    }
}

fn write(key: &str, chain: &[Entry], ignores_failures: bool, draft: &mut Draft) {
    let settings_of = |entry: &Entry| {
        let mut settings = entry.settings.clone();
        if ignores_failures && entry.is_external() {
            settings["questions"]["no_answer"] = "ignore".into();
        }
        settings
    };
    if !chain.is_empty() {
        let chain: Vec<_> = chain.iter().map(settings_of).collect();
        draft.set(key, chain, key);
    }
}

/// Returns whether the next authenticator is tried when a backend fails.
fn settings(mut settings: Section, draft: &mut Draft) -> bool {
    let ignores_failures = settings.take_flag("ignore_backend_failures") == Some(true);
    if flag(&settings.get("node_cache")["enable"]) == Some(true) {
        settings.take("node_cache");
        let why = "every login reaches its backend, unless you set `questions.cache_ttl`";
        draft.lost(&settings.key("node_cache"), why);
    }
    draft.drop_rest(&settings, "see `questions.cache_ttl`");
    ignores_failures
}

fn chain(entries: Vec<Section>, paths: &Paths<'_>, draft: &mut Draft) -> Vec<Entry> {
    let mut chain: Vec<Entry> = Vec::new();
    for entry in enabled(entries, draft) {
        let kind = match (text(entry.get("mechanism")), text(entry.get("backend"))) {
            (mechanism, _) if mechanism == "jwt" || mechanism == "cinfo" => mechanism,
            (mechanism, backend) => format!("{mechanism}:{backend}"),
        };
        let Some(mut entry) = backend::translate(&kind, entry, paths, draft) else {
            continue;
        };
        if entry.kind == "jwt" && entry.settings["verify_claims"]["aud"].is_null() {
            draft.note(&entry.name, AUDIENCE);
        }
        if entry.kind == "jwt" || entry.is_http() {
            entry.settings["allow_mountpoint_attrs"] = true.into();
        }
        if let Some(previous) = chain.last().filter(|it| it.is_external()) {
            draft.differs(&previous.name, FAILURE);
        }
        let password_database = chain.iter().find(|it| requires_password(it));
        without_password(&mut entry, password_database, draft);
        chain.push(entry);
    }
    chain
}

/// Whether EMQX ends the chain here for a client without a password. Skein tries the next authenticator.
fn requires_password(entry: &Entry) -> bool {
    entry.kind.starts_with("password_based:") && !entry.is_http()
}

/// Lets `entry` decide about clients without a password only if it does in EMQX, where `password_database`
/// refuses them earlier.
fn without_password(entry: &mut Entry, password_database: Option<&Entry>, draft: &mut Draft) {
    let is_service = entry.kind == "password_based:http";
    let Some(Entry { name, .. }) = password_database else {
        if is_service {
            entry.settings["http"]["ask_without_password"] = true.into();
            draft.note(&entry.name, ASKS_WITHOUT_PASSWORD);
        }
        return;
    };
    if is_service && (entry.uses("${password}") || entry.has_default_body()) {
        let how = format!(
            "it is never asked about clients without a password, because EMQX refuses those that reach `{name}`"
        );
        draft.note(&entry.name, &how);
    } else if is_service || has_allow_check(&entry.settings) || entry.settings["from"] == "username"
    {
        let why = format!(
            "it could admit clients without a password, which EMQX refuses at `{name}`. To admit them, move it before `{name}`"
        );
        draft.error(&entry.name, &why);
    }
}

fn has_allow_check(settings: &Value) -> bool {
    let mut checks = settings["checks"].as_array().into_iter().flatten();
    checks.any(|check| check["result"] == "allow")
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
fn check(listener: &ListenerAuth, chain: &[Entry], draft: &mut Draft) -> bool {
    let authenticates = !chain.is_empty() && flag(&listener.enable_authn) != Some(false);
    if listener.enable_authn == "quick_deny_anonymous" {
        let key = format!("{}.enable_authn", listener.key);
        if chain.is_empty() {
            draft.error(
                &key,
                "Skein can't require a user name without an authenticator",
            );
        } else if let Some(entry) = chain.iter().find(|it| admits_without_name(it)) {
            let why = format!(
                "`{}` could admit clients without a user name. Write `true` here, and refuse them with a first \
                 authenticator {{ mechanism = cinfo, checks = [{{ is_match = \"is_empty_val(username)\", result = deny }}] }}",
                entry.name
            );
            draft.error(&key, &why);
        }
    }
    if let Some(name) = listener.certificate_names.first().filter(|_| authenticates) {
        let why = format!(
            "with `mqtt.{name}`, Skein admits a client with a certificate and no password without asking the \
             authenticators. If the certificate is enough, set `enable_authn = false` for this listener"
        );
        draft.error(&listener.key, &why);
    }
    let names = &listener.certificate_names;
    let is_verified = (listener.requires_certificate && names.contains(&"peer_cert_as_username"))
        || (authenticates && chain.iter().all(verifies_username));
    if authenticates && !is_verified && !draft.notes.iter().any(|it| it.message == UNVERIFIED_NAMES)
    {
        draft.differs("authentication", UNVERIFIED_NAMES);
    }
    is_verified
}

/// An HTTP service is sent an empty name, and may accept it.
fn admits_without_name(entry: &Entry) -> bool {
    entry.kind == "password_based:http" || !verifies_username(entry)
}

/// Whether Skein counts the user name of every client that `entry` admits as authenticated.
fn verifies_username(entry: &Entry) -> bool {
    let settings = &entry.settings;
    match entry.kind.as_str() {
        "jwt" => {
            let claims = settings["verify_claims"].as_object().into_iter().flatten();
            let mut claims = claims.map(|(_, value)| text(value));
            settings["from"] == "username"
                || claims.any(|it| it.contains("${username}") && !it.contains("${clientid}"))
        }
        "cinfo" => !has_allow_check(settings),
        "password_based:http" => entry.uses("${username}") || entry.has_default_body(),
        "scram:http" => true,
        // The password may belong to the other value.
        _ if entry.is_external() => {
            let others = ["${clientid}", "${client_attrs.", "${cert_"];
            !others.into_iter().any(|it| entry.uses(it))
        }
        _ => settings["user_id_type"] != "clientid",
    }
}
