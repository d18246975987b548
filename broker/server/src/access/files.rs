//! The files that access control is loaded from.

use broker_config::value::Secret;
use broker_config::{Config, DatabaseConfig, HttpConfig, LdapConfig};

use crate::file_watch::FileWatch;

/// Starts to watch the files that [`super::load`] reads.
pub(super) fn watch(config: &Config) -> FileWatch {
    let mut paths = vec![config.banned.file.as_str()];
    for (_, it) in config.authenticators().filter(|(_, it)| it.enable) {
        paths.extend([
            file_of(&it.secret),
            &it.file,
            &it.secret_file,
            &it.public_key_file,
        ]);
        paths.extend(of_backends(&it.http, &it.database, &it.ldap));
    }
    for it in config.authorization.sources.iter().filter(|it| it.enable) {
        paths.push(&it.path);
        paths.extend(of_backends(&it.http, &it.database, &it.ldap));
    }
    paths.sort_unstable();
    paths.dedup();
    FileWatch::new(paths).with_hashes()
}

fn of_backends<'a>(
    http: &'a HttpConfig,
    database: &'a DatabaseConfig,
    ldap: &'a LdapConfig,
) -> impl Iterator<Item = &'a str> {
    let secrets = [
        &database.password,
        &database.sentinel_password,
        &ldap.password,
    ];
    let files = [
        [&http.cacertfile, &http.certfile, &http.keyfile],
        [&database.cacertfile, &database.certfile, &database.keyfile],
        [&ldap.cacertfile, &ldap.certfile, &ldap.keyfile],
        [
            &database.password_file,
            &database.sentinel_password_file,
            &ldap.password_file,
        ],
    ];
    files
        .into_iter()
        .flatten()
        .map(String::as_str)
        .chain(secrets.map(file_of))
}

fn file_of(secret: &Secret) -> &str {
    secret.expose().strip_prefix("file://").unwrap_or_default()
}
