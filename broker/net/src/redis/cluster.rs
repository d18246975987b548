//! The Redis Cluster client, which opens its own sockets.

use core::time::Duration;

use broker_values::{Address, SettingError, Verify};
use redis::cluster::ClusterClient;
use redis::{
    ClientTlsConfig, ConnectionAddr, ConnectionInfo, IntoConnectionInfo as _, RedisConnectionInfo,
    RedisResult, TlsCertificates,
};

use super::RedisServers;
use crate::Trust;

/// Redirects and retries of one command. After that it fails.
const RETRIES_MAX: u32 = 3;

pub(super) fn client(
    servers: &RedisServers,
    node_timeout: Duration,
) -> Result<ClusterClient, SettingError> {
    let invalid = |error| SettingError::new("parameters", error);
    let seeds = servers.addresses.iter().map(|it| seed(servers, it));
    let seeds = seeds.collect::<RedisResult<Vec<_>>>().map_err(invalid)?;
    let mut builder = ClusterClient::builder(seeds)
        .retries(RETRIES_MAX)
        .min_retry_wait(10)
        .max_retry_wait(100)
        .connection_timeout(node_timeout);
    if let Some(trust) = &servers.trust {
        if trust.verify == Verify::None || trust.server_name.is_some() {
            let reason = "a cluster supports neither `verify_none` nor `server_name_indication`";
            return Err(SettingError::new("ssl", reason));
        }
        builder = builder.certs(certificates(trust));
    }
    builder.build().map_err(invalid)
}

/// The connection settings of a node from which the client discovers the cluster.
fn seed(servers: &RedisServers, address: &Address) -> RedisResult<ConnectionInfo> {
    let mut settings = RedisConnectionInfo::default()
        .set_skip_set_lib_name()
        .set_db(servers.database);
    let (name, password) = servers.login.parts();
    if let Some(name) = name {
        settings = settings.set_username(name);
    }
    if let Some(password) = password {
        settings = settings.set_password(password);
    }
    let (host, port) = address.clone();
    let address = match servers.trust {
        None => ConnectionAddr::Tcp(host, port),
        Some(_) => ConnectionAddr::TcpTls {
            host,
            port,
            insecure: false,
            tls_params: None,
        },
    };
    Ok(address.into_connection_info()?.set_redis_settings(settings))
}

fn certificates(trust: &Trust) -> TlsCertificates {
    TlsCertificates {
        client_tls: trust.identity.as_ref().map(|it| ClientTlsConfig {
            client_cert: it.chain.clone().into_bytes(),
            client_key: it.key.as_bytes().to_vec(),
        }),
        root_cert: Some(trust.pem().into_bytes()),
    }
}
