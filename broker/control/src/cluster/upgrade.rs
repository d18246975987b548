//! Looks for running nodes of a version without replication, before the store is converted.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::path::Path;

use cluster_link::link::Introduction;
use cluster_link::link::limits::{VERSION_MAX, VERSION_MIN};
use cluster_link::membership::Keyring;
use cluster_link::{Levels, NodeId};
use futures_util::future::join_all;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::dial::HANDSHAKE_TIMEOUT;
use super::nodes::known_peers;
use super::seeds::services;
use super::tls::Tls;
use super::{ClusterTls, Discovery, handshake, read_seeds};

/// Asks the seeds and the peers in `peers_file`. Returns the name and address of a node of `cluster` that is too old to
/// link with. Reads files on the calling thread.
pub async fn find_older_node(
    cluster: &str,
    keys: &Keyring,
    tls: Option<ClusterTls>,
    discovery: Discovery,
    peers_file: &Path,
) -> Option<(Box<str>, SocketAddr)> {
    let mut addresses = resolve(discovery).await;
    addresses.extend(known_peers::read(peers_file).iter().map(|it| it.address));
    let tls = &Tls::new(tls);
    let own = &Introduction {
        node: NodeId([0; 16]),
        has_left: false,
        cluster: cluster.into(),
        name: Box::default(),
        version: VERSION_MAX,
        levels: Levels::default(),
    };
    let ask = |address: SocketAddr| {
        timeout(HANDSHAKE_TIMEOUT, async move {
            let socket = TcpStream::connect(address).await.ok()?;
            let other = handshake::identify(socket, tls, (own, &keys.sending))
                .await
                .ok()??;
            let is_member = other.cluster == own.cluster && !other.has_left;
            (is_member && other.version < VERSION_MIN).then_some((other.name, address))
        })
    };
    let answers = join_all(addresses.into_iter().map(ask)).await;
    answers.into_iter().flatten().flatten().next()
}

/// Resolves the seeds to addresses. Ignores failures, which the running node reports.
async fn resolve(discovery: Discovery) -> BTreeSet<SocketAddr> {
    let mut seeds = discovery.seeds;
    if let Some(file) = &discovery.file {
        seeds.extend(read_seeds(file).unwrap_or_default());
    }
    for service in &discovery.services {
        if let Ok(Ok(more)) = timeout(HANDSHAKE_TIMEOUT, services::look_up(service)).await {
            seeds.extend(more);
        }
    }
    let lookups = seeds
        .into_iter()
        .map(|seed| timeout(HANDSHAKE_TIMEOUT, lookup_host(seed)));
    let found = join_all(lookups).await.into_iter().flatten().flatten();
    found.flatten().collect()
}
