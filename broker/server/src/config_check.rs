//! `skein config check`: everything that a start would refuse, found without starting.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;

use anyhow::Context as _;
use broker_cli::StartProblems;
use broker_config::Config;
use broker_config::value::ListenAddress;
use broker_integration::Integration;

use crate::api_keys::ApiKeys;
use crate::{access, cluster, cores, listeners, logging, telemetry, transports, warnings};

/// The folder for sockets that systemd creates each time it starts the service.
const RUNTIME_FOLDER: &str = "/run/skein";

/// Opens and parses every file that `config` names, with the code that a start uses.
///
/// A broker may be running with this configuration, so its ports and its store are left alone.
pub(crate) fn problems(config: &Config) -> StartProblems {
    let mut found = StartProblems::default();
    let folder = &config.node.data_dir;
    if let Err(error) = check_creatable(Path::new(folder)) {
        let problem = format!("`node.data_dir`: can't create the directory {folder}: {error}");
        // The service manager may make it, or the service may run as another user.
        if error.kind() == ErrorKind::PermissionDenied {
            found.warnings.push(problem);
        } else {
            found.errors.push(problem);
        }
    }
    let cluster = cluster::keys(config).and_then(|keys| {
        keys.map_or(Ok(()), |_| {
            let bind = cluster::address::bind(&config.cluster)?;
            cluster::address::advertised(&config.cluster, bind)?;
            check_local("cluster.bind", bind)
        })
    });
    let api = config.api.enable.then_some(config.api.bind.0);
    let checks = [
        cores::assign(config, &shard_runtime::available_cores()).map(drop),
        logging::check(&config.log, Path::new(folder)),
        telemetry::check(config),
        cluster,
        api.map_or(Ok(()), |address| check_local("api.bind", address)),
        ApiKeys::new(config, [0; 32]).map(drop),
        Integration::new(config, 1, [])
            .map(|integration| found.warnings.extend(integration.warnings()))
            .map_err(anyhow::Error::msg),
    ];
    let sockets = config.listening().map(|listener| {
        let key = format!("{}.bind", listener.path());
        match &listener.config.bind {
            ListenAddress::Internet(address) => check_local(&key, *address),
            ListenAddress::Unix(path) => {
                check_parent_directory(&key, Path::new(path))?;
                listeners::socket(listener, folder).map(drop)
            }
        }
    });
    let errors = checks.into_iter().chain(sockets).filter_map(Result::err);
    let errors = errors.chain(transports::problems(config));
    let errors = errors.chain(access::problems(config, &mut found.warnings));
    for error in errors.map(|error| broker_config::scrubbed(&format!("{error:#}"))) {
        if !found.errors.contains(&error) {
            found.errors.push(error);
        }
    }
    found.warnings.extend(warnings::of_settings(config));
    found
}

/// Checks that the directory exists or can be created, and removes what the check created.
fn check_creatable(folder: &Path) -> std::io::Result<()> {
    let missing = folder.ancestors().take_while(|folder| !folder.exists());
    let missing: Vec<_> = missing.collect();
    let made = fs::create_dir_all(folder);
    for folder in missing {
        // It is not there if it could not be made.
        _ = fs::remove_dir(folder);
    }
    made
}

/// Checks that the address belongs to this machine.
pub(crate) fn check_local(key: &str, address: SocketAddr) -> anyhow::Result<()> {
    let mut any_port = address;
    any_port.set_port(0);
    let bound = UdpSocket::bind(any_port).map(drop);
    bound.with_context(|| format!("`{key}`: can't listen on {address}"))
}

fn check_parent_directory(key: &str, socket: &Path) -> anyhow::Result<()> {
    let folder = socket.parent().unwrap_or(socket);
    if folder == Path::new(RUNTIME_FOLDER) {
        return Ok(());
    }
    let found = fs::metadata(folder.join(".")).map(drop);
    found.with_context(|| format!("`{key}`: can't listen on {}", socket.display()))
}
