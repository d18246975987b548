//! The clients of a run with tenants. All tenants use the same client IDs, topics and groups.

use wire_message::Qos;

use crate::history::{ClientNumber, Right, mount_of};

/// One name begins with another, and the last is what a rule makes of a missing value.
pub(super) const TENANTS: [&str; 3] = ["a", "ab", "undefined"];

/// The tenant whose clients have clean sessions.
const CLEAN_TENANT: &str = TENANTS[2];

const DEVICES: [&str; 2] = ["lock", "meter"];
const APPLICATION: &str = "app";

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Has a will, sleeps, sends requests, and answers commands.
    Device,
    /// Reads all that its tenant's devices send and get, partly through shared subscriptions.
    Application,
    /// The operator's superuser, outside of all tenants. It reads all their topics, and answers requests.
    Service,
}

/// A client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Role {
    pub(super) number: ClientNumber,
    pub(super) kind: Kind,
    pub(super) tenant: Option<&'static str>,
    pub(super) id: &'static str,
}

/// All clients, by number.
pub(super) fn all() -> impl Iterator<Item = Role> {
    let of_tenant = |tenant| {
        let devices = DEVICES.map(|id| (Kind::Device, Some(tenant), id));
        devices
            .into_iter()
            .chain([(Kind::Application, Some(tenant), APPLICATION)])
    };
    let service = (Kind::Service, None, APPLICATION);
    let all = TENANTS.into_iter().flat_map(of_tenant).chain([service]);
    all.enumerate().map(|(number, (kind, tenant, id))| Role {
        number: ClientNumber(number),
        kind,
        tenant,
        id,
    })
}

pub(super) fn number_of(tenant: Option<&str>, id: &str) -> Option<ClientNumber> {
    let role = all().find(|it| it.tenant == tenant && it.id == id);
    role.map(|it| it.number)
}

impl Role {
    pub(super) fn is_stored(self) -> bool {
        self.tenant != Some(CLEAN_TENANT)
    }

    /// The topic of a device's will.
    pub(super) fn status_topic(self) -> String {
        format!("status/{}", self.id)
    }

    pub(super) fn command_topic(self) -> String {
        format!("devices/{}/commands", self.id)
    }

    /// Its subscriptions. Two of an application's overlap, and the QoS of a delivery shows which of them has caused it.
    pub(super) fn filters(self) -> Vec<(String, Qos)> {
        let plain = |filter: &str| (filter.to_owned(), Qos::AtLeastOnce);
        match self.kind {
            Kind::Device => {
                let qos = [Qos::AtLeastOnce, Qos::ExactlyOnce][self.number.0 % 2];
                let commands = (self.command_topic(), qos);
                vec![commands, plain("data/#"), plain("tenants/#")]
            }
            Kind::Application => vec![
                plain("data/#"),
                plain("status/+"),
                plain("alerts/#"),
                plain("devices/+/commands"),
                plain("$share/g/jobs"),
                ("$share/g/data/0".to_owned(), Qos::AtMostOnce),
            ],
            Kind::Service => vec![plain("tenants/#")],
        }
    }

    /// The rights that the ACL may deny it.
    pub(super) fn rights(self, denies_members: bool) -> Vec<Right> {
        let mounted = |topic: &str| mount_of(self.tenant) + topic;
        let subscribe = |filter: &str| Right::Subscribe(self.number, mounted(filter));
        let publish = |topic: &str| Right::Publish(self.number, mounted(topic));
        match self.kind {
            Kind::Device => vec![
                subscribe(&self.command_topic()),
                subscribe("data/#"),
                publish("data/0"),
                publish(&self.status_topic()),
            ],
            Kind::Application => {
                let group = denies_members.then(|| subscribe("jobs"));
                [subscribe("data/#"), publish("data/0")]
                    .into_iter()
                    .chain(group)
                    .collect()
            }
            Kind::Service => Vec::new(),
        }
    }
}
