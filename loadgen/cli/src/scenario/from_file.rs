//! Builds a plan from a scenario file and command-line overrides.

use anyhow::Context as _;
use loadgen_plan::file::{self, Overrides};
use loadgen_plan::{Options, Plan};
use wire_message::Qos;

use super::{allow, input_files, target, template};
use crate::built_in;
use crate::command_line::FileArguments;

/// Loads a built-in scenario by name, or else a file.
pub(super) fn from_file(of: &FileArguments) -> anyhow::Result<Plan> {
    let read;
    let text = if let Some(text) = built_in::find(&of.file) {
        text
    } else {
        let bytes = std::fs::read(&of.file).with_context(|| {
            format!(
                "read scenario {}, a file or a name of `loadgen list`",
                of.file
            )
        })?;
        read = wire_text::decode(&bytes).with_context(|| format!("scenario {}", of.file))?;
        &read
    };
    let file_transport = file::transport(text).with_context(|| format!("scenario {}", of.file))?;
    let options = Options {
        target: target(&of.broker, &of.transport, file_transport)?,
        allow: allow(&of.check),
        ..Options::default()
    };
    file::parse_with_overrides(text, &options, &overrides(of)?, of.scale)
        .with_context(|| format!("scenario {}", of.file))
}

fn overrides(of: &FileArguments) -> anyhow::Result<Overrides> {
    let overrides = &of.overrides;
    let qos = overrides
        .qos
        .map(|qos| Qos::from_bits(qos).context("QoS is 0, 1 or 2"));
    Ok(Overrides {
        version: overrides.mqtt_version.map(|version| version.0),
        username: overrides.username.as_deref().map(template).transpose()?,
        password: overrides.password.clone(),
        credentials_file: overrides.credentials.clone(),
        keep_alive_s: overrides.keep_alive,
        clean_start: overrides.clean_start,
        session_expiry_s: overrides.session_expiry,
        connect_rate: overrides.connect_rate,
        qos: qos.transpose()?,
        size: overrides.size.clone(),
        payload: overrides
            .payload
            .as_deref()
            .map(input_files::payload)
            .transpose()?,
        warm_up: overrides.warm_up,
        duration: overrides.duration,
        drain: overrides.drain,
        seed: of.check.seed,
    })
}
