//! Verifies after a run what the generator cannot see: the rule, the retained statuses and the refusals.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use loadgen_report::units::float;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Side, Version};

use super::scenario::Client;
use crate::client::{self, PUBACK, Refused};
use crate::interrupt::Interrupt;
use crate::process::Running;
use crate::replication::written::total;

const RULE: &str = "overheating";

/// The group whose clients subscribe to the statuses of their tenant.
const MONITORS: &str = "monitors";

/// Time for the rule's counters to reach the metrics.
const COUNTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Fails unless the rule has evaluated all `messages`, raised alerts, and had no error. A reply stands
/// for its command, which the rule does not read.
pub(super) fn rule(nodes: &[Running], messages: u64, interrupt: &Interrupt) -> Result<()> {
    let count = |kind: &str, result: &str| {
        let labels = format!("rule=\"{RULE}\",result=\"{result}\"");
        total(nodes, &format!("skein_rule_{kind}_total{{{labels}}}"))
    };
    let mut counts = [0.0; 3];
    let outcome = interrupt.wait_for("the rule", COUNTER_TIMEOUT, || {
        let (passed, alerts) = (count("inputs", "passed")?, count("actions", "success")?);
        let read = passed + count("inputs", "no_result")?;
        counts = [read, passed, alerts];
        Ok((read >= float(messages) && passed > 0.0 && alerts >= passed).then_some(()))
    });
    let [read, passed, alerts] = counts;
    outcome.with_context(|| {
        format!("the rule read {read} of {messages} messages, and sent {alerts} of {passed} alerts")
    })?;
    let errors = count("inputs", "exception")? + count("actions", "failed")?;
    ensure!(errors < 1.0, "the rule had {errors} errors");
    Ok(())
}

/// Fails unless each tenant has the retained statuses of its devices, and passwords, the ACL and the
/// isolation of tenants are in force. The scenario's clients must have disconnected.
pub(super) fn access(nodes: &[Running], clients: &[Client]) -> Result<()> {
    let devices = || clients.iter().filter(|it| it.status.is_some());
    let monitors = clients.iter().filter(|it| it.group == MONITORS);
    let mut tenants: BTreeSet<_> = devices().map(|it| &it.tenant).collect();
    for (monitor, node) in monitors.zip(nodes.iter().cycle()) {
        let (own, foreign): (Vec<_>, Vec<_>) =
            devices().partition(|it| it.tenant == monitor.tenant);
        let outcome = tenant(node.address, monitor, &own, &foreign);
        outcome.with_context(|| format!("verify tenant {}", monitor.tenant))?;
        tenants.remove(&monitor.tenant);
    }
    ensure!(tenants.is_empty(), "{tenants:?} have no monitor");
    let (node, device) = nodes.first().zip(devices().next()).context("no device")?;
    match connect(node.address, device, "a wrong password") {
        Ok(_) => bail!("the broker accepted a wrong password"),
        Err(error) if error.is::<Refused>() => Ok(()),
        Err(error) => Err(error),
    }
}

fn tenant(node: SocketAddr, monitor: &Client, own: &[&Client], foreign: &[&Client]) -> Result<()> {
    let mut subscriber = connect(node, monitor, &monitor.password)?;
    subscriber.subscribe(&monitor.filters[0], Qos::AtMostOnce)?;
    let mut missing: BTreeSet<_> = own.iter().filter_map(|it| it.status.clone()).collect();
    while !missing.is_empty() {
        let message = receive(&mut subscriber);
        let (topic, _) =
            message.with_context(|| format!("{} statuses are not retained", missing.len()))?;
        ensure!(missing.remove(&topic), "{topic} is retained unexpectedly");
    }
    let ([device, neighbour, ..], [stranger, ..]) = (own, foreign) else {
        bail!("there are too few devices");
    };
    // Only the last of these may arrive. Each is acknowledged before the next is sent.
    for (sender, owner, payload) in [
        (neighbour, device, "a message that the ACL denies"),
        (stranger, stranger, "a message of another tenant"),
        (device, device, "allowed"),
    ] {
        let topic = owner.status.as_deref().context("no status")?;
        let publish = client::publish(topic, payload.as_bytes(), Qos::AtLeastOnce)?;
        connect(node, sender, &sender.password)?.request(&publish, &PUBACK)?;
    }
    let (_, payload) = receive(&mut subscriber)?;
    ensure!(payload == "allowed", "the broker delivered {payload}");
    Ok(())
}

/// Connects as the client's user, with another client ID.
fn connect(node: SocketAddr, client: &Client, password: &str) -> Result<client::Client> {
    let id = format!("verify-{}", client.username);
    let connect = Connect {
        username: Some(&client.username),
        password: Some(password.as_bytes()),
        ..Connect::new(Version::V311, &id)
    };
    client::Client::handshake(node, &connect)
}

/// The topic and the payload of the next message.
fn receive(subscriber: &mut client::Client) -> Result<(String, String)> {
    let bytes = subscriber.receive_packet()?;
    let Packet::Publish(publish) = Packet::decode(&bytes, Version::V311, Side::Client)? else {
        bail!("unexpected packet: {bytes:02x?}");
    };
    let topic = publish.topic.context("no topic")?.as_str().to_owned();
    Ok((topic, String::from_utf8_lossy(publish.payload).into_owned()))
}
