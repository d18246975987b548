//! EMQX's logs, dashboard and cluster.

use core::net::Ipv6Addr;
use std::path::Path;

use serde_json::{Value, json};

use super::listeners::address;
use super::load::Paths;
use super::tls::certificate;
use crate::draft::Draft;
use crate::section::{Fields, Section, flag, text, words};
use crate::table::Action::{Drop, Keep, Move, Off, Try, TryMove};
use crate::table::{MISSING, Row, apply, unchanged};

/// EMQX's levels from the most verbose on, with Skein's.
const LEVELS: [(&str, &str); 9] = [
    ("all", "debug"),
    ("debug", "debug"),
    ("info", "info"),
    ("notice", "info"),
    ("warning", "warning"),
    ("error", "error"),
    ("critical", "error"),
    ("alert", "error"),
    ("emergency", "error"),
];

/// The port on which Skein's nodes listen for each other.
const CLUSTER_PORT: u16 = 7946;

#[rustfmt::skip]
const LOG: &[Row] = &[
    ("console.enable file.enable file.path file.rotation_count file.rotation_size", Try),
    ("*.formatter", TryMove("format", unchanged)),
    ("audit", Drop("Skein always keeps an audit log: see `skein audit`")),
    ("*", MISSING),
];

#[rustfmt::skip]
const DASHBOARD: &[Row] = &[
    ("token_expired_time unsuccessful_login_max_attempts unsuccessful_login_lock_duration", Try),
    ("default_username default_password bootstrap_users_file",
        Drop("Skein has no default user: it prints a link for creating the first administrator")),
    ("sso", Drop("set up OpenID Connect in `dashboard.sso`, with roles from a claim")),
    ("cors", Drop("list the origins in `api.allowed_origins`")),
    ("default_mfa", Off("Skein has no multi-factor authentication")),
    ("i18n_lang listeners sample_interval swagger_support", MISSING),
];

#[rustfmt::skip]
const API: &[Row] = &[
    ("bind", Move("bind", address)),
    ("ssl_options.certfile ssl_options.keyfile ssl_options.password_file", Keep),
    ("ssl_options.verify", Off("Skein's API can't require client certificates")),
    ("*", MISSING),
];

/// Translates `log`. Skein has one level and one file.
pub(super) fn log(mut log: Section, draft: &mut Draft) {
    log.rename("console_handler", "console");
    log.rename("file_handlers", "file");
    let (mut console, mut file) = (log.take_section("console"), log.take_section("file"));
    if !file.has("path") && !file.has("level") {
        let mut handlers = file.take_sections().into_iter().map(|(_, handler)| handler);
        file.fields
            .extend(handlers.next().unwrap_or_default().fields);
        for other in handlers {
            draft.dropped(&other.name(), "Skein writes one log file");
        }
    }
    for (alias, name) in [
        ("file", "path"),
        ("to", "path"),
        ("max_size", "rotation_size"),
    ] {
        file.rename(alias, name);
    }
    if !text(file.get("path")).starts_with('/') {
        draft.drop_keys(
            &mut file,
            "path",
            "the log goes to `log/skein.log` in the data directory",
        );
    }
    if !file.fields.is_empty() {
        file.set_default("enable", true);
    }
    let mut levels = Vec::new();
    for handler in [&mut log, &mut console, &mut file] {
        let mut known = LEVELS.iter();
        let rank = known.position(|(level, _)| handler.get("level") == level);
        if let Some(rank) = rank.filter(|_| handler.is_enabled()) {
            handler.take("level");
            levels.push((rank, handler.key("level")));
        }
    }
    if let Some((rank, from)) = levels.iter().min() {
        let level = LEVELS[*rank].1;
        draft.set("log.level", level, from);
        for (_, from) in levels.iter().filter(|(rank, _)| LEVELS[*rank].0 != level) {
            draft.differs(from, &format!("`log.level` is `{level}`, for all outputs"));
        }
    }
    log.set_default("console", console.fields);
    log.set_default("file", file.fields);
    apply(LOG, &log, "log", draft);
}

/// Translates `dashboard`. Skein's API has one listener, which is HTTPS if EMQX has both.
pub(super) fn dashboard(mut dashboard: Section, paths: &Paths<'_>, draft: &mut Draft) {
    let mut listeners = dashboard.take_section("listeners");
    let (mut http, mut https) = (
        listeners.take_section("http"),
        listeners.take_section("https"),
    );
    let is_open =
        |it: &Section| it.is_enabled() && it.has("bind") && flag(it.get("bind")) != Some(false);
    let mut tls = https.take_section("ssl_options");
    // Before 5.1, they stood in the listener itself.
    for name in ["certfile", "keyfile", "verify"] {
        tls.fields.extend(https.fields.remove_entry(name));
    }
    if tls.get("verify") == "verify_none" {
        tls.take("verify");
    }
    if is_open(&https) && certificate(&mut tls, &https.name(), paths, draft) {
        https.insert("ssl_options", tls.fields);
        https.take("enable");
        apply(API, &https, "api", draft);
        draft.drop_rest(
            &http,
            "Skein's API has one listener, which is the one with TLS",
        );
    } else {
        draft.drop_rest(&https, "this listener is not opened");
        draft.drop_rest(&tls, "this listener is not opened");
        if is_open(&http) {
            http.take("enable");
            apply(API, &http, "api", draft);
        } else {
            draft.drop_rest(&http, "Skein's API listens on 127.0.0.1:18083");
        }
    }
    dashboard.set_default("listeners", listeners.fields);
    apply(DASHBOARD, &dashboard, "dashboard", draft);
}

/// Discovery. Skein's nodes share a key file, which the operator must create.
pub(super) fn cluster(root: &mut Section, key_file: Option<&Path>, draft: &mut Draft) {
    let mut cluster = root.take_section("cluster");
    let mut settings = discovery(&mut cluster, draft);
    if settings.is_empty() && key_file.is_none() {
        let why = "the result is a single node; for a cluster, see `--cluster-key` and `skein cluster join`";
        draft.drop_keys(&mut cluster, "name discovery_strategy", why);
    } else {
        cluster.take("discovery_strategy");
        let node = text(&root.get("node")["name"]);
        let key = key_file.map_or_else(|| "cluster.key".to_owned(), |it| it.display().to_string());
        settings.insert("key_file".to_owned(), key.into());
        settings.insert("bind".to_owned(), peer(&node).into());
        settings.extend(cluster.fields.remove_entry("name"));
        if key_file.is_some() {
            for (name, value) in settings {
                draft.set(&format!("cluster.{name}"), value, "cluster");
            }
        } else {
            draft
                .suggested
                .insert("cluster".to_owned(), settings.into());
            let how = "written as a comment, because Skein's nodes share a key: run `skein cluster keygen FILE`, \
                and migrate with `--cluster-key FILE`";
            draft.differs("cluster", how);
        }
    }
    draft.drop_keys(
        &mut cluster,
        "links",
        "Skein has no cluster linking; use an MQTT bridge",
    );
    draft.drop_rest(&cluster, "Skein's cluster does not use it");
}

fn discovery(cluster: &mut Section, draft: &mut Draft) -> Fields {
    let strategy = text(cluster.get("discovery_strategy"));
    let mut own = cluster.take_section(&strategy);
    let mut take =
        |name: &str, default: &str| own.take_text(name).unwrap_or_else(|| default.to_owned());
    let (key, seeds): (_, Value) = match strategy.as_str() {
        "dns" => match (take("name", "localhost"), take("record_type", "a")) {
            (name, record) if record == "srv" => {
                let how = format!("the SRV records must name Skein's port, {CLUSTER_PORT}");
                draft.differs("cluster.dns.name", &how);
                ("seeds_srv", json!([name]))
            }
            (name, _) => ("seeds", json!([format!("{name}:{CLUSTER_PORT}")])),
        },
        "k8s" => {
            let (service, namespace) = (take("service_name", "emqx"), take("namespace", "default"));
            let how =
                "Skein finds its peers by the DNS name of the service, which must be headless";
            draft.differs("cluster.k8s.service_name", how);
            (
                "seeds",
                json!([format!("{service}.{namespace}.svc:{CLUSTER_PORT}")]),
            )
        }
        "static" => {
            let seeds = words(&own.take("seeds").unwrap_or_default(), ',');
            ("seeds", seeds.iter().map(|node| peer(node)).collect())
        }
        "" | "manual" | "singleton" => return Fields::new(),
        _ => {
            let how =
                "Skein does not have this strategy: set `cluster.seeds` or `cluster.seeds_file`";
            draft.differs("cluster.discovery_strategy", how);
            ("seeds", json!([]))
        }
    };
    draft.drop_rest(&own, "Skein's discovery does not use it");
    Fields::from_iter([(key.to_owned(), seeds)])
}

/// The cluster address of the Skein node that replaces the Erlang node `name@host`.
fn peer(node: &str) -> String {
    match node.rsplit_once('@').map_or("127.0.0.1", |(_, host)| host) {
        host if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{CLUSTER_PORT}"),
        host => format!("{host}:{CLUSTER_PORT}"),
    }
}
