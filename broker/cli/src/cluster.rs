//! `skein cluster`: several machines as one broker.

mod depart;
mod evacuate;
mod join;
mod keygen;
mod status;

use std::io::{self, Write};

use crate::broker::{Undone, outcome};
use crate::{ClusterCommand, Outcome};

/// Does what was asked for and says what came of it to `out`, or why it can't be done to `errors`. `chance` is
/// what nobody else knows, `environment` that of the broker's configuration.
///
/// # Errors
///
/// Only if a stream fails.
pub fn cluster(
    command: &ClusterCommand,
    random: [u8; 40],
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let said = match command {
        ClusterCommand::Evacuate(arguments) => evacuate::evacuate(arguments, true, environment),
        ClusterCommand::Join { address, broker } => join::join(address, broker, environment),
        ClusterCommand::Leave { broker } => depart::leave(broker, environment),
        ClusterCommand::Rebalance(arguments) => evacuate::evacuate(arguments, false, environment),
        ClusterCommand::Keygen { file } => keygen::keygen(file, &random).map_err(Undone::Unable),
        ClusterCommand::Recover { broker } => depart::recover(broker, environment),
        ClusterCommand::Remove { node, broker } => depart::remove(node, broker, environment),
        ClusterCommand::Status { config, json } => {
            let said = status::status(config.as_deref(), environment, *json);
            said.map_err(Undone::Unable)
        }
    };
    outcome(said.and_then(|text| Ok(write!(out, "{text}")?)), errors)
}
