//! The fleet's traffic, as a scenario file of the load generator.

use clap::ValueEnum;

use crate::load::Load;

/// Payload sizes of telemetry with their weights, and their mean.
const SIZES: &str = "64:50,256:40,1024:9,4096:1";
const SIZE_MEAN: u32 = 268;

/// One message in this many is a command, and one device in this many receives commands.
const COMMAND_EVERY: u32 = 10;

/// Messages per reconnect.
pub(crate) const RECONNECT_EVERY: u32 = 100;

/// Connects per second before the measurement.
const CONNECT_RATE: u32 = 1_500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Sessions {
    Clean,
    Persistent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Topics {
    /// Each device keeps its topic
    Fixed,
    /// No topic repeats, so every message misses the route cache, as in a very large fleet
    New,
}

/// The size and behaviour of a fleet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) devices: u32,
    pub(crate) consumers: u32,
    pub(crate) sessions: Sessions,
    pub(crate) topics: Topics,
    /// Messages per second, commands included.
    pub(crate) rate: u32,
    pub(crate) seconds: u32,
}

impl Workload {
    /// Messages at Poisson times.
    pub(crate) fn open_loop(self) -> Load {
        let commands = self.rate / COMMAND_EVERY;
        self.load(&self.groups(&poisson(self.rate - commands), &poisson(commands)))
    }

    /// Saturation: every client publishes again as soon as its last message is delivered.
    pub(crate) fn closed_loop(self) -> Load {
        self.load(&self.groups("window = 1", "window = 1"))
    }

    /// As much as the relay supports: telemetry of the mean size to one consumer.
    pub(super) fn for_relay(self) -> Load {
        let (devices, pace) = (self.devices, poisson(self.rate));
        let mut load = self.load(&format!(
            r#"
[[group]]
name = "consumer"
clients = 1
subscribe = [{{ filter = "fleet/#", qos = 1 }}]

[[group]]
name = "devices"
clients = {devices}
publish = {{ topic = "fleet/d${{i}}/telemetry/0", qos = 1, size = {SIZE_MEAN}, {pace} }}
"#
        ));
        load.arguments.push("--raw".to_owned());
        load
    }

    /// A publisher has one topic, so each device that receives commands has its own sender.
    fn groups(self, telemetry_pace: &str, command_pace: &str) -> String {
        let (devices, consumers) = (self.devices, self.consumers);
        let (senders, reconnects) = (devices / COMMAND_EVERY, self.rate / RECONNECT_EVERY);
        let session = match self.sessions {
            Sessions::Clean => "",
            Sessions::Persistent => "clean_start = false\nsession_expiry_s = 3600",
        };
        let leaf = match self.topics {
            Topics::Fixed => "${rand:8}",
            Topics::New => "${r}-${s}",
        };
        format!(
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
        )
    }

    fn load(self, groups: &str) -> Load {
        let text = format!(
            "version = 5\nconnect_rate = {CONNECT_RATE}\nwarm_up = \"2s\"\ndrain = \"30s\"\n{groups}"
        );
        // The traffic outlasts the sample, which thus includes no disconnecting.
        Load {
            seconds: self.seconds,
            ..Load::scenario(&text, self.seconds + 1)
        }
    }
}

fn poisson(rate: u32) -> String {
    format!("rate = {rate}, schedule = \"poisson\"")
}
