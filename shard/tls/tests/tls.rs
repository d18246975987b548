//! Connections of this crate with clients of rustls and of OpenSSL.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::print_stdout,
    deprecated,
    reason = "tests fail by panicking, write files, tell figures, and use ring"
)]

#[path = "tls/authority.rs"]
mod authority;
#[path = "tls/client.rs"]
mod client;
#[path = "tls/client_certificates.rs"]
mod client_certificates;
#[path = "tls/corpus.rs"]
mod corpus;
#[path = "tls/echo.rs"]
mod echo;
#[path = "tls/fetched_lists.rs"]
mod fetched_lists;
#[path = "tls/forger.rs"]
mod forger;
#[path = "tls/handshakes.rs"]
mod handshakes;
#[path = "tls/key_passwords.rs"]
mod key_passwords;
#[path = "tls/legacy.rs"]
mod legacy;
#[path = "tls/meetings.rs"]
mod meetings;
#[path = "tls/memory.rs"]
mod memory;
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
#[path = "tls/several_lists.rs"]
mod several_lists;
#[path = "tls/sm.rs"]
mod sm;
#[path = "tls/sm_authority.rs"]
mod sm_authority;
#[path = "tls/strange_records.rs"]
mod strange_records;
#[path = "tls/tlcp.rs"]
mod tlcp;
#[path = "tls/tlcp_client.rs"]
mod tlcp_client;
#[path = "tls/tlcp_play.rs"]
mod tlcp_play;
