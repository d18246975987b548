//! From hosts and URLs to addresses, names and a transport.

use std::net::{SocketAddr, ToSocketAddrs as _};

use anyhow::{Context as _, ensure};
use loadgen_plan::{Target, TransportChoices};

use crate::command_line::{BrokerOptions, TransportOptions};

/// The components of a broker host or URL.
#[derive(Clone, Debug, PartialEq, Eq)]
struct BrokerUrl<'a> {
    scheme: Option<&'a str>,
    /// Name or address, with a port or without.
    host: &'a str,
    path: Option<&'a str>,
}

/// Resolves brokers and transport. Options take precedence over URLs, and both over `file`.
pub(super) fn target(
    of: &BrokerOptions,
    transport: &TransportOptions,
    file: TransportChoices,
) -> anyhow::Result<Target> {
    let urls = of.host.iter().map(|text| split_url(text));
    let urls = urls.collect::<anyhow::Result<Vec<_>>>()?;
    let first = urls.first().context("no broker to connect to")?;
    let is_alike = |other: &BrokerUrl<'_>| (other.scheme, other.path) == (first.scheme, first.path);
    ensure!(
        urls.iter().all(is_alike),
        "all broker URLs must have the same scheme and path"
    );
    let choices = transport.choices().over(choices(first)?).over(file);
    let transport = choices.resolve()?;
    let default_port = match first.scheme {
        // WebSocket URLs default to the HTTP ports.
        Some("ws") => 80,
        Some("wss") => 443,
        _ => transport.default_port(),
    };
    let port = of.port.unwrap_or(default_port);
    let hosts = urls.iter().map(|url| url.host);
    Ok(Target {
        partition: None,
        brokers: resolve(hosts.clone(), port)?,
        names: hosts.map(|host| name(host).to_owned()).collect(),
        transport,
        sources: of.source,
        raw: of.raw,
    })
}

fn split_url(text: &str) -> anyhow::Result<BrokerUrl<'_>> {
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, rest)) => (Some(scheme), rest),
        None => (None, text),
    };
    let (host, path) = match rest.find('/') {
        Some(at) => (&rest[..at], Some(&rest[at..])),
        None => (rest, None),
    };
    ensure!(
        !host.contains('@'),
        "credentials in URLs are not supported: use --username and --password"
    );
    Ok(BrokerUrl { scheme, host, path })
}

/// The transport options that a URL implies.
fn choices(of: &BrokerUrl<'_>) -> anyhow::Result<TransportChoices> {
    let (ssl, ws) = match of.scheme {
        None => (None, None),
        Some("mqtt" | "tcp") => (Some(false), Some(false)),
        Some("mqtts" | "ssl" | "tls" | "quic" | "mqtt-quic") => (Some(true), Some(false)),
        Some("ws") => (Some(false), Some(true)),
        Some("wss") => (Some(true), Some(true)),
        Some(other) => anyhow::bail!("a broker's URL is mqtt, mqtts, ws, wss or quic, not {other}"),
    };
    let is_quic = |scheme| matches!(scheme, "quic" | "mqtt-quic");
    let path = of.path.filter(|path| ws == Some(true) || *path != "/");
    Ok(TransportChoices {
        ssl,
        ws,
        quic: of.scheme.map(is_quic),
        path: path.map(str::to_owned),
        ..TransportChoices::default()
    })
}

/// Resolves each host to its first address, preferring IPv4.
fn resolve<'a>(hosts: impl Iterator<Item = &'a str>, port: u16) -> anyhow::Result<Vec<SocketAddr>> {
    let first = |host: &str| {
        let found: Vec<SocketAddr> = if has_port(host) {
            host.to_socket_addrs()
        } else {
            (name(host), port).to_socket_addrs()
        }
        .with_context(|| format!("look up host {host}"))?
        .collect();
        let first = found.iter().find(|found| found.is_ipv4());
        let first = first.or(found.first()).copied();
        first.with_context(|| format!("host {host} has no address"))
    };
    hosts.map(first).collect()
}

/// The host without port and brackets.
fn name(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, _)) if has_port(host) => name,
        _ => host,
    };
    name.trim_start_matches('[').trim_end_matches(']')
}

/// `name:1883`, `1.2.3.4:1883` or `[::1]:1883`, not `::1`.
fn has_port(host: &str) -> bool {
    let plain = host.matches(':').count() == 1;
    plain || host.starts_with('[') && host.contains("]:")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    #[command(disable_help_flag = true)]
    struct Arguments {
        #[command(flatten)]
        broker: BrokerOptions,
        #[command(flatten)]
        transport: TransportOptions,
    }

    fn read(arguments: &str) -> Result<Target, String> {
        let arguments =
            Arguments::try_parse_from(format!("x {arguments}").split_whitespace()).unwrap();
        let file = TransportChoices::default();
        let target = target(&arguments.broker, &arguments.transport, file);
        target.map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn hosts_may_bring_their_ports() {
        let hosts = ["127.0.0.1", "127.0.0.2:1884", "::1", "[::1]", "[::1]:9"];
        let found = resolve(hosts.into_iter(), 7).unwrap();
        let texts: Vec<_> = found.iter().map(ToString::to_string).collect();
        let expected = [
            "127.0.0.1:7",
            "127.0.0.2:1884",
            "[::1]:7",
            "[::1]:7",
            "[::1]:9",
        ];
        assert_eq!(texts, expected);
        assert_eq!(
            hosts.map(name),
            ["127.0.0.1", "127.0.0.2", "::1", "::1", "::1"]
        );
        assert!(resolve(["127.0.0.1:x"].into_iter(), 7).is_err());
    }

    #[test]
    fn a_url_says_how_to_reach_the_broker() {
        let port = |arguments| read(arguments).unwrap().brokers[0].port();
        assert_eq!(port("-h mqtt://127.0.0.1"), 1883);
        assert_eq!(port("-h mqtts://127.0.0.1"), 8883);
        assert_eq!(port("--url ws://127.0.0.1/"), 80);
        assert_eq!(port("-h wss://127.0.0.1:9443/mqtt"), 9443);
        assert_eq!(port("-h mqtts://127.0.0.1 -p 7"), 7);
        assert_eq!(port("-h quic://127.0.0.1"), 14567);
        let target = read("-h wss://127.0.0.1/a/b?c=d").unwrap();
        assert_eq!(target.transport.web_socket.as_deref(), Some("/a/b?c=d"));
        assert!(target.transport.tls.is_some());
        assert_eq!(target.names, ["127.0.0.1"]);
    }

    #[test]
    fn options_override_the_url() {
        let target = read("--ws --cafile ca.pem").unwrap();
        assert_eq!(target.brokers[0].port(), 8084);
        assert_eq!(target.transport.web_socket.as_deref(), Some("/mqtt"));
        let target = read("-h mqtt://127.0.0.1 --ssl").unwrap();
        assert_eq!(target.brokers[0].port(), 8883);
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for (arguments, reason) in [
            (
                "-h http://127.0.0.1",
                "a broker's URL is mqtt, mqtts, ws, wss or quic, not http",
            ),
            (
                "-h mqtt://a:b@127.0.0.1",
                "credentials in URLs are not supported: use --username and --password",
            ),
            (
                "-h mqtts://127.0.0.1,ws://127.0.0.2",
                "all broker URLs must have the same scheme and path",
            ),
            ("-h mqtt://127.0.0.1/topic", "`path` requires `ws`"),
            ("--cert a.pem", "`cert` requires `key`"),
        ] {
            assert_eq!(read(arguments), Err(reason.to_owned()), "{arguments}");
        }
    }
}
