//! EMQX's `authorization`.

use std::path::Path;

use broker_access::{Effect, rules_of_emqx};
use serde_json::json;

use super::acl::{Acl, Source};
use super::authenticators::Authenticators;
use super::backend::{self, Entry, enabled};
use super::load::Paths;
use super::syntax::read;
use crate::draft::Draft;
use crate::section::{Section, text};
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

const NO_MATCH: &str = "not set, so what no rule matches is denied, as in EMQX 6. EMQX 5 allows it: for that, write `allow`";

const SYSTEM_TOPICS: &str = "no rule is about it, so only local clients may read it";

const FILTERED: &str = "a wider subscription does not receive the topics that a rule denies. It is refused if it is \
    shared, if a backend comes before the rule that allows it, or with an authorization hook";

const DATABASE_DENY: &str = "a rule that denies topics also refuses every wider subscription";

/// Translates `authorization`.
pub(super) fn translate(
    mut section: Section,
    authenticators: &Authenticators,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Acl {
    let has_no_match = section.has("no_match");
    let has_acl = section
        .get("sources")
        .as_array()
        .is_none_or(|it| !it.is_empty());
    let no_match = if has_acl { "deny" } else { "allow" };
    let allows = section.get("no_match").as_str().unwrap_or(no_match) == "allow";
    let mut sources = sources(&mut section, authenticators.verify_names, paths, draft);
    let mut entries = authenticators.entries.iter();
    if entries.any(|it| it.settings["from"] == "username") {
        sources = sources
            .into_iter()
            .map(Source::without_dashboard_rule)
            .collect();
    }
    let acl = Acl {
        sources,
        no_match: if allows { Effect::Allow } else { Effect::Deny },
    };
    if !has_no_match && has_acl && acl.needs_no_match() {
        // Written, so that it also holds if all sources are disabled, and therefore left out.
        section.insert("no_match", no_match);
        draft.note(&section.key("no_match"), NO_MATCH);
    }
    let sources = acl.sources.iter().map(|it| it.entry.settings.clone());
    let mut sources: Vec<_> = sources.collect();
    if allows && acl.leaves_system_topics_open() {
        if has_no_match {
            sources.push(json!({"type": "file", "rules": "allow all subscribe $SYS/#"}));
        } else {
            draft.differs("$SYS/", SYSTEM_TOPICS);
        }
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
    acl
}

fn sources(
    section: &mut Section,
    verifies_names: bool,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Vec<Source> {
    let mut entries = Vec::new();
    let implied = paths.resolve(DEFAULT_ACL_FILE);
    if !section.has("sources") {
        if matches!(Path::new(&implied).try_exists(), Ok(false)) {
            let why = "not found, so the rules that EMQX installs are assumed; if you have changed them, put the file there";
            draft.note(&implied, why);
            entries.push(file_entry(implied, DEFAULT_ACL));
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
        entries.extend(if kind == "file" {
            acl_file(source, verifies_names, paths, draft)
        } else {
            backend::translate(&kind, source, paths, draft)
        });
    }
    entries.into_iter().map(Source::new).collect()
}

fn file_entry(name: String, rules: &str) -> Entry {
    let rules = if rules.is_empty() {
        "# No rules."
    } else {
        rules
    };
    Entry {
        name,
        kind: "file".to_owned(),
        settings: json!({"type": "file", "rules": rules}),
    }
}

/// Translates an ACL source of type `file` into one with inline rules.
fn acl_file(
    mut source: Section,
    verifies_names: bool,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Option<Entry> {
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
    if verifies_names {
        translation.assume_authenticated_names();
    }
    for warning in &translation.warnings {
        draft.differs(&name, &warning.to_string());
    }
    for line in translation.old_placeholder_lines() {
        let why = format!(
            "line {line}: `%c` and `%u` are text in EMQX 5, so this topic matches no client. Write `${{clientid}}` or \
             `${{username}}` if it should, or remove it"
        );
        draft.error(&name, &why);
    }
    Some(file_entry(name, &translation.rules))
}
