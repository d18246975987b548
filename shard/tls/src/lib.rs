//! Sans-I/O TLS for the listeners of a shard.
//!
//! A [`TlsAcceptor`] is built from [`TlsSettings`] outside the shards, is immutable, and is shared by all of them. A
//! reload builds a new one without affecting existing connections. The acceptor creates a [`TlsConnection`] for each
//! client, to which the runtime passes the bytes from the socket.
//!
//! Every path of a PEM file in the settings may be inline PEM text instead.
//!
//! Invariants: the caller owns the buffers, and a connection holds input only while a record or the handshake is
//! incomplete. Steps that cost a signature are deferred ([`Progress::HelloWaiting`]) until the caller allows them.
//! Connections are `Send`, so they can be handed over to their session's home shard.
//!
//! Start with [`TlsConnection::receive`].
#![allow(clippy::disallowed_methods, reason = "reads certificates and keys")]

mod acceptor;
mod certificates;
mod chain_serials;
mod client_policy;
mod client_verifier;
mod connection;
mod crl;
mod crl_source;
mod direction;
mod dtls;
mod ecdsa;
mod error;
mod fatal;
mod files;
mod handshake;
mod hello;
mod hooks;
mod legacy;
mod limits;
mod mutual;
mod ocsp;
mod offer;
mod peer;
mod pipe;
mod private_key;
mod protection;
mod provider;
mod psk;
mod reader;
mod record;
mod record_limit;
mod revocation;
mod secret;
mod secret_log;
mod settings;
mod signatures;
mod sm;
mod suites;
mod summary;
mod tickets;
mod traffic;
mod trust_store;
mod version1;
mod x509;

pub use acceptor::TlsAcceptor;
pub use chain_serials::ChainSerials;
pub use connection::{Progress, TlsConnection};
pub use crl_source::{CrlDownloadError, CrlSource};
pub use dtls::{DtlsAcceptor, DtlsHello, DtlsOutput, DtlsSession, DtlsState, random};
pub use error::{TlsError, TlsSettingsError};
pub use files::{file_label, read_certificates};
pub use mutual::{MutualHandshake, MutualSession, Side, TlsStream};
pub use ocsp::{OcspError, OcspQuery, OcspValidity};
pub use peer::{ClientCertificate, Peer};
pub use settings::{
    CertificateFiles, ClientAuthorities, ClientCertificates, PskFormat, SessionTickets, SmSettings,
    Staple, TlsSettings, TlsVersion,
};
pub use signatures::{signature_schemes, verify_tls12_signature, verify_tls13_signature};
pub use sm::sm_provider;
pub use summary::CertificateSummary;
pub use tickets::{InvalidTicketKeys, TicketKeyring};
