//! The TLS of a listener, from the configuration.

use std::path::PathBuf;

use broker_config::value::{PskFormat, TicketKeys, TlsVersion, Verify};
use broker_config::{ClusterConfig, SmConfig, SslOptionsConfig};
use shard_tls::{
    CertificateFiles, ClientAuthorities, ClientCertificates, SessionTickets, SmSettings, Staple,
    TicketKeyring, TlsSettings,
};

/// Maximum intermediate certificates in a peer's chain.
const NODE_CHAIN_DEPTH_MAX: u8 = 10;

/// The file with private key passphrases, if any.
pub(super) fn password_file(path: &str) -> Option<PathBuf> {
    (!path.is_empty()).then(|| path.into())
}

pub(super) fn tls_settings(
    options: &SslOptionsConfig,
    protocol: &str,
    ticket_keys: &TicketKeyring,
) -> TlsSettings {
    let files = |chain: &str, key: &str, ocsp: &str| CertificateFiles {
        chain: chain.into(),
        key: key.into(),
        staple: if ocsp.is_empty() {
            Staple::None
        } else {
            Staple::File(ocsp.into())
        },
    };
    let shared_keys = (!options.psk_file.is_empty()).then(|| PathBuf::from(&options.psk_file));
    let own = options
        .uses_certfile()
        .then(|| files(&options.certfile, &options.keyfile, &options.ocsp_file));
    let others = options.sni.iter();
    let others = others.map(|sni| files(&sni.certfile, &sni.keyfile, &sni.ocsp_file));
    let authorities = ClientAuthorities {
        roots: vec![PathBuf::from(&options.cacertfile)],
        revocation_lists: options.crlfiles.0.iter().map(PathBuf::from).collect(),
        chain_depth_max: options.depth,
    };
    let lifetime = options.ticket_lifetime.0;
    TlsSettings {
        listener: String::new(),
        // One expired certificate must not prevent startup. Clients reject it themselves.
        outdated_allowed: true,
        certificates: own.into_iter().chain(others).collect(),
        key_passwords: password_file(&options.password_file),
        crl_cache: None,
        key_log_enabled: !options.sslkeylogfile.is_empty(),
        shared_keys,
        psk_format: match options.psk_format {
            PskFormat::Hex => shard_tls::PskFormat::Hex,
            PskFormat::Text => shard_tls::PskFormat::Text,
        },
        client_certificates: match options.verify {
            Verify::None => ClientCertificates::Off,
            Verify::Peer if options.fail_if_no_peer_cert => {
                ClientCertificates::Required(authorities)
            }
            Verify::Peer => ClientCertificates::Optional(authorities),
        },
        versions: options.versions.0.iter().copied().map(version).collect(),
        suites: options.ciphers.0.clone(),
        protocols: match options.alpn_protocols.0.as_slice() {
            [any] if any == "*" => Vec::new(),
            others => [&[protocol.to_owned()], others].concat(),
        },
        tickets: match options.session_tickets {
            TicketKeys::Disabled => SessionTickets::Off,
            TicketKeys::KeyFile => SessionTickets::KeyFile {
                path: PathBuf::from(&options.ticket_keyfile),
                lifetime,
            },
            TicketKeys::OwnKeys => SessionTickets::OwnKeys { lifetime },
            TicketKeys::Shared => SessionTickets::Shared {
                keys: ticket_keys.clone(),
                lifetime,
            },
        },
        early_data: false,
        sm: options.has_sm().then(|| sm_settings(&options.sm)),
    }
}

fn sm_settings(sm: &SmConfig) -> SmSettings {
    let files = |chain: &str, key: &str| CertificateFiles {
        chain: chain.into(),
        key: key.into(),
        staple: Staple::None,
    };
    let has_encryption = !sm.enc_certfile.is_empty();
    SmSettings {
        signing: files(&sm.sign_certfile, &sm.sign_keyfile),
        encryption: has_encryption.then(|| files(&sm.enc_certfile, &sm.enc_keyfile)),
        roots: Vec::from_iter((!sm.cacertfile.is_empty()).then(|| PathBuf::from(&sm.cacertfile))),
        only: sm.only,
    }
}

/// The TLS settings for peer connections, if configured. An expired certificate does not prevent
/// startup: peers reject it, but clients are still served.
pub(super) fn peer_settings(config: &ClusterConfig) -> Option<TlsSettings> {
    let files = &config.tls;
    if config.key_file.is_empty() || files.certfile.is_empty() {
        return None;
    }
    let own = CertificateFiles {
        chain: (&files.certfile).into(),
        key: (&files.keyfile).into(),
        staple: Staple::None,
    };
    let authorities = ClientAuthorities {
        roots: vec![(&files.cacertfile).into()],
        revocation_lists: files.crlfiles.0.iter().map(PathBuf::from).collect(),
        chain_depth_max: NODE_CHAIN_DEPTH_MAX,
    };
    Some(TlsSettings {
        outdated_allowed: true,
        ..TlsSettings::for_peers(own, authorities)
    })
}

const fn version(version: TlsVersion) -> shard_tls::TlsVersion {
    match version {
        TlsVersion::Tls12 => shard_tls::TlsVersion::Tls12,
        TlsVersion::Tls13 => shard_tls::TlsVersion::Tls13,
    }
}
