//! Where a node listens, and where the others reach it.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use anyhow::{Context as _, ensure};
use broker_config::ClusterConfig;
use broker_config::value::HostPort;

/// The address of `cluster.bind`. It may wait for DNS.
pub(crate) fn bind(config: &ClusterConfig) -> anyhow::Result<SocketAddr> {
    match &config.bind {
        HostPort::Address(address) => Ok(*address),
        HostPort::Name(host, port) => {
            resolve((host.as_str(), *port), true).with_context(|| format!("`cluster.bind`: {host}"))
        }
    }
}

/// The address of `cluster.advertise`, if it is set. It may wait for DNS.
pub(crate) fn advertised(
    config: &ClusterConfig,
    bind: SocketAddr,
) -> anyhow::Result<Option<SocketAddr>> {
    let (text, is_ipv4) = (config.advertise.as_str(), bind.is_ipv4());
    if text.is_empty() {
        return Ok(None);
    }
    let has_port = text.contains(':') && text.parse::<IpAddr>().is_err();
    let address = if has_port {
        resolve(text, is_ipv4)
    } else {
        resolve((text, bind.port()), is_ipv4)
    };
    let address = address.with_context(|| format!("`cluster.advertise`: {text}"))?;
    ensure!(
        !address.ip().is_unspecified(),
        "`cluster.advertise`: other nodes can't reach {address}"
    );
    Ok(Some(address))
}

/// The first address of the preferred family, or else the first.
fn resolve(name: impl ToSocketAddrs, prefers_ipv4: bool) -> anyhow::Result<SocketAddr> {
    let addresses = name.to_socket_addrs()?;
    addresses
        .min_by_key(|address| address.is_ipv4() != prefers_ipv4)
        .context("the name resolves to no address")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertised_port_defaults_to_the_bound_one() {
        let mut config = broker_config::load(None, []).unwrap().config.cluster;
        config.bind = HostPort::Name("localhost".to_owned(), 7);
        let bind = bind(&config).unwrap();
        assert_eq!(bind.to_string(), "127.0.0.1:7");
        for (text, expected) in [
            ("localhost", Some("127.0.0.1:7")),
            ("10.0.0.1:8", Some("10.0.0.1:8")),
            ("::1", Some("[::1]:7")),
            ("0.0.0.0", None),
            ("10.0.0.1:x", None),
        ] {
            config.advertise = text.to_owned();
            let address = advertised(&config, bind)
                .ok()
                .flatten()
                .map(|it| it.to_string());
            assert_eq!(address.as_deref(), expected);
        }
    }
}
