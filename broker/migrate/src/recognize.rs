//! Recognizes the files and variables of other brokers.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::emqx::syntax::{Reader, read};
use crate::mosquitto::is_option;
use crate::section::Section;

/// Keys that only EMQX has, as parts of paths.
const EMQX_KEYS: &str = ".node.cookie .node.process_limit .cluster.discovery_strategy .dashboard.listeners. \
    .dashboard.default_ .log.console.level .log.console_handler. .log.file.level .log.file.default. .log.file_handlers. \
    .mqtt.shared_subscription_strategy .mqtt.strict_mode .mqtt.use_username_as_clientid .mqtt.peer_cert_as_ \
    .retainer.backend. .acceptors. .bridges. .sysmon. .rpc. .force_gc. .force_shutdown. .api_key.";

/// Keys that EMQX has in an authenticator or ACL source itself, and Skein in one of its sections.
const FLAT_KEYS: [&str; 6] = ["base_dn", "query", "server", "ssl", "url", "use_jwks"];

/// If `file`, which Skein has refused, is another broker's: a sentence that says so and names the command.
#[must_use]
pub fn migration_hint(file: &Path) -> Option<String> {
    let text = read(file).ok()?;
    let name = file.display();
    let (broker, from) = if is_mosquitto(&text) {
        ("Mosquitto", "mosquitto")
    } else if let Some((line, key)) = emqx_4_key(&text) {
        return Some(format!(
            "{name} looks like a configuration of EMQX 4 (`{key}` in line {line}); `skein config migrate --from emqx` translates only those of EMQX 5"
        ));
    } else if is_emqx(file, &text) {
        ("EMQX", "emqx")
    } else {
        return None;
    };
    Some(format!(
        "{name} looks like a configuration of {broker}; translate it with `skein config migrate --from {from} {name}`"
    ))
}

/// Those of the `names` of environment variables that are for EMQX, in order.
pub fn emqx_variables(names: impl IntoIterator<Item = String>) -> Vec<String> {
    let names = names.into_iter().filter(|name| name.starts_with("EMQX_"));
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

/// Whether most lines are an option of Mosquitto and its value.
pub(crate) fn is_mosquitto(text: &str) -> bool {
    let is_setting = |line: &str| {
        let (name, value) = line.split_once(char::is_whitespace).unwrap_or_default();
        is_option(name) && !value.trim_start().starts_with(['=', ':', '{'])
    };
    let settings = wire_text::lines(text).filter(|(_, line)| is_setting(line));
    settings.count() * 2 > wire_text::lines(text).count()
}

/// The first key that only EMQX 4 has, with its line number.
pub(crate) fn emqx_4_key(text: &str) -> Option<(usize, &str)> {
    let starts = [
        "acl_nomatch",
        "listener.ssl.",
        "listener.tcp.",
        "zone.external.",
    ];
    let mut lines = wire_text::lines(text);
    let (number, line) = lines.find(|(_, line)| starts.iter().any(|it| line.starts_with(it)))?;
    Some((number, line.split([' ', '\t', '=', ':']).next()?))
}

fn is_emqx(file: &Path, text: &str) -> bool {
    let is_named = file.ends_with("emqx.conf") || file.ends_with("cluster.hocon");
    let has_mark =
        |(_, line): (usize, &str)| line.contains("${EMQX_") || line.contains("marked_for_deletion");
    if is_named || wire_text::lines(text).any(has_mark) {
        return true;
    }
    let Ok(Value::Object(fields)) = Reader::new(&BTreeMap::new()).file(file, 0) else {
        return false;
    };
    let mut root = Section::new("", fields);
    let has_key = root.leaves().iter().any(|(path, _)| {
        let path = format!(".{}.", path.join("."));
        EMQX_KEYS.split_whitespace().any(|key| path.contains(key))
    });
    let mut entries = root.take_list("authentication");
    entries.extend(root.take_section("authorization").take_list("sources"));
    has_key
        || entries
            .iter()
            .any(|entry| FLAT_KEYS.iter().any(|key| entry.has(key)))
}
