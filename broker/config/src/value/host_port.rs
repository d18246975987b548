//! Addresses that may have a host name.

use core::fmt;
use core::net::SocketAddr;

use super::{Bind, Value};
use crate::node::Scalar;

/// Like [`Bind`], or a host name with a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostPort {
    /// An IP address with a port.
    Address(SocketAddr),
    /// A host name and a port.
    Name(String, u16),
}

impl Value for HostPort {
    fn kind() -> String {
        "an address or a host name with a port, such as `\"10.0.0.1:7946\"`, or a port alone"
            .to_owned()
    }

    fn parse(scalar: &Scalar) -> Option<Self> {
        if let Some(Bind(address)) = Bind::parse(scalar) {
            return Some(Self::Address(address));
        }
        let (host, port) = scalar.raw.trim().rsplit_once(':')?;
        let is_name = host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
            && host.bytes().any(|byte| byte.is_ascii_alphabetic());
        is_name.then_some(Self::Name(host.to_owned(), port.parse().ok()?))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(host, port) => write!(f, "{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_needs_a_port() {
        let parse = |text| HostPort::parse(&Scalar::text(text)).map(|it| it.to_string());
        assert_eq!(parse("7946").as_deref(), Some("0.0.0.0:7946"));
        assert_eq!(parse("skein-0.skein:1").as_deref(), Some("skein-0.skein:1"));
        for text in ["skein", "1.2.3:4", "a b:1", "a:70000", ""] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
