//! What was run: scenario, command, clients and machine.

use serde::{Deserialize, Serialize};

use crate::units::{bytes, count, nanoseconds, utc};

/// What was run, and where.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Run {
    /// The run id, which messages also carry.
    pub id: String,
    /// The scenario by its name on the command line, or the file's name.
    pub scenario: String,
    /// The user's name for the run; defaults to the scenario.
    pub name: String,
    /// The command line, starting with the program. The caller must redact passwords.
    pub command: Vec<String>,
    /// Wall clock at the start, milliseconds since 1970.
    pub started_unix_ms: u64,
    /// Version of the load generator.
    pub version: String,
    /// Random seed.
    pub seed: u64,
    /// Worker threads of each process.
    pub threads: u32,
    /// Number of generator processes, on all machines.
    pub processes: u32,
    /// Number of other machines that drove a part of the clients.
    #[serde(default)]
    pub remote_parts: u32,
    /// The most by which the clocks of two parts may have differed; zero on one machine.
    #[serde(default)]
    pub clock_error_ns: u64,
    /// Description of the transport, including insecure settings; empty for plain TCP.
    #[serde(default)]
    pub transport: String,
    /// The client groups.
    #[serde(default)]
    pub groups: Vec<Group>,
    /// Where the generator ran.
    #[serde(default)]
    pub machine: Machine,
}

/// A group of clients with the same behaviour.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Group {
    /// Name of the group.
    pub name: String,
    /// Clients in it.
    pub clients: u32,
    /// Description of the topic, QoS, size and rate; empty if the group does not publish.
    #[serde(default)]
    pub publishes: String,
    /// Description of the subscriptions; empty if there are none.
    #[serde(default)]
    pub subscribes: String,
}

/// A machine.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Machine {
    /// Model of the processor.
    #[serde(default)]
    pub processor: String,
    /// Cores that the process may use.
    #[serde(default)]
    pub cores: u32,
    /// Memory in bytes.
    #[serde(default)]
    pub memory_bytes: u64,
    /// Release of the kernel.
    #[serde(default)]
    pub kernel: String,
}

impl Run {
    /// The command line as it can be pasted into a shell.
    pub(crate) fn shell_command(&self) -> String {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,=@%+".contains(c);
        let quoted = |word: &String| {
            if !word.is_empty() && word.chars().all(plain) {
                word.clone()
            } else {
                format!("'{}'", word.replace('\'', "'\\''"))
            }
        };
        self.command
            .iter()
            .map(quoted)
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// The number of parts and their clock error; empty for a run on one machine.
    pub(crate) fn describe_parts(&self) -> String {
        if self.remote_parts == 0 {
            return String::new();
        }
        let (parts, error) = (
            u64::from(self.remote_parts) + 1,
            nanoseconds(self.clock_error_ns),
        );
        format!("in {parts} parts, with a clock error of at most {error}")
    }

    /// When, how and where the run took place.
    pub(crate) fn details(&self) -> [String; 3] {
        let (started, machine) = (utc(self.started_unix_ms), &self.machine);
        let (threads, memory) = (self.threads, bytes(machine.memory_bytes));
        [
            format!("{}, run {}, started {started}", self.scenario, self.id),
            format!(
                "loadgen {}, seed {}, {} process(es) with {threads} thread(s)",
                self.version, self.seed, self.processes
            ),
            format!(
                "{}, {} cores, {memory}, Linux {}",
                machine.processor, machine.cores, machine.kernel
            ),
        ]
    }
}

impl Group {
    /// The group's name, size and activity in one line.
    #[must_use]
    pub fn describe(&self) -> String {
        let mut activities = Vec::new();
        if !self.publishes.is_empty() {
            activities.push(format!("publish {}", self.publishes));
        }
        if !self.subscribes.is_empty() {
            activities.push(format!("subscribe to {}", self.subscribes));
        }
        let clients = count(self.clients.into());
        format!("{} {clients} {}", self.name, activities.join(", "))
    }
}
