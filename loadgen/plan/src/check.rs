//! Plan validation.

mod bounds;

use core::time::Duration;

use thiserror::Error;
use wire_message::{FilterError, Qos, TopicError};
use wire_mqtt::Version;

use crate::limits::{
    BURST_MAX, CLIENTS_MAX, GROUPS_MAX, MESSAGES_MAX, RATE_MAX, RATE_MIN, STAGES_MAX, TIME_MAX,
    WILL_BYTES_MIN, WINDOW_MAX,
};
use crate::{Group, Load, Plan, Publishing, Reading, Schedule, SizeError, Transport, Verb};
use bounds::{check_duration, check_rate, check_texts};

/// Why a plan is invalid.
#[derive(Clone, Debug, PartialEq, Error)]
#[expect(missing_docs, reason = "the messages say what is wrong")]
pub enum PlanError {
    #[error("the plan has {_0} groups, 1 to {GROUPS_MAX} are possible")]
    Groups(usize),
    #[error("the plan has {_0} stages, at most {STAGES_MAX} are possible")]
    Stages(usize),
    #[error("the plan has {_0} clients, 1 to {CLIENTS_MAX} are possible")]
    Clients(u64),
    #[error("{pairs} pairs of publishers and subscribers are too many to check; use fewer")]
    Pairs { pairs: u64 },
    #[error("topic `{topic}`: {error}")]
    Topic { topic: String, error: TopicError },
    #[error("filter `{filter}`: {error}")]
    Filter { filter: String, error: FilterError },
    #[error("two groups or subscriptions of one client have the filter `{filter}`")]
    FilterTwice { filter: String },
    #[error(
        "client {client} gets stream {stream} by two subscriptions; brokers may deliver once or \
         twice, so nothing could be checked"
    )]
    Overlap { client: u32, stream: u32 },
    #[error(
        "group `{group}` publishes with a window, but its subscribers are in several processes; \
         use --rate, or --threads instead of --processes or --part"
    )]
    LoopSpansProcesses { group: String },
    #[error("group `{group}`: {error}")]
    Size { group: String, error: SizeError },
    #[error("{of}: {what} is {RATE_MIN} to {RATE_MAX} per second, not {rate:?}")]
    Rate {
        of: String,
        what: &'static str,
        rate: f64,
    },
    #[error("group `{group}`: a window is 1 to {WINDOW_MAX} messages, not {window}")]
    Window { group: String, window: u32 },
    #[error("group `{group}`: a burst must be 1 to {BURST_MAX} messages, and needs a rate")]
    Burst { group: String },
    #[error("group `{group}`: {messages} messages are too many, {MESSAGES_MAX} are possible")]
    Messages { group: String, messages: u128 },
    #[error("group `{group}`: {what} may be {bytes} bytes long, {most} are possible")]
    Text {
        group: String,
        what: &'static str,
        bytes: usize,
        most: usize,
    },
    #[error("{of} takes {time:?}, {TIME_MAX:?} are possible")]
    Long { of: String, time: Duration },
    #[error("group `{group}`: {what} exists in MQTT 5.0 only")]
    NotInVersion { group: String, what: &'static str },
    #[error("group `{group}`: {rule}")]
    Rule { group: String, rule: &'static str },
    #[error("stage `{stage}` names group number {group}, which does not exist")]
    NoGroup { stage: String, group: u16 },
    #[error("{what} needs {of}, at least {least}")]
    TooFew {
        what: &'static str,
        of: &'static str,
        least: u32,
    },
    #[error("{_0} uses fixed topics and does not accept --topic")]
    OwnTopics(&'static str),
    #[error("{_0} requires TLS: use --ssl, or a URL with mqtts:// or wss://")]
    NeedsTls(&'static str),
    #[error("{_0} requires QUIC: use --quic, or a URL with quic://")]
    NeedsQuic(&'static str),
    #[error("no broker to connect to")]
    NoBroker,
    #[error("with --raw there is no MQTT: {_0}")]
    Raw(&'static str),
}

impl Plan {
    /// Validates the plan and numbers its clients.
    ///
    /// Topics and filters depend on the run id, and are validated by
    /// [`Audience::new`](crate::Audience).
    ///
    /// # Errors
    ///
    /// [`PlanError`], the first that is found.
    pub fn check(&mut self) -> Result<(), PlanError> {
        check_groups(self.groups.len())?;
        if self.stages.len() > STAGES_MAX {
            return Err(PlanError::Stages(self.stages.len()));
        }
        let clients = self
            .groups
            .iter()
            .map(|group| u64::from(group.clients))
            .sum();
        if clients == 0 || clients > u64::from(CLIENTS_MAX) {
            return Err(PlanError::Clients(clients));
        }
        let mut first = 0;
        for group in &mut self.groups {
            group.first = first;
            first += group.clients;
        }
        if self.target.brokers.is_empty() {
            return Err(PlanError::NoBroker);
        }
        for group in &self.groups {
            check_version(group, &self.target.transport)?;
            check_group(group)?;
            check_texts(group)?;
            if self.target.raw {
                check_raw(group)?;
                if self.target.transport.quic_streams > 0 {
                    return Err(PlanError::Raw("--quic-streams is not supported"));
                }
            }
            check_quic(group, &self.target.transport)?;
        }
        for stage in &self.stages {
            let name = || format!("stage `{}`", stage.name);
            for action in &stage.actions {
                if let Verb::Connect { rate_per_s, .. } = action.verb
                    && let Some(rate) = rate_per_s
                {
                    check_rate(name, "the connect rate", rate)?;
                }
                if usize::from(action.group) >= self.groups.len() {
                    let stage = stage.name.clone();
                    return Err(PlanError::NoGroup {
                        stage,
                        group: action.group,
                    });
                }
            }
            check_duration(name, stage.until.at_most())?;
        }
        Ok(())
    }
}

/// Validates the number of groups; usable before a plan exists.
pub(crate) fn check_groups(groups: usize) -> Result<(), PlanError> {
    if (1..=GROUPS_MAX).contains(&groups) {
        return Ok(());
    }
    Err(PlanError::Groups(groups))
}

fn check_group(group: &Group) -> Result<(), PlanError> {
    let connect = &group.connect;
    let has_name = connect.username.is_some() || connect.credentials_file.is_some();
    let can_log_in = has_name || connect.password.is_none() || connect.version == Version::V5;
    require(
        group,
        can_log_in,
        "before MQTT 5.0, a password needs a user name",
    )?;
    if let Some(will) = &group.connect.will {
        require(
            group,
            will.bytes >= WILL_BYTES_MIN,
            "a will needs at least 32 bytes",
        )?;
        require(
            group,
            !will.topic.has_sequence(),
            "a will topic cannot contain ${s}",
        )?;
        let is_valid = !will.birth || (will.qos == Qos::AtLeastOnce && will.delay_s == 0);
        require(
            group,
            is_valid,
            "a birth message needs a will with QoS 1 and no delay",
        )?;
    }
    let has_sequence = group.subscribe.iter().any(|of| of.filter.has_sequence());
    require(group, !has_sequence, "a filter cannot contain ${s}")?;
    let reads = !matches!(
        group.reading,
        Reading::BytesPerSecond(0) | Reading::MessagesPerSecond(0)
    );
    require(group, reads, "the read rate must be above zero")?;
    let has_one_pace = group.ack_delay.is_zero() || group.reading == Reading::Full;
    require(
        group,
        has_one_pace,
        "`ack_delay` and a read rate exclude each other",
    )?;
    let name = || format!("the acknowledgement delay of group `{}`", group.name);
    check_duration(name, group.ack_delay)?;
    if let Some(churn) = &group.churn {
        check_rate(|| of_group(group), "churn", churn.per_s)?;
        let name = || format!("the offline time of group `{}`", group.name);
        check_duration(name, churn.offline)?;
    }
    let has_valid_qos = group.respond.is_none_or(|of| of.qos != Qos::ExactlyOnce);
    require(group, has_valid_qos, "responses must use QoS 0 or 1")?;
    let publishing = group.publish.as_ref();
    publishing.map_or(Ok(()), |publishing| check_publishing(group, publishing))
}

/// Rejects MQTT 5.0 features in a group with an older version.
fn check_version(group: &Group, transport: &Transport) -> Result<(), PlanError> {
    let uses = |feature: fn(&Publishing) -> bool| group.publish.as_ref().is_some_and(feature);
    let will = group.connect.will.as_ref();
    let features = [
        (group.connect.session_expiry_s.is_some(), "session expiry"),
        (will.is_some_and(|will| will.delay_s > 0), "will delay"),
        (group.respond.is_some(), "response topic"),
        (uses(|of| of.alias), "topic alias"),
        (uses(|of| !of.user_properties.is_empty()), "user property"),
        (uses(|of| of.expiry_s.is_some()), "message expiry"),
        (uses(|of| of.response.is_some()), "response topic"),
        (transport.quic_own_streams, "--quic-own-streams"),
    ];
    if group.connect.version != Version::V5
        && let Some((_, what)) = features.into_iter().find(|(used, _)| *used)
    {
        let group = group.name.clone();
        return Err(PlanError::NotInVersion { group, what });
    }
    Ok(())
}

/// Fails with `rule` unless it `holds`.
fn require(group: &Group, holds: bool, rule: &'static str) -> Result<(), PlanError> {
    if holds {
        return Ok(());
    }
    let group = group.name.clone();
    Err(PlanError::Rule { group, rule })
}

fn check_publishing(group: &Group, publishing: &Publishing) -> Result<(), PlanError> {
    let size = publishing.size.check();
    size.map_err(|error| PlanError::Size {
        group: group.name.clone(),
        error,
    })?;
    check_load(group, publishing.load)?;
    let is_open_loop = matches!(publishing.load, Load::Rate { .. });
    let burst_max = if is_open_loop { BURST_MAX } else { 1 };
    if !(1..=burst_max).contains(&publishing.burst) {
        let group = group.name.clone();
        return Err(PlanError::Burst { group });
    }
    if let Some(limit) = publishing.limit {
        let messages = u128::from(limit) * u128::from(group.clients);
        if messages > MESSAGES_MAX.into() {
            return Err(PlanError::Messages {
                group: group.name.clone(),
                messages,
            });
        }
    }
    let conflicts = publishing.topic.has_sequence() && publishing.alias;
    require(group, !conflicts, "a topic with ${s} cannot have an alias")
}

fn check_load(group: &Group, load: Load) -> Result<(), PlanError> {
    match load {
        Load::Rate { per_s, schedule } => {
            check_rate(|| of_group(group), "the rate", per_s)?;
            if let Schedule::Ramp { to_per_s, over } = schedule {
                check_rate(|| of_group(group), "the ramp's last rate", to_per_s)?;
                check_duration(|| format!("the ramp of group `{}`", group.name), over)?;
                require(group, !over.is_zero(), "the ramp time must be above zero")?;
            }
            Ok(())
        }
        Load::Unacknowledged(window) | Load::Window(window) => {
            if (1..=WINDOW_MAX).contains(&window) {
                return Ok(());
            }
            Err(PlanError::Window {
                group: group.name.clone(),
                window,
            })
        }
    }
}

fn check_quic(group: &Group, transport: &Transport) -> Result<(), PlanError> {
    let moves = group.churn.is_some_and(|churn| churn.moves);
    require(group, transport.quic || !moves, "address changes need QUIC")?;
    let has_birth = group.connect.will.as_ref().is_some_and(|will| will.birth);
    let is_plain = group.ack_delay.is_zero() && !has_birth;
    let rule = "`ack_delay` and `birth` conflict with --quic-streams";
    require(group, transport.quic_streams == 0 || is_plain, rule)?;
    let alias = group.publish.as_ref().is_some_and(|of| of.alias);
    let rule = "a topic alias is known on one stream only, so it conflicts with --quic-streams";
    require(group, transport.quic_streams == 0 || !alias, rule)
}

/// Rejects features that need an MQTT broker, because the target of `--raw` only relays bytes.
fn check_raw(group: &Group) -> Result<(), PlanError> {
    let publishes = group.publish.as_ref();
    if publishes.is_some_and(|publishing| publishing.qos == Qos::ExactlyOnce) {
        return Err(PlanError::Raw("QoS 2 is not supported"));
    }
    let acknowledged = publishes.filter(|publishing| publishing.qos == Qos::AtLeastOnce);
    if acknowledged.is_some_and(|publishing| publishing.size.min() != publishing.size.max()) {
        let what = "acknowledgements follow the number of bytes, so QoS 1 needs a fixed size";
        return Err(PlanError::Raw(what));
    }
    if publishes.is_some_and(|publishing| publishing.response.is_some()) {
        return Err(PlanError::Raw("requests are not supported"));
    }
    if publishes.is_some_and(|publishing| publishing.payload.is_some()) {
        return Err(PlanError::Raw("JSON payloads are not supported"));
    }
    if group.connect.will.as_ref().is_some_and(|will| will.birth) {
        return Err(PlanError::Raw("birth messages are not supported"));
    }
    if publishes.is_some() && !group.subscribe.is_empty() {
        return Err(PlanError::Raw("a client cannot both publish and subscribe"));
    }
    Ok(())
}

fn of_group(group: &Group) -> String {
    format!("group `{}`", group.name)
}

#[cfg(test)]
mod tests;
