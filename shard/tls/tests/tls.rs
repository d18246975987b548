//! Integration tests against rustls and OpenSSL clients.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::print_stdout,
    deprecated,
    reason = "tests fail by panicking, write files, print measurements, and use ring"
)]

#[path = "tls/authority.rs"]
mod authority;
#[path = "tls/client.rs"]
mod client;
#[path = "tls/client_certificates.rs"]
mod client_certificates;
#[path = "tls/corpus.rs"]
mod corpus;
#[path = "tls/crl_cache.rs"]
mod crl_cache;
#[path = "tls/echo.rs"]
mod echo;
#[path = "tls/forger.rs"]
mod forger;
#[path = "tls/handshakes.rs"]
mod handshakes;
#[path = "tls/key_passwords.rs"]
mod key_passwords;
#[path = "tls/legacy.rs"]
mod legacy;
#[path = "tls/memory.rs"]
mod memory;
#[path = "tls/multiple_crls.rs"]
mod multiple_crls;
#[path = "tls/mutual.rs"]
mod mutual;
#[path = "tls/openssl.rs"]
mod openssl;
#[path = "tls/play.rs"]
mod play;
#[path = "tls/psk.rs"]
mod psk;
#[path = "tls/records.rs"]
mod records;
#[path = "tls/resumption.rs"]
mod resumption;
#[path = "tls/saved_files.rs"]
mod saved_files;
#[path = "tls/secrets.rs"]
mod secrets;
#[path = "tls/settings.rs"]
mod settings;
#[path = "tls/sm.rs"]
mod sm;
#[path = "tls/sm_authority.rs"]
mod sm_authority;
#[path = "tls/tlcp.rs"]
mod tlcp;
#[path = "tls/tlcp_client.rs"]
mod tlcp_client;
#[path = "tls/tlcp_play.rs"]
mod tlcp_play;
#[path = "tls/unusual_records.rs"]
mod unusual_records;
