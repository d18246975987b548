//! Refuses an EMQX whose API cannot read the queues of sessions.

use super::{emqx_items, text};
use crate::broker::CliError;
use crate::emqx::Emqx;

/// The first version that lists a session's messages.
const OLDEST: (u32, u32) = (5, 6);

/// Checks the version of each running node, and returns the names of the stopped ones.
pub(super) fn check(emqx: &Emqx) -> Result<Vec<String>, CliError> {
    let mut stopped = Vec::new();
    for node in emqx_items(&emqx.read("/nodes")?, "/nodes")? {
        let (name, version) = (text(&node["node"]), text(&node["version"]));
        if node["node_status"] == "stopped" {
            stopped.push(name.to_owned());
            continue;
        }
        let Some(release) = release(version) else {
            return Err(CliError::Refused(format!(
                "{name} reports the version `{version}`, which does not show that it runs EMQX 5.6 or later"
            )));
        };
        if release < OLDEST {
            return Err(CliError::Refused(format!(
                "{name} runs EMQX {version}, whose API cannot read queued messages. Upgrade it to 5.6 or later, \
                 or move without sessions: use `--from mosquitto`, and leave out `--emqx-api` and `--emqx-key`"
            )));
        }
    }
    Ok(stopped)
}

/// The major and minor numbers of a version such as `5.0.26-g1a2b3c`.
fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.trim_start_matches(['e', 'v']).split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
