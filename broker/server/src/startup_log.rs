//! Log messages at startup.

use std::path::Path;

use broker_config::{Config, Finding, Listener, Override};
use broker_control::Node;
use shard_runtime::BoundListener;
use shard_uring::OpenFiles;
use tracing::{info, warn};

use crate::access::unbound_client_ids;
use crate::cores::Assignment;
use crate::warnings::Exposure;

/// Logs the version, the configuration file and the CPU assignment.
pub(crate) fn starting(node: &Node, file: Option<&Path>, cores: &Assignment) {
    let file = file.map_or_else(
        || "none, using defaults".to_owned(),
        |path| path.display().to_string(),
    );
    info!(
        code = "broker_starting",
        version = node.version,
        kernel = node.kernel,
        node = node.name,
        config = file,
        "Skein is starting"
    );
    let pinned_to: &[usize] = if cores.is_pinned { &cores.shards } else { &[] };
    info!(code = "shards_starting", shards = cores.shards.len(), cores = ?pinned_to, "Starting shards, one thread each");
}

/// Warns of overridden values of the file, and of likely mistakes.
pub(crate) fn config_warnings(overrides: &[Override], warnings: &[Finding]) {
    for what in overrides {
        warn!(code = "config_overridden", %what, "A value of the configuration file is not in force");
    }
    for what in warnings {
        warn!(code = "config_warning", %what, "A setting may not do what is intended");
    }
}

/// Logs the open file limit, and warns if the listeners could exceed it.
pub(crate) fn limits(open_files: OpenFiles, config: &Config) {
    let OpenFiles { limit, connections } = open_files;
    info!(
        code = "open_files",
        open_files = limit,
        connections,
        "Open file limit, and the number of connections that it allows"
    );
    let wanted = config
        .listening()
        // QUIC uses one socket per shard, not per connection.
        .filter(|listener| listener.quic_options.is_none())
        .filter_map(|listener| listener.config.max_connections.finite());
    let wanted: u64 = wanted.map(u64::from).sum();
    if wanted > connections {
        warn!(
            code = "open_files_too_few",
            wanted,
            connections,
            "The listeners allow more connections than the open file limit; raise it with ulimit -n or LimitNOFILE="
        );
    }
}

/// Warns of tenants that share client IDs, unless the operator has chosen that.
pub(crate) fn tenants(config: &Config) {
    if config.tenants.is_unknowingly_shared() {
        warn!(
            code = "tenants_not_isolated",
            to_isolate_them_set = "tenants.isolate = true",
            "Tenants share client IDs: a client of one tenant can take over the connection and session of another"
        );
    }
}

/// Warns of an ACL rule that trusts a client ID which no credential proves.
pub(crate) fn acl(config: &Config) {
    if let Some(what) = unbound_client_ids(config) {
        warn!(code = "config_warning", %what, "A setting may not do what is intended");
    }
}

/// Logs the address and exposure of each listener.
pub(crate) fn listeners(bound: &[BoundListener], config: &Config) {
    for listener in bound {
        self::listener(&listener.name, bound, config);
    }
    if bound.is_empty() {
        warn!(
            code = "listeners_none",
            "No listener is enabled: no client can connect"
        );
    }
    if config
        .listening()
        .any(|listener| listener.ssl_options.is_some())
    {
        info!(
            code = "tls_in_broker",
            kernel_tls = if has_kernel_tls() {
                "available, not used"
            } else {
                "not available"
            },
            "TLS records are encrypted by the broker itself"
        );
    }
}

/// Whether the kernel offers kTLS, which Skein does not use (ADR 17).
pub(crate) fn has_kernel_tls() -> bool {
    let protocols = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_available_ulp");
    protocols.is_ok_and(|protocols| protocols.split_whitespace().any(|name| name == "tls"))
}

/// Logs that one listener is open or closed.
pub(crate) fn listener(name: &str, bound: &[BoundListener], config: &Config) {
    let Some(open) = bound.iter().find(|bound| *bound.name == *name) else {
        info!(code = "listener_closed", name, "Listener is closed");
        return;
    };
    let Some(address) = open.address.internet() else {
        info!(code = "listener_open", name, address = %open.address, "Listener is open");
        return;
    };
    info!(code = "listener_open", name, %address, port = address.port(), "Listener is open");
    let mut listening = config.listening();
    let Some(listener) = listening.find(|listener| listener.to_string() == name) else {
        return;
    };
    if address.ip().is_loopback() {
        let set = format!("{}.bind = \"0.0.0.0:{}\"", listener.path(), address.port());
        info!(
            code = "listener_local",
            name,
            to_open_it_set = set,
            "Listener accepts local clients only"
        );
    } else {
        warn_if_unauthenticated(name, listener, config);
    }
}

/// Warns about a network listener that has no authentication.
fn warn_if_unauthenticated(name: &str, listener: &Listener, config: &Config) {
    let exposure = Exposure::of(listener, config);
    if exposure == Some(Exposure::Unprotected) {
        let may = if config.has_acl() {
            "whatever the ACL allows to all clients"
        } else {
            "publish and subscribe to everything"
        };
        warn!(
            code = "listener_unprotected",
            name,
            may,
            "Listener is open to the network without authentication: any client that reaches it can connect"
        );
    } else if exposure == Some(Exposure::WithoutUsers) {
        warn!(
            code = "listener_without_users",
            name,
            to_let_users_in_set = "authentication = [{file = users}]",
            to_let_anybody_in_set = "authentication_settings.allow_anonymous = true",
            "Listener is open to the network, but no authentication is configured: only local clients and those with certificates can connect"
        );
    }
}
