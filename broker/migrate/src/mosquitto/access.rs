//! Mosquitto's anonymous access, password files and ACL files.

use std::collections::BTreeSet;
use std::path::Path;

use broker_access::rules_of_mosquitto;
use serde_json::json;

use super::listeners::ListenerAuth;
use crate::draft::Draft;
use crate::emqx::syntax::read;

pub(super) fn translate(listeners: &[ListenerAuth], draft: &mut Draft) {
    authentication(listeners, draft);
    if listeners.iter().any(|it| it.password_file.is_some()) {
        for listener in listeners.iter().filter(|it| it.has_identity) {
            // Not set here, because it admits more than Mosquitto does.
            let how = "a password that a client sends beside its certificate or key is checked, not ignored. \
                `enable_authn = false` ignores it, but also admits a trusted certificate without a name";
            draft.differs(&listener.key, how);
        }
    }
    let files: BTreeSet<_> = listeners.iter().map(|it| it.acl_file.as_deref()).collect();
    if files.iter().all(Option::is_none) {
        let how =
            "without `acl_file`, only local clients may read it: remote ones need an ACL rule";
        draft.differs("$SYS/", how);
        return;
    }
    let mut sources = Vec::new();
    for file in &files {
        let file_listeners: Vec<_> = listeners
            .iter()
            .filter(|it| it.acl_file.as_deref() == *file)
            .collect();
        let mut rules = file.map_or_else(
            || "allow all\n".to_owned(),
            |file| acl(file, &file_listeners, draft),
        );
        if files.len() > 1 {
            let ids: Vec<_> = file_listeners.iter().map(|it| it.id.as_str()).collect();
            rules = rules
                .lines()
                .map(|rule| restricted(rule, &ids.join(",")))
                .collect();
        }
        sources.push(json!({"type": "file", "rules": rules}));
    }
    draft.set("authorization.sources", sources, "acl_file");
    draft.set("authorization.filter_subscriptions", "all", "acl_file");
    draft.set("authorization.no_match", "deny", "acl_file");
}

fn authentication(listeners: &[ListenerAuth], draft: &mut Draft) {
    let is_uniform = listeners.windows(2).all(|pair| {
        let [one, other] = [&pair[0], &pair[1]].map(|it| (it.allows_anonymous, &it.password_file));
        one == other
    });
    let allows_all = is_uniform && listeners.iter().all(|it| it.allows_anonymous);
    draft.set(
        "authentication_settings.allow_anonymous",
        allows_all,
        "allow_anonymous",
    );
    let mut chain = Vec::new();
    for listener in listeners
        .iter()
        .take(if is_uniform { 1 } else { listeners.len() })
    {
        let mut entries = Vec::new();
        match (
            &listener.password_file,
            listener.allows_anonymous && !allows_all,
        ) {
            (None, true) => draft.set(
                &format!("{}.enable_authn", listener.key),
                false,
                "allow_anonymous",
            ),
            (None, false) => {}
            (Some(file), admits_anonymous) => {
                if admits_anonymous {
                    let check = json!({"is_match": "username == ''", "result": "allow"});
                    entries.push(json!({"mechanism": "cinfo", "checks": [check]}));
                }
                entries.push(json!({"file": file}));
            }
        }
        for mut entry in entries {
            if !is_uniform {
                entry["listeners"] = json!([listener.id]);
            }
            chain.push(entry);
        }
    }
    if !chain.is_empty() {
        draft.set("authentication", chain, "password_file");
    }
    let is_closed =
        |it: &&ListenerAuth| !it.allows_anonymous && !it.has_identity && it.password_file.is_none();
    for listener in listeners.iter().filter(is_closed) {
        draft.note(
            &listener.key,
            "without `password_file` or `allow_anonymous true`, no client can connect",
        );
    }
}

/// The rules of an ACL file that `listeners` use.
fn acl(file: &str, listeners: &[&ListenerAuth], draft: &mut Draft) -> String {
    let text = read(Path::new(file)).map_err(|why| draft.error(file, &why));
    let mut translation = match rules_of_mosquitto(&text.unwrap_or_default()) {
        Ok(translation) => translation,
        Err(errors) => {
            for error in errors {
                draft.error(file, &error.to_string());
            }
            return String::new();
        }
    };
    let is_unauthenticated =
        |it: &&ListenerAuth| it.allows_anonymous && !it.has_identity && it.password_file.is_none();
    if translation.assume_filtering() {
        draft.differs(
            file,
            "a shared subscription is refused unless the client may read all of its topics",
        );
    }
    if !listeners.iter().any(is_unauthenticated) {
        translation.assume_authenticated_names();
    }
    for warning in &translation.warnings {
        draft.differs(file, &warning.to_string());
    }
    let has_user_name = translation.rules.contains("${username}");
    if has_user_name && listeners.iter().any(is_unauthenticated) {
        let how = "`%u` matches only authenticated user names, so it needs `password_file`";
        draft.differs(file, how);
    }
    if has_user_name || translation.rules.contains("${clientid}") {
        let how = "a `pattern` allows nothing for a client ID or user name that contains `/`";
        draft.differs(file, how);
    }
    let mut rules = translation.rules.lines();
    if listeners.iter().any(is_unauthenticated) && rules.any(|rule| rule.starts_with("deny user "))
    {
        let why = "denies a user name, but without `password_file` Skein would not apply the rule";
        draft.error(file, why);
    }
    if translation.rules.is_empty() {
        return "deny all\n".to_owned();
    }
    translation.rules
}

/// The rule, only for the clients of `listeners`.
fn restricted(rule: &str, listeners: &str) -> String {
    let (effect, rest) = rule.split_once(' ').unwrap_or((rule, ""));
    let rest = rest.strip_prefix("all").unwrap_or(rest).trim_start();
    let rule = format!("{effect} listener {listeners} {rest}");
    format!("{}\n", rule.trim_end())
}
