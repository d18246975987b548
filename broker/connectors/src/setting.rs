//! The setting types that kinds share, and how settings are parsed and described.

mod schema;
mod templated;

pub use broker_values::{
    ByteCount, Interval, REDACTED, Secret, Tls, Verify, authority, host_and_port, hosts_and_ports,
    parse, redacted_json,
};
pub(crate) use schema::json_schema;
pub use templated::{Piece, Templated};
