//! Validates authenticators and ACL sources.

use wire_message::FilterRef;

use super::Findings;
use crate::value::{Mechanism, PasswordBackend, RedisType, SourceType, TokenField};
use crate::{AuthenticationConfig, Config, DatabaseConfig, HttpConfig, LdapConfig};

/// The placeholders allowed in `verify_claims`.
const CLAIM_PLACEHOLDERS: [&str; 2] = ["${clientid}", "${username}"];

pub(super) fn check(config: &Config, findings: &mut Findings<'_>) {
    for (path, authentication) in config.authenticators() {
        if authentication.enable {
            authenticator(&path, authentication, findings);
            let (http, ldap) = (&authentication.http, &authentication.ldap);
            credentials(&path, (http, &authentication.database, ldap), findings);
            let is_mysql = authentication.backend == PasswordBackend::MySql;
            database(&path, &authentication.database, is_mysql, findings);
            if !authentication.bootstrap_file.is_empty()
                && authentication.backend != PasswordBackend::BuiltInDatabase
            {
                let problem = "is for `backend = built_in_database` only";
                findings.add(&format!("{path}.bootstrap_file"), problem);
            }
            let mut listeners = authentication.listeners.0.iter();
            // A gateway's chain is for its own listeners only.
            let gateway = path.rsplit_once("authentication[").unwrap_or_default().0;
            let is_known = |name: &String| {
                let mut all = config.listeners.0.iter();
                all.any(|it| it.to_string() == *name && it.path().starts_with(gateway))
            };
            if let Some(unknown) = listeners.find(|name| !is_known(name)) {
                let problem = format!("refers to `{unknown}`, but there is no such listener");
                findings.add(&format!("{path}.listeners"), &problem);
            }
        }
    }
    let mut excluded = config.authorization.cache.excludes.0.iter();
    if let Some(wrong) = excluded.find(|filter| FilterRef::new(filter).is_err()) {
        let problem = format!("contains `{wrong}`, which is not a valid topic filter");
        findings.add("authorization.cache.excludes", &problem);
    }
    for (index, source) in config.authorization.sources.iter().enumerate() {
        let (key, value) = match source.r#type {
            SourceType::BuiltInDatabase => continue,
            SourceType::File if source.path.is_empty() => ("path", &source.rules),
            SourceType::File => ("path", &source.path),
            SourceType::Http => ("http.url", &source.http.url),
            SourceType::Ldap => ("ldap.base_dn", &source.ldap.base_dn),
            SourceType::MongoDb
            | SourceType::MySql
            | SourceType::PostgreSql
            | SourceType::Redis => ("database.server", &source.database.server),
        };
        let path = format!("authorization.sources[{index}]");
        if source.enable && value.is_empty() {
            findings.add(&format!("{path}.{key}"), "is required");
        }
        if source.enable {
            inline_or_file(
                &path,
                ("rules", &source.rules),
                ("path", &source.path),
                findings,
            );
            let is_mysql = source.r#type == SourceType::MySql;
            database(&path, &source.database, is_mysql, findings);
            credentials(
                &path,
                (&source.http, &source.database, &source.ldap),
                findings,
            );
        }
    }
}

/// Checks the keys of `database` that depend on each other.
fn database(path: &str, config: &DatabaseConfig, is_mysql: bool, findings: &mut Findings<'_>) {
    let mut add = |key: &str, problem| findings.add(&format!("{path}.database.{key}"), problem);
    let is_sentinel = config.redis_type == RedisType::Sentinel;
    if is_sentinel && config.sentinel.is_empty() {
        add("sentinel", "is required with `redis_type = sentinel`");
    } else if !is_sentinel && !config.sentinel.is_empty() {
        add("sentinel", "needs `redis_type = sentinel`");
    }
    if !config.verify_hostname && !is_mysql {
        add("verify_hostname", "can be `false` only for MySQL");
    } else if !config.verify_hostname && config.cacertfile.is_empty() {
        // Anybody can get a certificate from a public CA.
        add("cacertfile", "is required with `verify_hostname = false`");
    }
}

/// Rejects a value that is given both inline and as a file. Each pair is a key and its value.
fn inline_or_file(
    path: &str,
    inline: (&str, &str),
    file: (&str, &str),
    findings: &mut Findings<'_>,
) {
    if !inline.1.is_empty() && !file.1.is_empty() {
        let problem = format!("can't be given together with `{}`", file.0);
        findings.add(&format!("{path}.{}", inline.0), &problem);
    }
}

/// Checks backend credentials: each password has one source, and a certificate has its key.
fn credentials(
    path: &str,
    (http, database, ldap): (&HttpConfig, &DatabaseConfig, &LdapConfig),
    findings: &mut Findings<'_>,
) {
    for (key, secret, file) in [
        (
            "database.password",
            &database.password,
            &database.password_file,
        ),
        (
            "database.sentinel_password",
            &database.sentinel_password,
            &database.sentinel_password_file,
        ),
        ("ldap.password", &ldap.password, &ldap.password_file),
    ] {
        inline_or_file(
            path,
            (key, secret.expose()),
            (&format!("{key}_file"), file),
            findings,
        );
    }
    for (section, certificate, key) in [
        ("http", &http.certfile, &http.keyfile),
        ("database", &database.certfile, &database.keyfile),
        ("ldap", &ldap.certfile, &ldap.keyfile),
    ] {
        let missing = match (certificate.is_empty(), key.is_empty()) {
            (true, false) => "certfile",
            (false, true) => "keyfile",
            _ => continue,
        };
        findings.add(&format!("{path}.{section}.{missing}"), "is required");
    }
}

fn authenticator(path: &str, config: &AuthenticationConfig, findings: &mut Findings<'_>) {
    let (key, value) = match config.backend {
        PasswordBackend::BuiltInDatabase => ("", &config.file),
        PasswordBackend::File => ("file", &config.file),
        PasswordBackend::Http => ("http.url", &config.http.url),
        PasswordBackend::Ldap => ("ldap.base_dn", &config.ldap.base_dn),
        PasswordBackend::MongoDb
        | PasswordBackend::MySql
        | PasswordBackend::PostgreSql
        | PasswordBackend::Redis => ("database.server", &config.database.server),
    };
    match config.mechanism {
        Mechanism::PasswordBased | Mechanism::Scram if !key.is_empty() && value.is_empty() => {
            findings.add(&format!("{path}.{key}"), "is required");
        }
        Mechanism::PasswordBased => {}
        Mechanism::Scram => {
            let supported = [
                PasswordBackend::BuiltInDatabase,
                PasswordBackend::File,
                PasswordBackend::Http,
            ];
            if !supported.contains(&config.backend) {
                let problem = "must be `file`, `built_in_database` or `http`: other backends do not support SCRAM";
                findings.add(&format!("{path}.backend"), problem);
            }
        }
        Mechanism::Jwt => jwt(path, config, findings),
        Mechanism::Cinfo => {
            if config.checks.is_empty() {
                findings.add(&format!("{path}.checks"), "is required");
            }
            let checks = config.checks.iter().enumerate();
            for (index, _) in checks.filter(|(_, check)| check.is_match.is_empty()) {
                let path = format!("{path}.checks[{index}].is_match");
                findings.add(&path, "is required");
            }
        }
    }
}

fn jwt(path: &str, config: &AuthenticationConfig, findings: &mut Findings<'_>) {
    let keys = [
        &config.secret_file,
        &config.public_key_file,
        &config.endpoint,
        config.secret.expose(),
        &config.public_key,
    ];
    if keys.into_iter().filter(|key| !key.is_empty()).count() != 1 {
        let problem = "or `public_key_file` or `endpoint` is required, and only one of them";
        findings.add(&format!("{path}.secret_file"), problem);
    } else if config.from == TokenField::Username && claims_use_username(config) {
        let problem = "can't use `${username}`, because the user name is the token itself";
        findings.add(&format!("{path}.verify_claims"), problem);
    }
    if config.claims_contain.0.values().any(|it| it.contains("${")) {
        let problem = "can't have placeholders; use `verify_claims`";
        findings.add(&format!("{path}.claims_contain"), problem);
    }
    let mut texts = config.verify_claims.0.values();
    if let Some(unknown) = texts.find_map(|text| unknown_placeholder(text)) {
        let known = CLAIM_PLACEHOLDERS
            .map(|known| format!("`{known}`"))
            .join(" and ");
        let problem = format!("uses the unknown placeholder `{unknown}`; supported are {known}");
        findings.add(&format!("{path}.verify_claims"), &problem);
    }
}

/// The first unsupported placeholder in `text`.
fn unknown_placeholder(text: &str) -> Option<&str> {
    let mut placeholders = text.match_indices("${").map(|(start, _)| &text[start..]);
    let unknown = placeholders.find(|rest| {
        !CLAIM_PLACEHOLDERS
            .iter()
            .any(|known| rest.starts_with(known))
    })?;
    let end = unknown.find('}').map_or(unknown.len(), |end| end + 1);
    Some(&unknown[..end])
}

fn claims_use_username(config: &AuthenticationConfig) -> bool {
    let mut texts = config.verify_claims.0.values();
    texts.any(|text| text.contains("${username}"))
}
