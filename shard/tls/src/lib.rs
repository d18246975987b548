//! TLS for the listeners of a shard: bytes in, plain text and bytes out, no socket.
//!
//! A [`TlsAcceptor`] is made from [`TlsSettings`] away from the shards' threads, never changes, and
//! is shared by all of them; a reload makes another one, and connections live on with theirs. It
//! begins a [`TlsConnection`] for each client, which the runtime feeds with what the socket read.
//!
//! Wherever the settings have the path of a PEM file, the PEM text may stand in its place.
//!
//! Invariants: buffers are the caller's, and a connection keeps bytes only while a record or the
//! handshake is partial. A step that costs a signature is announced ([`Progress::HelloWaiting`])
//! and taken when the caller says so. Connections are `Send`: they follow their session's shard.
//!
//! Start with [`TlsConnection::receive`].
#![allow(clippy::disallowed_methods, reason = "reads certificates and keys")]

mod acceptor;
mod certificates;
mod client_rules;
mod client_verifier;
mod connection;
mod crl;
mod direction;
mod dtls;
mod ecdsa;
mod error;
mod files;
mod handshake;
mod hello;
mod limits;
mod list_source;
mod meeting;
mod ocsp;
mod peer;
mod private_key;
mod protection;
mod provider;
mod psk;
mod record;
mod refusal;
mod revocation;
mod secret;
mod secret_log;
mod settings;
mod signatures;
mod sm;
mod suites;
mod tickets;
mod traffic;
mod version1;
mod witness;
mod x509;

pub use acceptor::TlsAcceptor;
pub use connection::{Progress, TlsConnection};
pub use dtls::{DtlsAcceptor, DtlsHello, DtlsOutput, DtlsSession, DtlsState, random};
pub use error::{TlsError, TlsSettingsError};
pub use files::{file_label, read_certificates};
pub use list_source::{ListError, ListSource};
pub use meeting::{Meeting, Met, Side, TlsStream};
pub use ocsp::{OcspError, OcspQuestion, OcspValidity};
pub use peer::{ClientCertificate, Peer};
pub use settings::{
    CertificateFiles, ClientAuthorities, ClientCertificates, PskFormat, SessionTickets, SmSettings,
    Staple, TlsSettings, TlsVersion,
};
pub use signatures::{signature_schemes, verify_tls12_signature, verify_tls13_signature};
pub use sm::sm_provider;
