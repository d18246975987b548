//! The users, the ACL and the settings of each broker.

use std::fmt::Write as _;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha512};

use super::scenario::{Client, Scenario};
use crate::adapter::Adapter;

const SKEIN_CONFIG: &str = include_str!("../../../production/skein.conf");
const SKEIN_ACL: &str = include_str!("../../../production/acl");

const FLASHMQ_OPEN: &str = "allow_anonymous true\n";
const FLASHMQ_CONFIG: &str =
    "mosquitto_password_file {data}/users\nmosquitto_acl_file {data}/acl\n";

pub(super) fn configure_skein(adapter: &mut Adapter, scenario: &Scenario) -> Result<()> {
    let config = adapter.files.entry("skein.conf".to_owned()).or_default();
    // The caller's settings come last, and so prevail.
    config.insert_str(0, SKEIN_CONFIG);
    // The data directory has a folder named `users`.
    config.push_str("node.data_dir = \"{data}/node\"\n");
    adapter.set_file("acl", SKEIN_ACL);
    add_users(adapter, &scenario.clients)
}

pub(super) fn configure_flashmq(adapter: &mut Adapter, scenario: &Scenario) -> Result<()> {
    let config = adapter.files.entry("flashmq.conf".to_owned()).or_default();
    ensure!(
        config.contains(FLASHMQ_OPEN),
        "its configuration lacks {FLASHMQ_OPEN:?}"
    );
    *config = config.replace(FLASHMQ_OPEN, FLASHMQ_CONFIG);
    adapter.set_file("acl", mosquitto_acl(&scenario.clients)?);
    add_users(adapter, &scenario.clients)
}

/// Both brokers read the salted SHA-512 of `mosquitto_passwd`, a fast hash that suits generated secrets.
fn add_users(adapter: &mut Adapter, clients: &[Client]) -> Result<()> {
    let mut users = String::new();
    for Client {
        username, password, ..
    } in clients
    {
        let salt = &Sha512::digest(username)[..12];
        let hash = Sha512::new_with_prefix(password).chain_update(salt);
        let (salt, hash) = (STANDARD.encode(salt), STANDARD.encode(hash.finalize()));
        writeln!(users, "{username}:$6${salt}${hash}")?;
    }
    adapter.set_file("users", users);
    let first = clients.first().context("there are no clients")?;
    adapter.start.login = Some((first.username.clone(), first.password.clone()));
    Ok(())
}

/// Allows each user what its client does. This format has no placeholder for a part of a user name.
fn mosquitto_acl(clients: &[Client]) -> Result<String> {
    let mut acl = String::new();
    for client in clients {
        writeln!(acl, "user {}", client.username)?;
        if let Some(topics) = &client.topics {
            writeln!(acl, "topic write {topics}")?;
        }
        // FlashMQ 1.27 silently drops a will unless its client may also read the topic.
        if let Some(status) = &client.status {
            writeln!(acl, "topic readwrite {status}")?;
        }
        for filter in &client.filters {
            writeln!(acl, "topic read {filter}")?;
            if client.responds {
                writeln!(acl, "topic write {filter}/reply/+")?;
            }
        }
    }
    Ok(acl)
}
