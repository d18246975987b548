//! Who may connect and what clients may do, from the configuration and the files that it names.

mod addresses;
mod backends;
mod basis;
mod beginning;
mod check;
mod rights;

use core::time::Duration;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use broker_access::{
    Anonymous, AttributeRules, Authenticator, BackoffSettings, Bans, Chain, Check, Checks, Effect,
    Expression, Link, Passwords, Policy, PolicySettings, Purpose, TokenKey, TokenSettings, Tokens,
    UserKey, UserSource, Users,
};
use broker_backends::Backends;
use broker_config::value::{
    AnonymousClients, DenyAction, Mechanism, PasswordBackend, Permission, Silence, SourceType,
    TokenPlace, UserIdType, Verdict, is_pem,
};
use broker_config::{AuthenticationConfig, Config};
use broker_control::{AccessChain, DynamicAccess, Providers, Tenants};
use tracing::{info, warn};
use wire_message::Seed;

pub(crate) use backends::trust;
use backends::{Database, Place};
pub(crate) use basis::agree;
pub(crate) use beginning::begin;
pub(crate) use check::problems;
use rights::{acl_cache_excludes, name_listeners, rules_of, sources};

/// What decides about clients.
#[derive(Clone)]
pub(crate) struct Access {
    /// With the shards.
    pub(crate) policy: Arc<Policy>,
    /// On this side.
    pub(crate) access_chain: AccessChain,
}

/// Reads everything and starts what asks backends. `former` is what has held until now. Nothing has changed if that fails. The tables need no secret seed: clients look into them,
/// and nobody but the operator puts anything in.
///
/// # Errors
///
/// In one sentence which key names a file that can't be used, and why.
pub(crate) fn load(
    config: &Config,
    dynamic: &DynamicAccess,
    former: Option<&Policy>,
) -> anyhow::Result<Access> {
    let chain = config.authenticators();
    let chain = chain.filter(|(_, authentication)| authentication.enable);
    let mut backends = Backends::default();
    let attributes = attributes(config)?;
    let chain: Vec<_> = chain
        .map(|(path, authentication)| link(&path, authentication, &attributes, &mut backends))
        .collect::<Result<_, _>>()?;
    let chain = Chain::from_iter(chain);
    let listeners = config.listening();
    let open = listeners.filter(|listener| !listener.config.enable_authn);
    let cache = &config.authorization.cache;
    let settings = PolicySettings {
        anonymous: anonymous(config),
        authenticated: config.authentication.iter().any(|entry| entry.enable),
        own_chain_listeners: config.listeners_with_own_chain().map(Into::into).collect(),
        has_client_checks: chain.has_client_checks(),
        has_client_rules: chain.can_return_rules(),
        has_attributes: !attributes.is_empty(),
        open_listeners: open.map(|listener| listener.to_string().into()).collect(),
        bans: bans(config)?,
        sources: sources(config, &mut backends)?,
        no_match: match config.authorization.no_match {
            Permission::Allow => Effect::Allow,
            Permission::Deny => Effect::Deny,
        },
        deny_disconnects: config.authorization.deny_action == DenyAction::Disconnect,
        cached_decisions_max: Some(cache.max_size),
        cache_config: format!("{cache:?}").into(),
    };
    let policy = Policy::new(settings);
    let policy = match former {
        Some(former) => policy.after(former),
        None => policy,
    };
    let policy = Arc::new(policy.with_dynamic_acl(dynamic.rules.dynamic_acl()));
    Ok(Access {
        policy: Arc::clone(&policy),
        access_chain: AccessChain {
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
            hash_form: beginning::kept(config),
            attributes: Arc::new(attributes),
            tenants: Arc::new(tenants(config)),
            providers: Arc::new(providers(config)),
            hooks: None,
        },
    })
}

/// Everybody who is asked about clients, and those who could be.
fn providers(config: &Config) -> Providers {
    let mut providers = Providers::default();
    for (index, way) in config.authentication.iter().enumerate() {
        let (mechanism, key) = (way.mechanism, format!("authentication[{index}]"));
        let kind = if matches!(mechanism, Mechanism::Cinfo | Mechanism::Jwt) {
            mechanism.to_string()
        } else {
            format!("{mechanism}:{}", way.backend)
        };
        providers.add(Purpose::Authentication, &kind, &key, way.enable);
    }
    for (index, source) in config.authorization.sources.iter().enumerate() {
        let key = format!("authorization.sources[{index}]");
        let kind = source.r#type.to_string();
        providers.add(Purpose::Authorization, &kind, &key, source.enable);
    }
    providers
}

/// How what else is known of clients is made.
fn attributes(config: &Config) -> anyhow::Result<AttributeRules> {
    let mut rules = AttributeRules::default();
    for (index, attribute) in config.mqtt.client_attrs_init.iter().enumerate() {
        let added = rules.add(&attribute.set_as_attr, &attribute.expression);
        added.with_context(|| format!("`mqtt.client_attrs_init[{index}]`"))?;
    }
    let tenant = config.tenants.isolated_by();
    if let Some(name) = tenant.filter(|name| rules.is_client_chosen(name)) {
        bail!(
            "`tenants.isolate`: a client could choose its tenant, because `mqtt.client_attrs_init` computes `{name}` from \
             `clientid`, `protocol` or a user property; use the user name, the certificate or a token's claim"
        );
    }
    Ok(rules)
}

fn tenants(config: &Config) -> Tenants {
    match config.tenants.attribute.as_str() {
        "" => Tenants::default(),
        attribute => Tenants::new(attribute, config.tenants.settings()),
    }
}

/// From where clients come in that prove nothing.
pub(crate) fn anonymous(config: &Config) -> Anonymous {
    let authenticated = config.authentication.iter().any(|way| way.enable);
    match config.authentication_settings.allow_anonymous {
        AnonymousClients::Auto if authenticated => Anonymous::Nowhere,
        AnonymousClients::Auto | AnonymousClients::Loopback => Anonymous::Loopback,
        AnonymousClients::No => Anonymous::Nowhere,
        AnonymousClients::Yes => Anonymous::Anywhere,
    }
}

/// What wrong passwords cost.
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

/// An authenticator and for whom it is there.
fn link(
    path: &str,
    config: &AuthenticationConfig,
    attributes: &AttributeRules,
    backends: &mut Backends,
) -> anyhow::Result<Link> {
    let listeners = config.listeners.0.iter();
    Ok(Link {
        name: path.into(),
        precondition: precondition(&config.precondition, attributes)
            .with_context(|| format!("`{path}.precondition`"))?,
        listeners: listeners.map(|name| name.as_str().into()).collect(),
        authenticator: if config.mechanism == Mechanism::Cinfo {
            Authenticator::Checks(checks(path, config, attributes)?)
        } else {
            authenticator(path, config, backends)?
        },
    })
}

/// What has to be true of a client, if anything has.
fn precondition(text: &str, attributes: &AttributeRules) -> anyhow::Result<Option<Expression>> {
    if text.is_empty() {
        return Ok(None);
    }
    let expression = Expression::parse(text)?;
    let mut names = expression.attributes().into_iter();
    // Those that a token or a server brings come after it.
    if let Some(name) = names.find(|name| !attributes.defines(name)) {
        bail!("`client_attrs.{name}` is not defined in `mqtt.client_attrs_init`");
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
    backends: &mut Backends,
) -> anyhow::Result<Authenticator> {
    let mut place = Place {
        path,
        questions: &config.questions,
        purpose: Purpose::Authentication,
        backends,
    };
    if config.mechanism == Mechanism::Jwt {
        return Ok(Authenticator::Tokens(tokens(config, &mut place)?));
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
            let server = place.scram(&config.http, &config.password_hash_algorithm);
            return server.map(Authenticator::Scram);
        }
        PasswordBackend::Http => return place.http(&config.http).map(Authenticator::Backend),
        PasswordBackend::Ldap => return place.ldap(&config.ldap).map(Authenticator::Backend),
        PasswordBackend::MongoDb => {
            let hash = &config.password_hash_algorithm;
            let query = place.mongodb(&config.database, Some(hash));
            return query.map(Authenticator::Backend);
        }
        PasswordBackend::MySql => Database::MySql,
        PasswordBackend::PostgreSql => Database::PostgreSql,
        PasswordBackend::Redis => Database::Redis,
    };
    let hash = Some(&config.password_hash_algorithm);
    let query = place.database(kind, &config.database, hash);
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

fn tokens(config: &AuthenticationConfig, place: &mut Place<'_>) -> anyhow::Result<Tokens> {
    let claims = config.verify_claims.0.iter();
    let claims = claims.map(|(name, text)| (name.as_str().into(), text.as_str().into()));
    let settings = TokenSettings {
        in_username: config.from == TokenPlace::Username,
        claims: claims.collect(),
        acl_claim: config.acl_claim_name.as_str().into(),
        is_required: config.on_missing_jwt == Silence::Deny,
        disconnect_after_expire: config.disconnect_after_expire,
        nbf_leeway: config.nbf_leeway.0,
    };
    if !config.verify_claims.0.contains_key("aud") {
        warn!(
            code = "jwt_audience_unchecked",
            authenticator = place.path,
            "Tokens for any audience are accepted"
        );
    }
    if !config.endpoint.is_empty() {
        let lasts = config.refresh_interval.0;
        let (backend, request) = place.keys(&config.endpoint, &config.http, lasts)?;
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
        let secret = backends::resolve(&format!("{}.secret", place.path), &config.secret)?;
        ("secret", secret, &config.secret_file)
    };
    let mut key = format!("{}.{name}", place.path);
    let (text, file) = if file.is_empty() {
        (inline, "the value")
    } else if is_pem(file) {
        (file.clone(), "the inline PEM")
    } else {
        key.push_str("_file");
        (read(&key, file)?, file.as_str())
    };
    let token_key = if is_public {
        TokenKey::public(&text)
    } else if config.secret_base64_encoded {
        TokenKey::encoded_secret(&text)
    } else {
        // Editors end the last line.
        TokenKey::secret(text.trim_end_matches(['\r', '\n']).as_bytes())
    };
    let token_key = token_key.map_err(|error| anyhow!("`{key}`: {file} {error}"))?;
    Ok(Tokens::new(token_key, settings))
}

/// Whether files of bans and rules can be used with `config`: what lines in them name may be gone.
///
/// # Errors
///
/// As [`load`].
pub(crate) fn check_files(config: &Config) -> anyhow::Result<()> {
    bans_of(config)?;
    for (index, source) in config.authorization.sources.iter().enumerate() {
        if source.enable && source.r#type == SourceType::File {
            rules_of(config, index)?;
        }
    }
    Ok(())
}

fn bans(config: &Config) -> anyhow::Result<Bans> {
    let (file, bans) = (&config.banned.file, bans_of(config)?);
    if !file.is_empty() {
        info!(code = "bans_read", file, bans = bans.len(), "Bans loaded");
    }
    Ok(bans)
}

fn bans_of(config: &Config) -> anyhow::Result<Bans> {
    let file = &config.banned.file;
    if file.is_empty() {
        return Ok(Bans::default());
    }
    let text = read("banned.file", file)?;
    let mut bans =
        Bans::parse(&text, Seed(0)).map_err(|errors| mistakes("banned.file", file, &errors))?;
    name_listeners(config, bans.conditions_mut()).context("`banned.file`")?;
    Ok(bans)
}

fn read(key: &str, file: &str) -> anyhow::Result<String> {
    let text = broker_config::read_regular_text(file);
    text.with_context(|| format!("`{key}`: can't read {file}"))
}

fn mistakes(key: &str, file: &str, errors: &[impl ToString]) -> anyhow::Error {
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    anyhow!("`{key}`: {file}: {}", errors.join("; "))
}

#[cfg(test)]
mod tests;
