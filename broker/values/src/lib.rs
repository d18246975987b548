//! Durations, sizes, secrets, server addresses and TLS settings, with one parser each.
//!
//! Invariant: neither `Debug`, serialization nor an error message reveals a secret.

mod address;
mod document;
mod error;
mod quantity;
mod secret;
mod tls;

pub use address::{
    Address, AddressError, authority, host_and_port, hosts_and_ports, lenient_address,
};
pub use document::{parse, redacted_json, string_schema};
pub use error::SettingError;
pub use quantity::{ByteCount, Interval};
pub use secret::{REDACTED, Secret};
pub use tls::{Pem, Tls, Verify};
pub use wire_text::is_empty_bundle;
