//! Checks, while the broker runs, whether it could restart with a configuration.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use anyhow::Context as _;
use broker_config::value::HostPort;
use broker_config::{Config, Listener, ListenerKind};

use crate::config_check::check_local;
use crate::{access, cluster, cores, logging, telemetry, transports};

/// Lists problems with the CPUs, addresses, files and zones that only startup uses. `started` is
/// the running broker's configuration, so that its own ports do not count as busy.
pub(crate) fn check(config: &Config, started: Option<&Config>) -> Vec<String> {
    let mut problems = check_without_access(config, started);
    let files = access::check_files(config).err();
    problems.extend(files.map(|problem| format!("{problem:#}")));
    problems
}

/// Like [`check`], without the ACL and ban files, which can be large.
pub(crate) fn check_without_access(config: &Config, started: Option<&Config>) -> Vec<String> {
    // Each key may reuse only its own port.
    let held_api = started.map(|it| it.api.bind.0);
    let held_cluster = started.and_then(|it| match it.cluster.bind {
        HostPort::Address(address) => Some(address),
        HostPort::Name(..) => None,
    });
    let cores = cores::assign(config, &shard_runtime::available_cores());
    let cluster = cluster::keys(config).and_then(|keys| {
        // A host name is not resolved here: that could block the control thread.
        match (keys, &config.cluster.bind) {
            (Some(_), HostPort::Address(address)) => {
                check_bindable("cluster.bind", *address, held_cluster)
            }
            _ => Ok(()),
        }
    });
    let api = config.api.enable.then_some(config.api.bind.0);
    let checks = [
        cores.map(drop),
        logging::check(&config.log, Path::new(&config.node.data_dir)),
        telemetry::check(config),
        cluster,
        api.map_or(Ok(()), |it| check_bindable("api.bind", it, held_api)),
        transports::check_api_and_cluster(config),
    ];
    let problems = checks.into_iter().filter_map(Result::err);
    problems.map(|problem| format!("{problem:#}")).collect()
}

/// Checks that the listeners of `next` can bind the addresses that those of `running` do not have.
pub(crate) fn check_new_addresses(running: &Config, next: &Config) -> anyhow::Result<()> {
    let address = |it: &Listener| it.config.bind.internet();
    let held: Vec<_> = running.listening().filter_map(address).collect();
    for listener in next.listening() {
        let Some(new) = address(listener).filter(|it| !held.contains(it)) else {
            continue;
        };
        let key = format!("{}.bind", listener.path());
        // A stopped listener keeps its UDP socket for its last clients.
        let is_udp = matches!(
            listener.kind,
            ListenerKind::Quic | ListenerKind::Udp | ListenerKind::Dtls
        );
        if is_udp || held.iter().any(|it| it.port() == new.port()) {
            check_local(&key, new)?;
        } else {
            check_bindable(&key, new, None)?;
        }
    }
    Ok(())
}

/// Checks that `address` can be bound once the broker has released the address that it holds for `key`.
fn check_bindable(
    key: &str,
    mut address: SocketAddr,
    held: Option<SocketAddr>,
) -> anyhow::Result<()> {
    let configured = address;
    // A wildcard address collides with every other one on its port.
    let collides = |own: &SocketAddr| {
        let has_wildcard = own.ip().is_unspecified() || configured.ip().is_unspecified();
        *own == configured || has_wildcard && own.port() == configured.port()
    };
    if held.as_ref().is_some_and(collides) {
        address.set_port(0);
    }
    let bound = TcpListener::bind(address).map(drop);
    bound.with_context(|| format!("`{key}`: can't listen on {configured}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_would_keep_the_broker_from_starting_is_found() {
        let folder = tempfile::tempdir().unwrap();
        let found = |settings: &str| {
            let data_dir = format!("NODE__DATA_DIR={}", folder.path().display());
            let settings = settings.split(' ').chain([&*data_dir]);
            let settings = settings.filter_map(|setting| setting.split_once('='));
            let settings = settings.map(|(key, value)| (format!("SKEIN__{key}"), value.to_owned()));
            let config = broker_config::load(None, settings).unwrap().config;
            check(&config, None)
        };
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = format!("API__BIND={}", other.local_addr().unwrap());
        let free = "API__BIND=127.0.0.1:0";
        let named = folder.path().join("named");
        std::fs::write(&named, "listener zone:gone user mallory\n").unwrap();
        let bans = format!("BANNED__FILE={}", named.display());
        assert_eq!(found(free), [""; 0]);
        assert_eq!(found(&format!("{free} LOG__FILE__ENABLE=true")), [""; 0]);
        assert!(
            !folder.path().join("log").exists(),
            "nothing is left behind"
        );
        for (settings, named) in [
            ("NODE__CPUS=4095", "`node.cpus`"),
            (
                "API__SSL_OPTIONS__CERTFILE=/nowhere/a.pem API__SSL_OPTIONS__KEYFILE=/nowhere/a.key",
                "`api.ssl_options`: /nowhere/a.pem",
            ),
            ("API__BIND=192.0.2.1:18083", "`api.bind`"),
            (&taken, "`api.bind`"),
            (&bans, "the zone gone"),
            ("CLUSTER__KEY_FILE=/nowhere/key", "/nowhere/key"),
            (
                "LOG__FILE__ENABLE=true LOG__FILE__PATH=/proc/skein.log",
                "`log.file`",
            ),
        ] {
            let why = found(settings);
            assert!(why.iter().any(|why| why.contains(named)), "{why:?}");
        }
    }
}
