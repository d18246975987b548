//! Client groups and their behaviour.

use core::time::Duration;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use wire_message::Qos;
use wire_mqtt::Version;

use crate::{Credential, Load, PayloadTemplate, RunId, Size, Template, TemplateContext, protocol};

/// Clients that differ only in their numbers.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Group {
    /// Its name in reports.
    pub name: String,
    /// How many clients it has.
    pub clients: u32,
    /// The number of its first client among those of all groups; set by
    /// [`Plan::check`](crate::Plan::check).
    pub first: u32,
    /// The tenant of each client. Messages reach only the subscribers of their publisher's tenant.
    pub tenant: Option<Template>,
    /// How its clients connect.
    pub connect: Connect,
    /// What they subscribe to.
    pub subscribe: Vec<Subscription>,
    /// What they publish.
    pub publish: Option<Publishing>,
    /// How fast they read.
    pub reading: Reading,
    /// Time from the arrival of each message to its acknowledgement.
    pub ack_delay: Duration,
    /// Reconnects or address changes during the run.
    pub churn: Option<Churn>,
    /// Whether they answer requests.
    pub respond: Option<Responding>,
}

impl Group {
    /// The tenant of a client; empty if it has none.
    #[must_use]
    pub fn tenant_of(&self, variables: &TemplateContext) -> String {
        let tenant = self.tenant.as_ref();
        tenant.map_or_default(|tenant| tenant.text(variables))
    }

    /// Whether `subscription` matches the same messages for all its clients.
    pub(crate) fn is_uniform(&self, subscription: &Subscription) -> bool {
        subscription.filter.is_constant() && self.tenant.as_ref().is_none_or(Template::is_constant)
    }

    /// The template variables of each client, in order, with sequence number 0.
    pub fn template_contexts(
        &self,
        run: RunId,
        seed: u64,
    ) -> impl Iterator<Item = TemplateContext> + use<> {
        let first = self.first;
        (0..self.clients).map(move |index| TemplateContext {
            index,
            number: first + index,
            run,
            seed,
            sequence: 0,
        })
    }
}

/// How a client connects.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Connect {
    /// The MQTT version.
    #[serde(with = "protocol::version")]
    pub version: Version,
    /// Its client identifier.
    pub client_id: Template,
    /// Its user name.
    pub username: Option<Template>,
    /// Its password, whose variables are expanded if it is a valid template.
    pub password: Option<String>,
    /// The file with the credentials of each client.
    pub credentials_file: Option<PathBuf>,
    /// Its rows by client index; set by [`Plan::assign_credentials`](crate::Plan::assign_credentials).
    pub credentials: Vec<Credential>,
    /// Keep-alive interval in seconds; zero disables it.
    pub keep_alive_s: u16,
    /// The Clean Start flag (Clean Session before MQTT 5.0).
    pub clean_start: bool,
    /// Session expiry interval in seconds; MQTT 5.0 only.
    pub session_expiry_s: Option<u32>,
    /// The will message.
    pub will: Option<Will>,
}

/// What one client identifies itself with in CONNECT.
#[expect(missing_docs, reason = "each field is named for what it holds")]
pub struct Login {
    pub client_id: String,
    pub username: Option<String>,
    pub password: Option<String>,
}

impl Connect {
    /// The login of a client: from its row of the credentials file, or else from the templates.
    #[must_use]
    pub fn login(&self, variables: &TemplateContext) -> Login {
        let row = self.credentials.get(variables.index as usize);
        let row = row.cloned().unwrap_or_default();
        let client_id = || self.client_id.text(variables);
        let username = || Some(self.username.as_ref()?.text(variables));
        let password = || {
            let text = self.password.as_ref()?;
            Some(Template::detect(text).map_or_else(|| text.clone(), |it| it.text(variables)))
        };
        Login {
            client_id: row.client_id.unwrap_or_else(client_id),
            username: row.username.or_else(username),
            password: row.password.or_else(password),
        }
    }

    /// Whether the broker keeps the session while the client is away.
    #[must_use]
    pub fn keeps_session(&self) -> bool {
        match self.version {
            Version::V31 | Version::V311 => !self.clean_start,
            Version::V5 => !self.clean_start && self.session_expiry_s.is_some_and(|time| time > 0),
        }
    }
}

/// A will.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Will {
    /// The will topic.
    pub topic: Template,
    /// Its quality of service.
    #[serde(with = "protocol::qos")]
    pub qos: Qos,
    /// Whether it is retained.
    pub retain: bool,
    /// Bytes of its payload, 32 at least.
    pub bytes: u16,
    /// Will delay interval in seconds; MQTT 5.0 only.
    pub delay_s: u32,
    /// Whether the client publishes a birth message after each connect, with the will's topic, QoS,
    /// RETAIN flag and size.
    pub birth: bool,
}

/// A subscription of each client of a group.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Subscription {
    /// A filter, with wildcards or `$share/group/` if wanted.
    pub filter: Template,
    /// The highest quality of service to deliver with.
    #[serde(with = "protocol::qos")]
    pub qos: Qos,
    /// Whether matching messages are retained before the client subscribes. Each is then expected
    /// once, in any order, with latency measured from the subscription.
    pub retained: bool,
}

/// What each client of a group publishes.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Publishing {
    /// The topic, which is constant per client unless it contains `${s}`.
    pub topic: Template,
    /// Quality of service.
    #[serde(with = "protocol::qos")]
    pub qos: Qos,
    /// The RETAIN flag.
    pub retain: bool,
    /// Payload size.
    pub size: Size,
    /// A JSON payload, which replaces the binary one of [`Self::size`].
    pub payload: Option<PayloadTemplate>,
    /// Open-loop or closed-loop pacing.
    pub load: Load,
    /// Messages that a publisher sends at once in an open loop; at least 1.
    pub burst: u32,
    /// Use a topic alias after the first message, if the broker allows it; MQTT 5.0 only.
    pub alias: bool,
    /// User properties of each message; MQTT 5.0 only.
    pub user_properties: Vec<(String, String)>,
    /// Message expiry interval in seconds; MQTT 5.0 only.
    pub expiry_s: Option<u32>,
    /// Messages that each client publishes at most.
    pub limit: Option<u64>,
    /// The response topic, to which the group must subscribe; MQTT 5.0 only.
    pub response: Option<Template>,
}

/// How fast clients read what the broker sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum Reading {
    /// As fast as they can.
    #[default]
    Full,
    /// This many bytes per second each; their latencies are not recorded.
    BytesPerSecond(u64),
    /// One message at a time, each acknowledged after its share of a second; their latencies are not recorded.
    MessagesPerSecond(u32),
}

/// Churn: clients disconnect and reconnect, or change their address.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub struct Churn {
    /// Disconnects or address changes per second for the whole group.
    pub per_s: f64,
    /// Whether clients close without DISCONNECT.
    pub abrupt: bool,
    /// Delay before reconnecting.
    pub offline: Duration,
    /// Whether clients stay connected, and only their addresses change; QUIC only.
    #[serde(default)]
    pub moves: bool,
}

/// Settings of clients that echo each request to its response topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Responding {
    /// QoS of the responses: 0 or 1.
    #[serde(with = "protocol::qos")]
    pub qos: Qos,
    /// Whether requests of other programs are echoed too, instead of counting as corrupt.
    pub external: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, scenario};

    #[test]
    fn template_contexts_follow_client_order() {
        let options = Options::default();
        let plan = scenario::p2p(&options, 3).expect("valid plan");
        let template_contexts = plan.groups[1].template_contexts(RunId(7), 5);
        let template_contexts = template_contexts.map(|variables| {
            (
                variables.index,
                variables.number,
                variables.run,
                variables.seed,
            )
        });
        let expected = [
            (0, 3, RunId(7), 5),
            (1, 4, RunId(7), 5),
            (2, 5, RunId(7), 5),
        ];
        assert_eq!(template_contexts.collect::<Vec<_>>(), expected);
    }
}
