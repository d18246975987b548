//! `skein cluster`: manages cluster membership.

mod depart;
mod evacuate;
mod join;
mod keygen;
mod status;

use std::io::{self, Write};

use crate::broker::{CliError, outcome};
use crate::{ClusterCommand, Outcome};

/// Runs `skein cluster`. `random` is secret key material for `keygen`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn cluster(
    command: &ClusterCommand,
    random: [u8; 40],
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let output = match command {
        ClusterCommand::Evacuate(arguments) => evacuate::evacuate(arguments, true, environment),
        ClusterCommand::Join { address, broker } => join::join(address, broker, environment),
        ClusterCommand::Leave { broker } => depart::leave(broker, environment),
        ClusterCommand::Rebalance(arguments) => evacuate::evacuate(arguments, false, environment),
        ClusterCommand::Keygen { file } => keygen::keygen(file, &random).map_err(CliError::Failed),
        ClusterCommand::Recover { broker } => depart::recover(broker, environment),
        ClusterCommand::Remove { node, broker } => depart::remove(node, broker, environment),
        ClusterCommand::Status { api, json } => {
            let output = status::status(api, environment, *json);
            output.map_err(CliError::Failed)
        }
    };
    outcome(output.and_then(|text| Ok(write!(out, "{text}")?)), errors)
}
