//! Builds authentication and authorization from the configuration and the files that it names.

mod acl;
mod addresses;
mod backends;
mod bootstrap;
mod check;
mod compare;
mod digests;
mod files;

use core::time::Duration;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use broker_access::{
    Anonymous, AttributeRules, Authenticator, BackoffSettings, Bans, Chain, Check, Checks, Effect,
    Expression, Filtering, KeyError, Link, MountAttributes, Passwords, Policy, PolicySettings,
    Purpose, TokenKey, TokenSettings, Tokens, UserKey, UserSource, Users,
};
use broker_backends::Backends;
use broker_config::value::{
    AnonymousClients, DenyAction, FilterSubscriptions, Mechanism, OnMissing, PasswordBackend,
    Permission, SourceType, TokenField, UserIdType, Verdict, is_pem,
};
use broker_config::{AuthenticationConfig, Config};
use broker_control::{AccessChain, DynamicAccess, Providers, Tenants};
use tracing::{info, warn};
use wire_message::Seed;

use crate::file_watch::FileWatch;
use acl::{acl_cache_excludes, are_disabled, expand_zones, read_rules, sources};
pub(crate) use backends::trust;
use backends::{BackendBuilder, Database};
pub(crate) use bootstrap::bootstrap_users;
pub(crate) use check::{problems, unbound_client_ids};
pub(crate) use compare::is_equivalent;
pub(crate) use digests::digests;

/// The loaded access control configuration.
#[derive(Clone)]
pub(crate) struct Access {
    /// The part that the shards evaluate.
    pub(crate) policy: Arc<Policy>,
    /// The part that the control plane evaluates.
    pub(crate) control: AccessChain,
    pub(crate) files: FileWatch,
}

/// Reads all files and starts the backends. A failure leaves the `previous` policy in effect. The hash tables need no
/// secret seed, because only the operator inserts keys.
///
/// # Errors
///
/// The invalid key, and the reason.
pub(crate) fn load(
    config: &Config,
    dynamic: &DynamicAccess,
    previous: Option<&Policy>,
) -> anyhow::Result<Access> {
    let files = files::watch(config);
    let chain = config.authenticators();
    let mut backends = Backends::default();
    let attributes = Arc::new(attributes(config)?);
    let chain: Vec<_> = chain
        .map(|(path, authentication)| link(&path, authentication, &attributes, &mut backends))
        .collect::<Result<_, _>>()?;
    let isolation = config
        .tenants
        .isolated_by()
        .map(|_| Arc::clone(&attributes));
    let chain = Chain::from_iter(chain).with_isolation(isolation);
    let listeners = config.listening();
    let open = listeners.filter(|listener| !listener.config.enable_authn);
    let cache = &config.authorization.cache;
    let settings = PolicySettings {
        anonymous: anonymous(config),
        authenticated: !config.authentication.is_empty(),
        own_chain_listeners: config.listeners_with_own_chain().map(Into::into).collect(),
        has_client_checks: chain.has_client_checks(),
        asks_without_password: chain.asks_without_password(),
        has_client_rules: chain.can_return_rules(),
        has_attributes: !attributes.is_empty(),
        open_listeners: open.map(|listener| listener.to_string().into()).collect(),
        bans: bans(config)?,
        sources: sources(config, &mut backends)?,
        sources_disabled: are_disabled(config),
        no_match: match config.authorization.no_match {
            Permission::Allow => Effect::Allow,
            Permission::Auto | Permission::Deny => Effect::Deny,
        },
        deny_disconnects: config.authorization.deny_action == DenyAction::Disconnect,
        filtering: match config.authorization.filter_subscriptions {
            FilterSubscriptions::All => Filtering::All,
            FilterSubscriptions::Exceptions => Filtering::Exceptions,
            FilterSubscriptions::Never => Filtering::Off,
        },
        cached_decisions_max: Some(cache.max_size),
        cache_config: format!("{cache:?}").into(),
    };
    let policy = Policy::new(settings);
    let policy = match previous {
        Some(previous) => policy.after(previous),
        None => policy,
    };
    let policy = Arc::new(policy.with_dynamic_acl(dynamic.rules.dynamic_acl()));
    Ok(Access {
        files,
        policy: Arc::clone(&policy),
        control: AccessChain {
            chain: Arc::new(chain),
            policy,
            backends: Arc::new(backends),
            acl_cache_ttl: if cache.enable {
                cache.ttl.0
            } else {
                Duration::ZERO
            },
            acl_cache_excludes: acl_cache_excludes(cache)?,
            dynamic: dynamic.clone(),
            hash_settings: bootstrap::hash_settings(config),
            attributes,
            tenants: Arc::new(tenants(config, dynamic)),
            providers: Arc::new(providers(config)),
            hooks: None,
        },
    })
}

/// Lists all authenticators and ACL sources, including disabled ones.
fn providers(config: &Config) -> Providers {
    let mut providers = Providers::default();
    for (index, entry) in config.authentication.iter().enumerate() {
        let (mechanism, key) = (entry.mechanism, format!("authentication[{index}]"));
        let kind = if matches!(mechanism, Mechanism::Cinfo | Mechanism::Jwt) {
            mechanism.to_string()
        } else {
            format!("{mechanism}:{}", entry.backend)
        };
        providers.add(Purpose::Authentication, &kind, &key, entry.enable);
    }
    for (index, source) in config.authorization.sources.iter().enumerate() {
        let key = format!("authorization.sources[{index}]");
        let kind = source.r#type.to_string();
        providers.add(Purpose::Authorization, &kind, &key, source.enable);
    }
    providers
}

/// Compiles the rules that derive client attributes.
fn attributes(config: &Config) -> anyhow::Result<AttributeRules> {
    let mut rules = AttributeRules::default();
    for (index, attribute) in config.mqtt.client_attrs_init.iter().enumerate() {
        let added = rules.add(&attribute.set_as_attr, &attribute.expression);
        added.with_context(|| format!("`mqtt.client_attrs_init[{index}]`"))?;
    }
    rules.set_tenant(&config.tenants.attribute);
    let tenant = config.tenants.isolated_by();
    if let Some(name) = tenant.filter(|name| rules.is_client_chosen(name)) {
        bail!(
            "`tenants.isolate`: a client could choose its tenant, because `mqtt.client_attrs_init` computes `{name}` from \
             `clientid`, `protocol` or a user property; use the user name, the certificate or a token's claim"
        );
    }
    Ok(rules)
}

fn tenants(config: &Config, dynamic: &DynamicAccess) -> Tenants {
    let table = dynamic.tenants.as_ref().map(|it| Arc::clone(it.table()));
    match config.tenants.attribute.as_str() {
        "" => Tenants::default(),
        attribute => Tenants::new(attribute, config.tenants.settings(), table),
    }
}

/// The addresses from which anonymous clients are accepted.
pub(crate) fn anonymous(config: &Config) -> Anonymous {
    match config.anonymous_clients() {
        AnonymousClients::Auto | AnonymousClients::Loopback => Anonymous::Loopback,
        AnonymousClients::No => Anonymous::Nowhere,
        AnonymousClients::Yes => Anonymous::Anywhere,
    }
}

/// The back-off after failed logins.
pub(crate) fn backoff(config: &Config) -> BackoffSettings {
    let config = &config.authentication_settings.wrong_passwords;
    let shared = config.shared_networks.0.iter();
    BackoffSettings {
        free: config.free.into(),
        delay: config.delay.0,
        delay_max: config.delay_max.0,
        shared: shared.map(|network| network.0).collect(),
    }
}

/// Builds an authenticator with its listeners and precondition.
fn link(
    path: &str,
    config: &AuthenticationConfig,
    attributes: &AttributeRules,
    backends: &mut Backends,
) -> anyhow::Result<Link> {
    let listeners = config.listeners.0.iter();
    let listeners = listeners.map(|name| name.as_str().into()).collect();
    if !config.enable {
        return Ok(Link {
            name: path.into(),
            listeners,
            ..Link::from(Authenticator::Disabled)
        });
    }
    Ok(Link {
        name: path.into(),
        precondition: precondition(&config.precondition, attributes)
            .with_context(|| format!("`{path}.precondition`"))?,
        listeners,
        mount_attributes: if config.allow_mountpoint_attrs {
            let tenant = attributes.tenant().into();
            MountAttributes::Allowed { tenant }
        } else {
            MountAttributes::Denied
        },
        authenticator: if config.mechanism == Mechanism::Cinfo {
            Authenticator::Checks(checks(path, config, attributes)?)
        } else {
            authenticator(path, config, attributes, backends)?
        },
    })
}

/// Compiles a precondition; `None` if `text` is empty.
fn precondition(text: &str, attributes: &AttributeRules) -> anyhow::Result<Option<Expression>> {
    if text.is_empty() {
        return Ok(None);
    }
    let expression = Expression::parse(text)?;
    // Attributes from a token or a backend are not known yet when it is evaluated.
    for name in expression.attributes() {
        if attributes.is_from_claims(name) {
            bail!("`client_attrs.{name}` is not known before the token is verified");
        } else if !attributes.defines(name) {
            bail!("`client_attrs.{name}` is not defined in `mqtt.client_attrs_init`");
        }
    }
    Ok(Some(expression))
}

fn checks(
    path: &str,
    config: &AuthenticationConfig,
    attributes: &AttributeRules,
) -> anyhow::Result<Checks> {
    let mut checks = Vec::new();
    for (index, check) in config.checks.iter().enumerate() {
        let is_match = precondition(&check.is_match, attributes);
        let is_match = is_match.with_context(|| format!("`{path}.checks[{index}].is_match`"))?;
        checks.extend(is_match.map(|is_match| Check {
            is_match,
            result: match check.result {
                Verdict::Allow => Some(Effect::Allow),
                Verdict::Deny => Some(Effect::Deny),
                Verdict::Ignore => None,
            },
        }));
    }
    Ok(Checks(checks))
}

fn authenticator(
    path: &str,
    config: &AuthenticationConfig,
    attributes: &AttributeRules,
    backends: &mut Backends,
) -> anyhow::Result<Authenticator> {
    let mut builder = BackendBuilder {
        path,
        questions: &config.questions,
        purpose: Purpose::Authentication,
        backends,
    };
    if config.mechanism == Mechanism::Jwt {
        let tokens = tokens(config, &mut builder)?
            .with_attributes(attributes.claims())
            .deny_unlisted_topics(config.deny_unlisted_topics)
            .with_required_members(config.claims_contain.0.clone());
        return Ok(Authenticator::Tokens(tokens));
    }
    let kind = match config.backend {
        PasswordBackend::BuiltInDatabase => return Ok(passwords(config, UserSource::Dynamic)),
        PasswordBackend::File => {
            let key = format!("{path}.file");
            let text = read(&key, &config.file)?;
            let users = Users::parse(&text, Seed(0));
            let users = users.with_context(|| format!("`{key}`: {}", config.file))?;
            info!(
                code = "users_read",
                file = config.file,
                users = users.len(),
                "Users loaded"
            );
            return Ok(passwords(config, UserSource::Static(users)));
        }
        PasswordBackend::Http if config.mechanism == Mechanism::Scram => {
            let server = builder.scram(&config.http, &config.password_hash_algorithm);
            return server.map(Authenticator::Scram);
        }
        PasswordBackend::Http => return builder.http(&config.http).map(Authenticator::Backend),
        PasswordBackend::Ldap => return builder.ldap(&config.ldap).map(Authenticator::Backend),
        PasswordBackend::MongoDb => {
            let hash = &config.password_hash_algorithm;
            let query = builder.mongodb(&config.database, Some(hash));
            return query.map(Authenticator::Backend);
        }
        PasswordBackend::MySql => Database::MySql,
        PasswordBackend::PostgreSql => Database::PostgreSql,
        PasswordBackend::Redis => Database::Redis,
    };
    let hash = Some(&config.password_hash_algorithm);
    let query = builder.database(kind, &config.database, hash);
    query.map(Authenticator::Backend)
}

fn passwords(config: &AuthenticationConfig, source: UserSource) -> Authenticator {
    Authenticator::Passwords(Passwords {
        user_key: match config.user_id_type {
            UserIdType::ClientId => UserKey::ClientId,
            UserIdType::Username => UserKey::Username,
        },
        source,
        scram_only: config.mechanism == Mechanism::Scram,
    })
}

fn tokens(
    config: &AuthenticationConfig,
    builder: &mut BackendBuilder<'_>,
) -> anyhow::Result<Tokens> {
    let claims = config.verify_claims.0.iter();
    let claims = claims.map(|(name, text)| (name.as_str().into(), text.as_str().into()));
    let settings = TokenSettings {
        in_username: config.from == TokenField::Username,
        claims: claims.collect(),
        acl_claim: config.acl_claim_name.as_str().into(),
        is_required: config.on_missing_jwt == OnMissing::Deny,
        disconnect_after_expire: config.disconnect_after_expire,
        nbf_leeway: config.nbf_leeway.0,
    };
    if !config.endpoint.is_empty() {
        let cache_ttl = config.refresh_interval.0;
        let (backend, request) = builder.keys(&config.endpoint, &config.http, cache_ttl)?;
        return Ok(Tokens::with_jwks(backend, request, settings));
    }
    let is_public = config.secret_file.is_empty() && config.secret.expose().is_empty();
    let (name, inline, file) = if is_public {
        (
            "public_key",
            config.public_key.clone(),
            &config.public_key_file,
        )
    } else {
        let secret = backends::resolve(&format!("{}.secret", builder.path), &config.secret)?;
        ("secret", secret, &config.secret_file)
    };
    let mut key = format!("{}.{name}", builder.path);
    let (text, file) = if file.is_empty() {
        (inline, "the value")
    } else if is_pem(file) {
        (file.clone(), "the inline PEM")
    } else {
        key.push_str("_file");
        (read(&key, file)?, file.as_str())
    };
    let secret = |bytes: &[u8]| secret_key(builder.path, bytes, config.allow_short_secret);
    let token_key = if is_public {
        TokenKey::public(&text)
    } else if config.secret_base64_encoded {
        TokenKey::decode_secret(&text).and_then(|bytes| secret(&bytes))
    } else {
        // Editors add a final line break.
        secret(text.trim_end_matches(['\r', '\n']).as_bytes())
    };
    let token_key = token_key.map_err(|error| anyhow!("`{key}`: {file} {error}"))?;
    Ok(Tokens::new(token_key, settings))
}

fn secret_key(authenticator: &str, bytes: &[u8], allows_short: bool) -> Result<TokenKey, KeyError> {
    match TokenKey::secret(bytes) {
        Err(KeyError::Short) if allows_short => TokenKey::short_secret(bytes).inspect(|_| {
            warn!(
                code = "jwt_secret_short",
                authenticator, "The JWT secret is shorter than 32 bytes"
            );
        }),
        key => key,
    }
}

/// Checks the ban and ACL files against `config`, which may lack a zone that they name.
///
/// # Errors
///
/// As [`load`].
pub(crate) fn check_files(config: &Config) -> anyhow::Result<()> {
    read_bans(config)?;
    for (index, source) in config.authorization.sources.iter().enumerate() {
        if source.enable && source.r#type == SourceType::File {
            read_rules(config, index)?;
        }
    }
    Ok(())
}

fn bans(config: &Config) -> anyhow::Result<Bans> {
    let (file, bans) = (&config.banned.file, read_bans(config)?);
    if !file.is_empty() {
        info!(code = "bans_read", file, bans = bans.len(), "Bans loaded");
    }
    Ok(bans)
}

fn read_bans(config: &Config) -> anyhow::Result<Bans> {
    let file = &config.banned.file;
    if file.is_empty() {
        return Ok(Bans::default());
    }
    let text = read("banned.file", file)?;
    let mut bans =
        Bans::parse(&text, Seed(0)).map_err(|errors| file_errors("banned.file", file, &errors))?;
    expand_zones(config, bans.conditions_mut()).context("`banned.file`")?;
    Ok(bans)
}

fn read(key: &str, file: &str) -> anyhow::Result<String> {
    let text = broker_config::read_regular_text(file);
    text.with_context(|| format!("`{key}`: can't read {file}"))
}

fn file_errors(key: &str, file: &str, errors: &[impl ToString]) -> anyhow::Error {
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    anyhow!("`{key}`: {file}: {}", errors.join("; "))
}

#[cfg(test)]
mod tests;
