//! Settings that are valid, but leave the broker more open or more closed than their author may expect.

use std::path::Path;

use broker_access::Anonymous;
use broker_config::value::ListenAddress;
use broker_config::{Config, Listener};

use crate::access;

/// How a listener that is open to the network lacks authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// Any client can connect.
    Unprotected,
    /// Only local clients and those with certificates can.
    WithoutUsers,
}

impl Exposure {
    /// `None` if the listener is local, or authenticates its clients.
    pub(crate) fn of(listener: &Listener, config: &Config) -> Option<Self> {
        let is_remote =
            matches!(listener.config.bind, ListenAddress::Internet(it) if !it.ip().is_loopback());
        let (name, authenticates) = (listener.to_string(), listener.config.enable_authn);
        if !is_remote || authenticates && config.listeners_with_own_chain().any(|it| it == name) {
            None
        } else if !authenticates || access::anonymous(config) == Anonymous::Anywhere {
            Some(Self::Unprotected)
        } else {
            config
                .authentication
                .is_empty()
                .then_some(Self::WithoutUsers)
        }
    }
}

/// The warnings about listeners, tenants, tokens, ACL files and seeds. Each begins with its key. It reads those files, which blocks.
pub(crate) fn of_settings(config: &Config) -> Vec<String> {
    let exposed = config.listening().filter_map(|listener| {
        let problem = match Exposure::of(listener, config)? {
            Exposure::Unprotected => " without authentication: any client that reaches it can connect",
            Exposure::WithoutUsers => {
                ", but no authentication is configured: only local clients and those with certificates can connect"
            }
        };
        Some(format!("`{}` is open to the network{problem}", listener.path()))
    });
    let mut found: Vec<_> = exposed.collect();
    if config.listening().next().is_none() {
        found.push("`listeners`: none is enabled, so no client can connect".to_owned());
    }
    if config.tenants.is_unknowingly_shared() {
        let warning = "`tenants.isolate` is not set: a client of one tenant can take over the session of another";
        found.push(warning.to_owned());
    }
    let short = config
        .authenticators()
        .filter(|(_, it)| it.enable && it.allow_short_secret);
    found.extend(short.map(|(path, _)| {
        format!("`{path}.allow_short_secret`: whoever has one token can search for a short secret, and then forge tokens")
    }));
    found.extend(access::unbound_client_ids(config));
    // A node starts without its seeds, and keeps watching the file.
    let seeds = &config.cluster.seeds_file;
    if !seeds.is_empty()
        && let Err(why) = broker_control::read_seeds(Path::new(seeds))
    {
        found.push(format!("`cluster.seeds_file`: {seeds}: {why}"));
    }
    found
}
