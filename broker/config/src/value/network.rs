//! Ranges of addresses.

use core::fmt;
use core::net::IpAddr;

use ipnet::IpNet;

use super::Value;
use crate::node::Scalar;

/// A network such as `10.0.0.0/8`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(pub IpNet);

impl Value for Network {
    fn kind() -> String {
        "an address such as `10.1.2.3`, or a network such as `10.0.0.0/8`".to_owned()
    }

    fn parse(scalar: &Scalar) -> Option<Self> {
        let text = scalar.raw.trim();
        let alone = || text.parse::<IpAddr>().ok().map(IpNet::from);
        text.parse().ok().or_else(alone).map(Self)
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_alone_is_a_network_of_one() {
        let network = |text| Network::parse(&Scalar::text(text)).map(|network| network.to_string());
        assert_eq!(network("10.0.0.0/8").as_deref(), Some("10.0.0.0/8"));
        assert_eq!(network("::1").as_deref(), Some("::1/128"));
        for text in ["10.0.0.0/33", "localhost", ""] {
            assert_eq!(network(text), None, "{text}");
        }
    }
}
