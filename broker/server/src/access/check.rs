//! Authentication, authorization and bans, checked without starting.

use broker_access::{AclRule, Condition, Effect, Level, Pattern, Placeholder};
use broker_backends::Backends;
use broker_config::Config;
use broker_config::value::{CertificateName, Mechanism, PasswordBackend, SourceType, UserIdType};
use broker_control::DynamicAccess;

use super::{attributes, bootstrap, link, load, read_bans, read_rules, sources};

/// All errors that would prevent a start, not only the first.
pub(crate) fn problems(config: &Config, warnings: &mut Vec<String>) -> Vec<anyhow::Error> {
    let mut problems = Vec::from_iter(bootstrap::check(config, warnings).err());
    let Err(first) = load(config, &DynamicAccess::default(), None) else {
        return problems;
    };
    problems.push(first);
    let mut backends = Backends::default();
    if let Ok(attributes) = attributes(config) {
        let chain = config.authenticators();
        for (path, entry) in chain.filter(|(_, entry)| entry.enable) {
            problems.extend(link(&path, entry, &attributes, &mut backends).err());
        }
    }
    problems.extend(read_bans(config).err());
    for index in 0..config.authorization.sources.len() {
        let mut alone = config.clone();
        for (other, source) in alone.authorization.sources.iter_mut().enumerate() {
            source.enable &= other == index;
        }
        problems.extend(sources(&alone, &mut backends).err());
    }
    problems
}

/// Warns of the first ACL rule that trusts the client ID, if clients can prove only a user name.
pub(crate) fn unbound_client_ids(config: &Config) -> Option<String> {
    let by_password = config.authenticators().any(|(_, entry)| {
        entry.enable
            && matches!(entry.mechanism, Mechanism::PasswordBased | Mechanism::Scram)
            && matches!(
                entry.backend,
                PasswordBackend::BuiltInDatabase | PasswordBackend::File
            )
            && entry.user_id_type == UserIdType::Username
    });
    let by_certificate = config.listening().any(|listener| {
        listener.config.peer_cert_as_username != CertificateName::Disabled
            && listener.config.peer_cert_as_clientid == CertificateName::Disabled
    });
    let remedy = if by_certificate {
        "set `peer_cert_as_clientid`"
    } else if by_password {
        "bind the client IDs with `skein devices enrol` or `user_id_type = clientid`"
    } else {
        return None;
    };
    let sources = config.authorization.sources.iter().enumerate();
    let mut files = sources.filter(|(_, it)| it.enable && it.r#type == SourceType::File);
    files.find_map(|(index, _)| {
        let rule = read_rules(config, index).ok()?.into_iter().find(trusts_client_id)?;
        Some(format!(
            "`authorization.sources[{index}]`: `{}` lets a user reach the topics of another by taking its client ID; \
             write `${{username}}`, or {remedy}",
            rule.origin?.text
        ))
    })
}

/// Whether a rule for any user allows topics that differ only by the client ID.
fn trusts_client_id(rule: &AclRule) -> bool {
    let has = |pattern: &Pattern, wanted: &Placeholder| {
        let is_wanted =
            |level: &Level| matches!(level, Level::Placeholder(_, it, _) if it == wanted);
        matches!(pattern, Pattern::Filter(levels) if levels.iter().any(is_wanted))
    };
    let is_unbound = |it| has(it, &Placeholder::ClientId) && !has(it, &Placeholder::Username);
    rule.effect == Effect::Allow
        && !rule
            .conditions
            .iter()
            .any(|it| matches!(it, Condition::User(_)))
        && rule.topics.iter().any(is_unbound)
}
