//! Simpler loads than the production workload, which any broker can serve, as scenario files of the generator.

use clap::ValueEnum;

use crate::load::Load;

/// Payload sizes of telemetry with their weights.
const SIZES: &str = "64:50,256:40,1024:9,4096:1";

/// One message in this many is a command, and one device in this many receives commands.
const COMMAND_EVERY: u32 = 10;

/// Messages per reconnect.
pub(crate) const RECONNECT_EVERY: u32 = 100;

/// Concurrent connects before the measurement; fewer than fit in Mosquitto's listen backlog.
const CONNECT_WINDOW: u32 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Sessions {
    Clean,
    Persistent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Variant {
    /// Telemetry of up to 4 KiB, commands, wills and reconnects; each device keeps its topic
    Base,
    /// No topic repeats, so every message misses the route cache, as in a very large fleet
    NewTopics,
    /// Only telemetry of 256 bytes to the shared subscription: no commands, wills or reconnects
    Group,
    /// Like `group`, but no topic repeats, and each consumer has its own wildcard filter
    ManyTopics,
    /// Like `group`, but messages are retained, and each consumer has its own wildcard filter
    Statuses,
}

impl Sessions {
    /// The keys of a group in a scenario file.
    fn keys(self) -> &'static str {
        match self {
            Self::Clean => "",
            Self::Persistent => "clean_start = false\nsession_expiry_s = 3600",
        }
    }
}

/// The size and behaviour of a fleet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) devices: u32,
    pub(crate) consumers: u32,
    pub(crate) sessions: Sessions,
    pub(crate) variant: Variant,
    /// Messages per second, commands included.
    pub(crate) rate: u32,
    pub(crate) seconds: u32,
}

impl Workload {
    /// Messages at Poisson times.
    pub(crate) fn open_loop(self) -> Load {
        let (commands, consumers) = (self.rate / COMMAND_EVERY, self.consumers);
        let (own, device) = ("fleet/${i}/#", format!("fleet/${{i%{consumers}}}/d${{i}}"));
        match self.variant {
            Variant::Group => self.telemetry("$share/backend/fleet/#", "fleet/d${i}", false),
            Variant::ManyTopics => self.telemetry(own, &format!("{device}/${{s}}"), false),
            Variant::Statuses => self.telemetry(own, &device, true),
            Variant::Base | Variant::NewTopics => {
                self.fleet(&poisson(self.rate - commands), &poisson(commands))
            }
        }
    }

    /// Saturation: every client publishes again as soon as its last message is delivered.
    pub(crate) fn closed_loop(self) -> Load {
        self.fleet("window = 1", "window = 1")
    }

    /// As much as the relay supports, which is [`Variant::Group`] without sessions.
    pub(super) fn for_relay(mut self) -> Load {
        (self.sessions, self.variant) = (Sessions::Clean, Variant::Group);
        let mut load = self.open_loop();
        load.arguments.push("--raw".to_owned());
        load
    }

    /// Devices that only publish, and consumers that only subscribe.
    fn telemetry(self, filter: &str, topic: &str, retain: bool) -> Load {
        let (devices, consumers) = (self.devices, self.consumers);
        let (session, pace) = (self.sessions.keys(), poisson(self.rate));
        let groups = format!(
            r#"
[[group]]
name = "consumers"
clients = {consumers}
subscribe = [{{ filter = "{filter}", qos = 1 }}]
{session}

[[group]]
name = "devices"
clients = {devices}
publish = {{ topic = "{topic}", qos = 1, size = 256, retain = {retain}, {pace} }}
{session}
"#
        );
        self.load(&groups, &["consumers"], &["devices"], ["", ""])
    }

    /// A publisher has one topic, so each device that receives commands has its own sender.
    fn fleet(self, telemetry_pace: &str, command_pace: &str) -> Load {
        let (devices, consumers) = (self.devices, self.consumers);
        let (senders, reconnects) = (devices / COMMAND_EVERY, self.rate / RECONNECT_EVERY);
        let session = self.sessions.keys();
        let leaf = if self.variant == Variant::NewTopics {
            "${r}-${s}"
        } else {
            "${rand:8}"
        };
        let groups = format!(
            r#"
[[group]]
name = "consumers"
clients = {consumers}
subscribe = [{{ filter = "$share/backend/fleet/+/telemetry/+", qos = 1 }}]
{session}

[[group]]
name = "devices"
clients = {devices}
subscribe = [{{ filter = "fleet/d${{i}}/commands/#", qos = 1 }}]
publish = {{ topic = "fleet/d${{i}}/telemetry/{leaf}", qos = 1, size = "{SIZES}", {telemetry_pace} }}
will = {{ topic = "fleet/d${{i}}/status", qos = 1, retain = true }}
churn = {{ rate = {reconnects}, abrupt = true, offline = "200ms" }}
{session}

[[group]]
name = "command senders"
clients = {senders}
publish = {{ topic = "fleet/d${{i}}/commands/{leaf}", qos = 1, size = "32..256", {command_pace} }}
"#
        );
        let subscribers = ["consumers"];
        let churn = r#"{ verb = "churn", groups = ["devices"] }"#;
        let publishers = ["devices", "command senders"];
        let all = [&subscribers[..], &publishers].concat();
        // Leaves no sessions, so that the broker can serve another load.
        let ending = format!(
            r#"{{ name = "disconnect", until = "sent", at_most = "10s", do = [{{ verb = "disconnect", groups = {all:?} }}] }},"#
        );
        self.load(&groups, &subscribers, &publishers, [churn, &ending])
    }

    /// Adds the stages. The sample begins in the second warm-up, so that reading the counters delays
    /// no measured message. The traffic continues until the sampler ends the overtime.
    fn load(
        self,
        groups: &str,
        subscribers: &[&str],
        publishers: &[&str],
        [churn, ending]: [&str; 2],
    ) -> Load {
        let (seconds, warm_up) = (self.seconds, self.seconds.min(20) * 250);
        let text = format!(
            r#"
name = "fleet"
run.version = 5
stage = [
  {{ name = "subscribe", until = "sent", at_most = "1m", do = [{{ verb = "connect", groups = {subscribers:?}, window = {CONNECT_WINDOW} }}] }},
  {{ name = "connect", until = "sent", at_most = "1m", do = [{{ verb = "connect", groups = {publishers:?}, window = {CONNECT_WINDOW} }}] }},
  {{ name = "warm-up", until = "{warm_up}ms", do = [{{ verb = "publish", groups = {publishers:?} }}, {churn}] }},
  {{ name = "warm-up 2", until = "50ms", do = [] }},
  {{ name = "measure", until = "{seconds}s", measured = true, do = [] }},
  {{ name = "overtime", until = "30s", do = [] }},
  {{ name = "drain", until = "settled", at_most = "30s", do = [{{ verb = "stop", groups = {publishers:?} }}] }},
  {ending}
]
{groups}"#
        );
        Load {
            scenario: Some(text),
            ..Load::new("run", seconds)
        }
    }
}

fn poisson(rate: u32) -> String {
    format!("rate = {rate}, schedule = \"poisson\"")
}
