//! Listener addresses.

use core::fmt;
use core::net::SocketAddr;

use super::{Bind, Value};
use crate::node::Scalar;

/// Longest path that the kernel takes for a Unix socket, bytes.
const PATH_BYTES_MAX: usize = 107;

/// An address with a port, as in [`Bind`], or the path of a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListenAddress {
    /// An IP address and a port.
    Internet(SocketAddr),
    /// A Unix socket.
    Unix(String),
}

impl ListenAddress {
    /// The IP address and port; `None` for a Unix socket.
    #[must_use]
    pub const fn internet(&self) -> Option<SocketAddr> {
        match self {
            Self::Internet(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }
}

impl Value for ListenAddress {
    fn kind() -> String {
        format!(
            "{}, or the path of a Unix socket, such as `/run/skein/mqtt.sock`, of at most {PATH_BYTES_MAX} bytes",
            Bind::kind()
        )
    }

    fn parse(scalar: &Scalar) -> Option<Self> {
        let path = scalar.raw.trim();
        if path.starts_with('/') || path.starts_with("./") {
            let fits = path.len() <= PATH_BYTES_MAX && !path.ends_with('/');
            return fits.then(|| Self::Unix(path.to_owned()));
        }
        Bind::parse(scalar).map(|Bind(address)| Self::Internet(address))
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Internet(address) => address.fmt(f),
            Self::Unix(path) => path.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_a_unix_socket() {
        let parse = |text: &str| ListenAddress::parse(&Scalar::text(text));
        let socket = parse("/run/skein/mqtt.sock");
        let path = "/run/skein/mqtt.sock".to_owned();
        assert_eq!(socket, Some(ListenAddress::Unix(path)));
        let address = parse("1883").and_then(|address| address.internet());
        assert_eq!(address, "0.0.0.0:1883".parse().ok());
        let long = format!("/{}", "x".repeat(PATH_BYTES_MAX));
        for text in ["mqtt.sock", "/run/", &long] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
