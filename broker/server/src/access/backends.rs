//! Backends from the configuration.

#[cfg(feature = "databases")]
mod database;
#[cfg(not(feature = "databases"))]
mod no_database;

use core::num::{NonZeroU32, NonZeroUsize};
use core::time::Duration;

use anyhow::{Context as _, anyhow};
use broker_access::{
    Attributes, BackendId, BackendQuery, HashSettings, HttpRequest, LdapSettings, LdapTemplate,
    Method, OnTimeout, Purpose, QueryTemplate, RequestSettings, RequestTemplate, ScramServer,
    ScramSettings, SqlTemplate,
};
use broker_backends::{
    Backend, BackendSettings, Backends, HttpServer, LdapServer, Service, TlsMode,
};
use broker_config::value::{
    self, HashFunction, HttpMethod, LdapMethod, MacFunction, Pairs, SaltPosition, Secret, is_pem,
};
use broker_config::{BackendRequestsConfig, HashConfig, HttpConfig, LdapConfig};
use broker_net::{Login, Trust};

use super::addresses::{parse_ldap_url, root};
use super::read;

/// Kinds of databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Database {
    MySql,
    PostgreSql,
    Redis,
}

/// The default fields of an HTTP request.
const fn default_fields(purpose: Purpose) -> &'static [&'static str] {
    match purpose {
        Purpose::Authentication => &["clientid", "username", "password", "peerhost"],
        Purpose::Authorization => &[
            "clientid", "username", "peerhost", "action", "topic", "qos", "retain",
        ],
    }
}

/// Opens the backend of the authenticator or ACL source at `path`.
pub(super) struct BackendBuilder<'a> {
    pub(super) path: &'a str,
    pub(super) questions: &'a BackendRequestsConfig,
    pub(super) purpose: Purpose,
    pub(super) backends: &'a mut Backends,
}

impl BackendBuilder<'_> {
    /// Starts a backend for `template`, with the pool, timeout and cache settings in `questions`.
    fn open(&mut self, template: QueryTemplate, service: Service) -> anyhow::Result<BackendQuery> {
        let ttl = self.questions.cache_ttl.0;
        let caches_denials = self.purpose == Purpose::Authorization;
        let sql_query = if let QueryTemplate::Sql(query) = &template {
            Some(query.clone())
        } else {
            None
        };
        Ok(BackendQuery {
            backend: self.start(service, ttl, caches_denials, sql_query)?,
            template,
            on_timeout: match self.questions.no_answer {
                value::OnMissing::Deny => OnTimeout::Deny,
                value::OnMissing::Ignore => OnTimeout::Ignore,
            },
            config_text: Box::default(),
        })
    }

    fn start(
        &mut self,
        service: Service,
        cache_ttl: Duration,
        caches_denials: bool,
        sql_query: Option<SqlTemplate>,
    ) -> anyhow::Result<BackendId> {
        let (path, questions) = (self.path, self.questions);
        let settings = BackendSettings {
            name: path.into(),
            pool_size: NonZeroUsize::new(questions.pool_size.into()).unwrap_or(NonZeroUsize::MIN),
            timeout: questions.timeout.0,
            cache_max: usize::try_from(questions.cache_max).unwrap_or(usize::MAX),
            cache_ttl,
            caches_denials,
            service,
            sql_query,
        };
        let backend = Backend::open(settings).with_context(|| format!("`{path}`"))?;
        let id = BackendId(self.backends.0.len());
        self.backends.0.push(backend);
        Ok(id)
    }

    /// Opens an HTTP backend.
    ///
    /// # Errors
    ///
    /// The invalid key, and the reason.
    pub(super) fn http(&mut self, config: &HttpConfig) -> anyhow::Result<BackendQuery> {
        self.http_with_fields(config, default_fields(self.purpose))
    }

    /// Opens an HTTP backend that returns SCRAM verifiers with the parameters of `hash`.
    pub(super) fn scram(
        &mut self,
        config: &HttpConfig,
        hash: &HashConfig,
    ) -> anyhow::Result<ScramServer> {
        let settings = ScramSettings {
            iterations: NonZeroU32::new(hash.iterations).unwrap_or(NonZeroU32::MIN),
            salt_bytes: hash.salt_bytes,
        };
        let query = self.http_with_fields(config, &["clientid", "username", "peerhost"])?;
        let path = self.path;
        ScramServer::new(query, settings).map_err(|why| anyhow!("`{path}.http`: {why}"))
    }

    /// Opens an HTTP backend. `default_body` applies if no body is configured.
    fn http_with_fields(
        &mut self,
        config: &HttpConfig,
        default_body: &[&str],
    ) -> anyhow::Result<BackendQuery> {
        let mut settings = RequestSettings {
            method: match config.method {
                HttpMethod::Get => Method::Get,
                HttpMethod::Post => Method::Post,
            },
            url: config.url.clone(),
            headers: pairs(&config.headers),
            body: pairs(&config.body),
        };
        if settings.body.is_empty() {
            let names = default_body.iter();
            settings.body = names
                .map(|name| ((*name).to_owned(), format!("${{{name}}}")))
                .collect();
        }
        let path = self.path;
        let request = RequestTemplate::new(&settings, self.purpose);
        let request = request.map_err(|error| anyhow!("`{path}.http`: {error}"))?;
        let request = request.ask_without_password(config.ask_without_password);
        let trust = http_trust(path, &config.url, config)?;
        let root = root(&config.url);
        let service = Service::Http(HttpServer { root, trust });
        self.open(QueryTemplate::Http(request), service)
    }

    /// Opens a JWKS endpoint, and builds its request.
    pub(super) fn keys(
        &mut self,
        url: &str,
        config: &HttpConfig,
        cache_ttl: Duration,
    ) -> anyhow::Result<(BackendId, HttpRequest)> {
        let path = self.path;
        let settings = RequestSettings {
            method: Method::Get,
            url: url.to_owned(),
            headers: pairs(&config.headers),
            body: Vec::new(),
        };
        let template = RequestTemplate::new(&settings, self.purpose);
        let template = template.map_err(|error| anyhow!("`{path}.endpoint`: {error}"))?;
        let request = template.constant_request().ok_or_else(|| {
            anyhow!(
                "`{path}.endpoint`: placeholders (`${{...}}`) are not allowed, because all clients share the keys"
            )
        })?;
        let trust = http_trust(path, url, config)?;
        let root = root(url);
        let service = Service::Http(HttpServer { root, trust });
        let backend = self.start(service, cache_ttl, false, None)?;
        Ok((backend, request))
    }

    /// Opens an LDAP backend.
    pub(super) fn ldap(&mut self, config: &LdapConfig) -> anyhow::Result<BackendQuery> {
        let path = self.path;
        let settings = LdapSettings {
            base: config.base_dn.clone(),
            filter: config.filter.clone(),
            binds: config.method == LdapMethod::Bind,
            attributes: Attributes {
                name: config.username_attribute.as_str().into(),
                password: config.password_attribute.as_str().into(),
                superuser: config.is_superuser_attribute.as_str().into(),
                publish: config.publish_attribute.as_str().into(),
                subscribe: config.subscribe_attribute.as_str().into(),
                all: config.all_attribute.as_str().into(),
                rules: config.acl_rule_attribute.as_str().into(),
            },
        };
        let template = LdapTemplate::new(&settings, self.purpose);
        let template = template.map_err(|error| anyhow!("`{path}.ldap`: {error}"))?;
        let (is_secure, host, port) = parse_ldap_url(&config.url).ok_or_else(|| {
            let url = &config.url;
            anyhow!("`{path}.ldap.url`: {url} is neither ldap://host:port nor ldaps://host:port")
        })?;
        let files = [&config.cacertfile, &config.certfile, &config.keyfile];
        let is_used = is_secure || config.starttls;
        let trust = trust(&format!("{path}.ldap"), is_used, files.map(String::as_str))?;
        let server = LdapServer {
            host,
            port,
            login: login(
                &format!("{path}.ldap"),
                &config.username,
                (&config.password, &config.password_file),
            )?,
            tls_mode: match (is_secure, config.starttls) {
                (true, _) => TlsMode::Tls(trust),
                (false, true) => TlsMode::StartTls(trust),
                (false, false) => TlsMode::Plain,
            },
        };
        self.open(QueryTemplate::Ldap(template), Service::Ldap(server))
    }
}

fn pairs(pairs: &Pairs) -> Vec<(String, String)> {
    let pairs = pairs.0.iter();
    pairs
        .map(|(name, text)| (name.clone(), text.clone()))
        .collect()
}

/// The settings for hashes that do not name their own algorithm.
pub(super) fn to_hash_settings(config: &HashConfig) -> HashSettings {
    HashSettings {
        function: match config.name {
            HashFunction::Auto => None,
            HashFunction::Argon2id => Some("argon2id"),
            HashFunction::Bcrypt => Some("bcrypt"),
            HashFunction::Md5 => Some("md5"),
            HashFunction::Pbkdf2 => Some("pbkdf2"),
            HashFunction::Plain => Some("plain"),
            HashFunction::Scrypt => Some("scrypt"),
            HashFunction::Sha1 => Some("sha1"),
            HashFunction::Sha256 => Some("sha256"),
            HashFunction::Sha512 => Some("sha512"),
            HashFunction::Sm3 => Some("sm3"),
        },
        rounds: (
            match config.mac_fun {
                MacFunction::Sha1 => "sha1",
                MacFunction::Sha256 => "sha256",
                MacFunction::Sha384 => "sha384",
                MacFunction::Sha512 => "sha512",
            },
            config.iterations,
        ),
        cost: config.salt_rounds,
        salt: match config.salt_position {
            SaltPosition::Disable => "none",
            SaltPosition::Prefix => "prefix",
            SaltPosition::Suffix => "suffix",
        },
    }
}

fn login(path: &str, name: &str, given: (&Secret, &str)) -> anyhow::Result<Login> {
    Ok(Login {
        name: name.to_owned(),
        password: password(&format!("{path}.password"), given)?.into(),
    })
}

/// Reads the password from the setting `<key>_file`, or else from `key`.
fn password(key: &str, (inline, file): (&Secret, &str)) -> anyhow::Result<String> {
    if file.is_empty() {
        return resolve(key, inline);
    }
    let text = read(&format!("{key}_file"), file)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// The text of the secret at `key`, which may be a `file://` reference.
pub(super) fn resolve(key: &str, secret: &Secret) -> anyhow::Result<String> {
    let secret = secret
        .resolve()
        .map_err(|error| anyhow!("`{key}`: {error}"))?;
    Ok(secret.expose().to_owned())
}

/// Loads `cacertfile`, `certfile` and `keyfile` of the section at `path`, each a path or PEM text. Without the first,
/// the system's CAs are trusted.
pub(crate) fn trust(path: &str, is_used: bool, files: [&str; 3]) -> anyhow::Result<Trust> {
    let [authorities, chain, key] = files;
    if !is_used {
        return Ok(Trust::default());
    }
    let trust = if authorities.is_empty() {
        Trust::system_roots()
    } else {
        let name = format!("{path}.cacertfile");
        let trust = Trust::parse(&pem(&name, authorities)?);
        let authorities = pem_name(authorities);
        trust.map_err(|error| anyhow!("`{name}`: {authorities} {error}"))?
    };
    if chain.is_empty() {
        return Ok(trust);
    }
    let [chain_name, key_name] = ["certfile", "keyfile"].map(|name| format!("{path}.{name}"));
    let trust = trust.with_identity(pem(&chain_name, chain)?, pem(&key_name, key)?.into());
    let (chain, key) = (pem_name(chain), pem_name(key));
    trust.map_err(|error| anyhow!("`{chain_name}`, `{key_name}`: {chain} and {key} {error}"))
}

/// PEM text that is given inline or by the name of its file.
fn pem(key: &str, value: &str) -> anyhow::Result<String> {
    if is_pem(value) {
        Ok(wire_text::decode_lossy(value.as_bytes()))
    } else {
        read(key, value)
    }
}

/// Describes a path or inline PEM for an error message, without revealing a private key.
fn pem_name(value: &str) -> &str {
    if is_pem(value) {
        "the inline PEM"
    } else {
        value
    }
}

fn http_trust(path: &str, url: &str, config: &HttpConfig) -> anyhow::Result<Trust> {
    let files = [&config.cacertfile, &config.certfile, &config.keyfile];
    let is_used = url.starts_with("https:");
    trust(&format!("{path}.http"), is_used, files.map(String::as_str))
}
