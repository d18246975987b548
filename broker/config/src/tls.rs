//! TLS and certificate verification are never off by omission.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::node::{Content, Form, Node, Scalar};
use crate::value::Verify;
use crate::{Config, DatabaseConfig, Document, Effective, LdapConfig, Loaded, Origin};

/// The sections whose clients of other servers may have a switch for TLS. The others have only URLs.
const CLIENT_SECTIONS: [&str; 4] = ["authentication", "authorization", "connectors", "gateway"];

/// The objects that have the TLS files of such a client, each with the name of its switch.
const CLIENT_SWITCHES: [(&str, &str); 3] =
    [("database", "ssl"), ("ldap", "starttls"), ("ssl", "enable")];

/// The schemes that decide about TLS whatever the switch says.
const DECIDING_SCHEMES: [&str; 7] = ["http", "https", "ldaps", "mqtts", "quic", "ssl", "wss"];

/// The fields that may have a URL with one of those schemes.
const ADDRESS_FIELDS: [&str; 2] = ["server", "url"];

/// Writing this key as empty allows plain HTTP on a remote address.
pub(crate) const API_CERTIFICATE: &str = "api.ssl_options.certfile";

/// Why an API is refused or warned about, after its `api.bind`.
pub(crate) const API_EXPOSED: &str = "is a remote address without HTTPS, so API keys and passwords travel in clear text; \
    set `api.ssl_options.certfile` and `keyfile`, or write `api.ssl_options.certfile = \"\"` if a proxy or the network protects them";

/// A setting that turns TLS or the verification of certificates on.
struct Switch {
    /// What it protects. Unlike the key of a list item, this is the same when the list changes.
    subject: String,
    key: String,
    is_on: bool,
    /// The value that turns it off.
    off: &'static str,
}

/// Turns TLS on for each client that has a CA file or a certificate, unless its switch is written.
///
/// It changes the tree, so that the API shows the switch as on, and a form that is sent back leaves it on.
pub(crate) fn imply_switches(tree: &mut Node) {
    if let Content::Object(sections) = &mut tree.content {
        for name in CLIENT_SECTIONS {
            if let Some(section) = sections.get_mut(name) {
                imply_below(name, section, false);
            }
        }
    }
}

/// `is_decided` tells whether the parent of `node` has a URL that decides about TLS.
fn imply_below(name: &str, node: &mut Node, is_decided: bool) {
    let fields = match &mut node.content {
        Content::List(items) => {
            for item in items {
                imply_below("", item, false);
            }
            return;
        }
        Content::Object(fields) => fields,
        Content::Scalar(_) => return,
    };
    let has_scheme = ADDRESS_FIELDS.iter().any(|it| decides(text(fields, it)));
    if let Some((_, switch)) = CLIENT_SWITCHES.iter().find(|it| it.0 == name)
        && !is_decided
        && !has_scheme
        && !(text(fields, "cacertfile").is_empty() && text(fields, "certfile").is_empty())
    {
        let on = Node {
            content: Content::Scalar(Scalar {
                raw: "true".to_owned(),
                form: Form::Boolean,
            }),
            origin: Origin::Default,
        };
        fields.entry((*switch).to_owned()).or_insert(on);
    }
    for (name, node) in fields {
        imply_below(name, node, has_scheme);
    }
}

/// The text of a field; empty if it has none.
fn text<'a>(fields: &'a BTreeMap<String, Node>, name: &str) -> &'a str {
    match fields.get(name).map(|it| &it.content) {
        Some(Content::Scalar(scalar)) if scalar.form != Form::Null => &scalar.raw,
        Some(_) | None => "",
    }
}

/// Whether the scheme of `address` decides about TLS.
fn decides(address: &str) -> bool {
    let parts = address.split_once("://");
    parts.is_some_and(|(scheme, _)| DECIDING_SCHEMES.contains(&scheme))
}

/// Whether `values` set `key` explicitly. It may be a field of a document.
#[must_use]
pub fn is_written(values: &[Effective], key: &str) -> bool {
    let has_key = |value: &Effective| match key.strip_prefix(&value.path) {
        Some("") => true,
        Some(field) if field.starts_with('.') => {
            let document: Value = serde_json::from_str(&value.text).unwrap_or_default();
            let found = document.pointer(&field.replace('.', "/"));
            found.is_some_and(|it| !it.is_null())
        }
        Some(_) | None => false,
    };
    let mut written = values.iter().filter(|it| it.origin != Origin::Default);
    written.any(has_key)
}

/// Whether other machines can reach the API without TLS.
pub(crate) fn is_api_exposed(config: &Config) -> bool {
    let api = &config.api;
    let is_local = api.bind.0.ip().to_canonical().is_loopback();
    api.enable && !is_local && api.ssl_options.certfile.is_empty()
}

/// Checks that a change from `before` to `after` turns off TLS or certificate verification only with keys that it names.
///
/// # Errors
///
/// Names the first other key, and how to turn it off.
pub fn check_tls_kept(
    before: &Config,
    after: &Loaded,
    is_named: impl Fn(&str) -> bool,
) -> Result<(), String> {
    if is_api_exposed(&after.config)
        && !is_api_exposed(before)
        && !is_written(&after.values, API_CERTIFICATE)
    {
        return Err(format!("`api.bind` {API_EXPOSED}"));
    }
    let mut was_on = BTreeMap::new();
    for switch in switches(before) {
        *was_on.entry(switch.subject).or_insert(true) &= switch.is_on;
    }
    let is_dropped =
        |it: &Switch| !it.is_on && was_on.get(&it.subject) == Some(&true) && !is_named(&it.key);
    match switches(&after.config).into_iter().find(is_dropped) {
        Some(Switch { key, off, .. }) => Err(format!(
            "this would turn off `{key}` without naming it; keep its value, or first set it to `{off}` if that is intended"
        )),
        None => Ok(()),
    }
}

impl Switch {
    /// A switch whose key always stands for the same subject.
    fn new(key: String, is_on: bool, off: &'static str) -> Self {
        Self {
            subject: key.clone(),
            key,
            is_on,
            off,
        }
    }
}

fn switches(config: &Config) -> Vec<Switch> {
    let has_authority = !config.cluster.tls.cacertfile.is_empty();
    let key = "cluster.tls.cacertfile".to_owned();
    let mut all = vec![Switch::new(key, has_authority, "\"\"")];
    for listener in &config.listeners.0 {
        let Some(tls) = &listener.ssl_options else {
            continue;
        };
        let path = listener.tls_path();
        let switch = |name: &str, is_on, off| Switch::new(format!("{path}.{name}"), is_on, off);
        let verifies = tls.verify == Verify::Peer;
        all.push(switch("verify", verifies, "verify_none"));
        if verifies {
            all.extend([
                switch("fail_if_no_peer_cert", tls.fail_if_no_peer_cert, "false"),
                switch("crlfiles", !tls.crlfiles.0.is_empty(), "[]"),
                switch("enable_crl_check", tls.enable_crl_check, "false"),
            ]);
        }
    }
    for (path, it) in config.authenticators() {
        let kind = format!("{:?}", it.backend);
        all.extend(of_backend(&path, &kind, &it.database, &it.ldap));
    }
    for (index, it) in config.authorization.sources.iter().enumerate() {
        let path = format!("authorization.sources[{index}]");
        let kind = format!("{:?}", it.r#type);
        all.extend(of_backend(&path, &kind, &it.database, &it.ldap));
    }
    let connectors = config.connectors.0.values().map(|it| &**it);
    all.extend(connectors.filter_map(of_connector));
    all
}

/// The switches of the authenticator or ACL source at `path`.
fn of_backend(path: &str, kind: &str, database: &DatabaseConfig, ldap: &LdapConfig) -> [Switch; 2] {
    let list = path.split('[').next().unwrap_or_default();
    let switch = |name: &str, server: &str, is_on| Switch {
        subject: format!("{list} {kind} {name} {server}"),
        ..Switch::new(format!("{path}.{name}"), is_on, "false")
    };
    let has_tls = ldap.starttls || decides(&ldap.url);
    [
        switch("database.ssl", &database.server, database.ssl),
        switch("ldap.starttls", &ldap.url, has_tls),
    ]
}

/// The switch of a connector, unless its URL decides.
fn of_connector(Document { path, value, .. }: &Document) -> Option<Switch> {
    let mut addresses = ADDRESS_FIELDS.iter().filter_map(|it| value[*it].as_str());
    if addresses.any(decides) {
        return None;
    }
    let (field, options) = if path.starts_with("connectors.s3.") {
        ("transport_options.ssl", &value["transport_options"])
    } else {
        ("ssl", value)
    };
    let enable = &options["ssl"]["enable"];
    let is_on = *enable == true || *enable == "true";
    Some(Switch::new(
        format!("{path}.{field}.enable"),
        is_on,
        "false",
    ))
}
