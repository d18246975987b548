//! Builds listener transports from the configuration, and reloads certificates when they change.

mod check;
mod fetched;
mod gateway;
mod secrets;
#[cfg(test)]
mod tests;
mod ticket_keys;
mod tls_settings;

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use broker_config::value::{AccessRule, CertificateName, List};
use broker_config::{
    ApiConfig, ClusterConfig, Config, Listener, ListenerKind, QuicOptionsConfig, SslOptionsConfig,
    WebSocketConfig,
};
use broker_control::Expiry;
use shard_runtime::{AccessRules, SharedDtls, SharedTls, TransportSettings, WebSocketTransport};
use shard_tls::{
    CertificateFiles, SessionTickets, Staple, TicketKeyring, TlsAcceptor, TlsSettings,
    TlsSettingsError, TlsVersion,
};
use tracing::{info, warn};
use wire_framing::{Origins, WebSocketSettings};

use crate::file_watch::FileWatch;
use crate::ocsp::OcspTarget;
use crate::revocation_lists;
pub(crate) use check::problems;
use fetched::fetched_staples;
use ticket_keys::StoredKeyring;
use tls_settings::{password_file, peer_settings, tls_settings};

/// How long before a long-lived certificate expires the warnings start.
const EXPIRY_NOTICE: Duration = Duration::from_hours(14 * 24);

/// Time between expiry warnings.
const WARNING_INTERVAL: Duration = Duration::from_hours(24);

/// The pseudo listener name of the API.
const API: &str = "api";

/// The pseudo listener name of peer connections.
const CLUSTER: &str = "cluster";

/// The TLS configurations of the listeners, the API and the cluster, with their source files.
#[derive(Default)]
pub(crate) struct Certificates {
    watched: Vec<Watched>,
    tickets: StoredKeyring,
}

/// A TLS configuration whose files are polled for changes.
#[derive(Clone)]
struct Watched {
    /// A listener's name, [`API`] or [`CLUSTER`].
    listener: String,
    /// The listener's options, to detect changes on reload.
    options: Option<SslOptionsConfig>,
    /// A change of these needs a new acceptor, because 0-RTT relies on the limits of the previous connection (RFC 9000
    /// section 7.4.1).
    quic_options: Option<QuicOptionsConfig>,
    settings: TlsSettings,
    tls: SharedTls,
    /// The acceptor of a DTLS listener, built from the same files.
    dtls: Option<SharedDtls>,
    files: FileWatch,
    /// Certificates whose OCSP responses are fetched.
    ocsp_targets: Vec<OcspTarget>,
    /// When the last expiry warning was logged.
    warned_at: Option<SystemTime>,
}

/// The transports of all enabled listeners, in order. Unchanged TLS state is reused from `former`.
///
/// # Errors
///
/// If a listener's certificates or gateway settings are unusable.
pub(crate) fn transports(
    config: &Config,
    former: Option<&Certificates>,
) -> anyhow::Result<(Vec<TransportSettings>, Certificates)> {
    let mut certificates = Certificates {
        watched: Vec::new(),
        tickets: former.map_or_default(|it| it.tickets.clone()),
    };
    certificates.watch_api(&config.api, former)?;
    certificates.watch_cluster(&config.cluster, former)?;
    let transports = config
        .listening()
        .map(|listener| certificates.transport(listener, former, Path::new(&config.node.data_dir)))
        .collect::<Result<_, _>>()?;
    Ok((transports, certificates))
}

/// Checks the certificates of the API and the cluster.
///
/// # Errors
///
/// If they cannot be loaded.
pub(crate) fn check_api_and_cluster(config: &Config) -> anyhow::Result<()> {
    let mut certificates = Certificates::default();
    certificates.watch_api(&config.api, None)?;
    certificates.watch_cluster(&config.cluster, None)
}

impl Certificates {
    fn transport(
        &mut self,
        listener: &Listener,
        former: Option<&Self>,
        data_dir: &Path,
    ) -> anyhow::Result<TransportSettings> {
        let tls = listener.ssl_options.as_ref();
        let protocol = if listener.websocket.is_some() {
            "http/1.1"
        } else if let Some(gateway) = &listener.gateway {
            broker_config::GATEWAYS[gateway.number].name
        } else {
            "mqtt"
        };
        let name = listener.to_string();
        let former = former.and_then(|former| former.of(&name));
        let tls = tls.map(|options| self.watch(listener, (options, protocol), former, data_dir));
        let config = &listener.config;
        Ok(TransportSettings {
            proxy_protocol: config.proxy_protocol,
            trusted_proxies: config
                .trusted_proxies
                .0
                .iter()
                .map(|network| network.0)
                .collect(),
            access: access_rules(&config.access_rules),
            uid_as_username: config.peer_uid_as_username,
            tls: tls.transpose()?,
            gateway: self.gateway(listener)?,
            web_socket: listener
                .websocket
                .as_ref()
                .map(|options| WebSocketTransport::new(web_socket(options, listener))),
            username: certificate_name(config.peer_cert_as_username),
            client_id: certificate_name(config.peer_cert_as_clientid),
        })
    }

    /// Loads a listener's TLS files, or reuses `former`, and registers them for polling.
    fn watch(
        &mut self,
        listener: &Listener,
        (options, protocol): (&SslOptionsConfig, &str),
        former: Option<&Watched>,
        data_dir: &Path,
    ) -> anyhow::Result<SharedTls> {
        if let Some(former) = former.filter(|former| former.options.as_ref() == Some(options))
            && former.quic_options == listener.quic_options
        {
            self.watched.push(former.clone());
            return Ok(former.tls.clone());
        }
        let key = || format!("`{}`", listener.tls_path());
        let key_log = crate::logging::check_regular(Path::new(&options.sslkeylogfile));
        key_log.with_context(|| format!("`{}.sslkeylogfile`", listener.tls_path()))?;
        let mut settings = tls_settings(options, protocol, &self.tickets.keys);
        settings.early_data = listener.quic_options.iter().any(|it| it.early_data);
        if let SessionTickets::KeyFile { lifetime, .. } = settings.tickets
            && listener.ignores_ticket_keyfile()
        {
            settings.tickets = SessionTickets::OwnKeys { lifetime };
        }
        settings.listener = listener.to_string();
        if listener.quic_options.is_some() && settings.versions.contains(&TlsVersion::Tls13) {
            // QUIC uses only TLS 1.3 (RFC 9001 section 4.2), so it needs no TLS 1.2 suites.
            settings.versions = vec![TlsVersion::Tls13];
        }
        let ocsp_targets = fetched_staples(options, &mut settings, data_dir).with_context(key)?;
        settings.crl_cache = options
            .enable_crl_check
            .then(|| revocation_lists::folder(data_dir, &listener.to_string()));
        let read = Watched::read(listener.to_string(), settings, former).with_context(key)?;
        let tls = read.tls.clone();
        let dtls = (listener.kind == ListenerKind::Dtls).then(|| read.read_dtls());
        let watched = Watched {
            dtls: dtls.transpose().with_context(key)?,
            options: Some(options.clone()),
            quic_options: listener.quic_options.clone(),
            ocsp_targets,
            ..read
        };
        watched.warn_of_secrets();
        self.watched.push(watched);
        Ok(tls)
    }

    /// Loads the API's certificate, whose paths are fixed until a restart.
    fn watch_api(&mut self, config: &ApiConfig, former: Option<&Self>) -> anyhow::Result<()> {
        let files = &config.ssl_options;
        if let Some(former) = former {
            self.watched.extend(former.of(API).cloned());
        } else if config.enable && !files.certfile.is_empty() {
            let mut settings = TlsSettings::new(CertificateFiles {
                chain: (&files.certfile).into(),
                key: (&files.keyfile).into(),
                staple: Staple::None,
            });
            settings.protocols = vec!["http/1.1".to_owned()];
            settings.key_passwords = password_file(&files.password_file);
            // An expired API certificate must not keep the broker from serving clients.
            settings.outdated_allowed = true;
            let read = Watched::read(API.to_owned(), settings, None);
            self.watched.push(read.context("`api.ssl_options`")?);
        }
        Ok(())
    }

    fn watch_cluster(
        &mut self,
        config: &ClusterConfig,
        former: Option<&Self>,
    ) -> anyhow::Result<()> {
        let Some(settings) = peer_settings(config) else {
            return Ok(());
        };
        let former = former.and_then(|former| former.of(CLUSTER));
        self.watched.push(match former {
            Some(former) if former.settings == settings => former.clone(),
            _ => Watched::read(CLUSTER.to_owned(), settings, former).context("`cluster.tls`")?,
        });
        Ok(())
    }

    fn of(&self, listener: &str) -> Option<&Watched> {
        self.watched.iter().find(|tls| tls.listener == listener)
    }

    /// The API's TLS configuration, if any.
    pub(crate) fn api(&self) -> Option<SharedTls> {
        self.of(API).map(|api| api.tls.clone())
    }

    /// The TLS configuration for peer connections, if any.
    pub(crate) fn cluster(&self) -> Option<SharedTls> {
        self.of(CLUSTER).map(|cluster| cluster.tls.clone())
    }

    /// Loads the stored session ticket keys and creates the missing ones, at startup.
    pub(crate) async fn load_ticket_keys(&mut self, data_dir: &str) {
        self.tickets.load(Path::new(data_dir));
        self.rotate_ticket_keys().await;
    }

    /// The session ticket keys that the listeners share.
    pub(crate) fn ticket_keys(&self) -> TicketKeyring {
        self.tickets.keys.clone()
    }

    /// Rotates and stores the session ticket keys that the listeners share.
    pub(crate) async fn rotate_ticket_keys(&mut self) {
        let lifetime = |watched: &Watched| match watched.settings.tickets {
            SessionTickets::Shared { lifetime, .. } => Some(lifetime),
            SessionTickets::Off
            | SessionTickets::OwnKeys { .. }
            | SessionTickets::KeyFile { .. } => None,
        };
        let lifetimes: Vec<_> = self.watched.iter().filter_map(lifetime).collect();
        self.tickets.rotate(&lifetimes).await;
    }

    /// The validity periods of all certificates and CRL files.
    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        self.watched.iter().flat_map(Watched::expiries).collect()
    }

    /// The files of each listener.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, &FileWatch)> {
        self.watched.iter().map(|it| (&*it.listener, &it.files))
    }

    /// The certificates that need OCSP responses.
    pub(crate) fn ocsp_targets(&self) -> impl Iterator<Item = OcspTarget> {
        let watched = self.watched.iter();
        watched.flat_map(|watched| watched.ocsp_targets.iter().cloned())
    }

    /// Reloads `all` certificates, or those with changed files or an expired OCSP response.
    /// Unusable files change nothing. Returns whether the cluster's certificates were among them.
    pub(crate) fn renew(&mut self, all: bool) -> bool {
        let (now, mut has_cluster) = (SystemTime::now(), false);
        for watched in &mut self.watched {
            if all {
                watched.files = FileWatch::new(watched.settings.files());
            }
            let end = watched.tls.current().staples_until();
            let is_stale = end.is_some_and(|end| end < now) && watched.files.problem().is_none();
            if all || watched.files.poll(Instant::now()) || is_stale {
                watched.renew();
                has_cluster |= watched.listener == CLUSTER;
            }
            watched.warn_of_expiry(now);
        }
        has_cluster
    }
}

impl Watched {
    /// Loads the files of `settings`, as the successor of `former` if there is one.
    fn read(
        listener: String,
        settings: TlsSettings,
        former: Option<&Self>,
    ) -> Result<Self, TlsSettingsError> {
        let files = FileWatch::new(settings.files());
        let now = SystemTime::now();
        let acceptor = match former {
            Some(former) => former.reload(&settings, now),
            None => TlsAcceptor::new(&settings, now),
        }?;
        warn_of_staples(&listener, &acceptor);
        Ok(Self {
            listener,
            options: None,
            quic_options: None,
            settings,
            tls: SharedTls::new(acceptor),
            dtls: None,
            files,
            ocsp_targets: Vec::new(),
            warned_at: None,
        })
    }

    fn expiries(&self) -> Vec<Expiry> {
        let tls = self.tls.current();
        let expiry = |is_crl, validity| Expiry {
            listener: self.listener.as_str().into(),
            is_crl,
            validity,
        };
        let certificates = tls.certificate_validities().map(|it| expiry(false, it));
        certificates
            .chain(tls.crl_validities().map(|it| expiry(true, it)))
            .collect()
    }

    /// Warns once a day about a certificate that has expired or soon will.
    fn warn_of_expiry(&mut self, now: SystemTime) {
        let has_warned = self
            .warned_at
            .is_some_and(|warned_at| warned_at + WARNING_INTERVAL > now);
        let near = self
            .expiries()
            .into_iter()
            .filter(|it| !it.is_crl && it.is_near(now, EXPIRY_NOTICE));
        if !has_warned && let Some(left) = near.map(|it| it.left(now)).min() {
            self.warned_at = Some(now);
            let hours_left = left.as_secs() / 3600;
            warn!(
                code = "certificate_expires",
                listener = self.listener,
                hours_left,
                "A certificate is about to expire; clients will then reject it"
            );
        }
    }

    /// Builds a new acceptor. An expired certificate never replaces a valid one.
    fn reload(
        &self,
        settings: &TlsSettings,
        now: SystemTime,
    ) -> Result<TlsAcceptor, TlsSettingsError> {
        let current = self.tls.current();
        let settings = TlsSettings {
            outdated_allowed: current.is_outdated(now),
            ..settings.clone()
        };
        current.reload(&settings, now)
    }

    fn renew(&mut self) {
        let read = self.reload(&self.settings, SystemTime::now());
        match read.and_then(|acceptor| self.renew_dtls(acceptor)) {
            Ok(acceptor) => {
                warn_of_staples(&self.listener, &acceptor);
                self.files.record(None, Instant::now());
                self.write_secrets();
                self.tls.replace(acceptor);
                info!(
                    code = "certificates_read",
                    listener = self.listener,
                    "Certificates reloaded; they apply to new connections"
                );
            }
            Err(error) => {
                if !self.files.record(Some(&error.to_string()), Instant::now()) {
                    return;
                }
                warn!(code = "certificates_refused", listener = self.listener, %error, "Changed certificates can't be used; the previous \
                 ones stay in use");
            }
        }
    }
}

/// Warns about OCSP responses that are not stapled.
fn warn_of_staples(listener: &str, acceptor: &TlsAcceptor) {
    for (path, error) in acceptor.rejected_staples() {
        let file = path.display();
        warn!(code = "ocsp_unusable", listener, %file, %error, "An OCSP response is unusable and is not stapled");
    }
}

fn access_rules(List(rules): &List<AccessRule>) -> AccessRules {
    let rule = |rule: &AccessRule| shard_runtime::AccessRule {
        allows: rule.allows,
        network: rule.network.map(|network| network.0),
    };
    AccessRules(rules.iter().map(rule).collect())
}

fn web_socket(options: &WebSocketConfig, listener: &Listener) -> WebSocketSettings {
    let List(subprotocols) = &options.supported_subprotocols;
    let frame_bytes_max = options
        .max_frame_size
        .finite()
        .map_or(u64::MAX, |bytes| bytes.0);
    WebSocketSettings {
        path: options.mqtt_path.clone(),
        subprotocols: subprotocols.clone(),
        subprotocol_required: options.fail_if_no_subprotocol,
        origins: Origins {
            allowed: options.check_origins.0.clone(),
            absent_allowed: options.allow_origin_absence || !options.check_origin_enable,
            others_allowed: !options.check_origin_enable,
        },
        proxies_trusted: options.proxy_hops,
        address_header: options.proxy_address_header.clone(),
        port_header: options.proxy_port_header.clone(),
        frame_bytes_max,
        message_bytes_max: frame_bytes_max,
        compression: options.compress,
        text_allowed: listener.gateway.is_some(),
        ..WebSocketSettings::default()
    }
}

const fn certificate_name(name: CertificateName) -> Option<shard_runtime::CertificateName> {
    match name {
        CertificateName::AlternativeName => Some(shard_runtime::CertificateName::AlternativeName),
        CertificateName::CommonName => Some(shard_runtime::CertificateName::CommonName),
        CertificateName::Disabled => None,
        CertificateName::Fingerprint => Some(shard_runtime::CertificateName::Fingerprint),
        CertificateName::Subject => Some(shard_runtime::CertificateName::Subject),
    }
}
