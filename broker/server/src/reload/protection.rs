//! The confirmation of a change that ends authentication or the ACL.

use anyhow::bail;
use broker_config::{Config, ended_protection};
use broker_control::{ConfigChange, UNCONFIRMED};

/// Refuses a request that ends access control, unless it is confirmed or a dry run.
pub(super) fn check_confirmed(
    request: &ConfigChange,
    before: &Config,
    after: &Config,
) -> anyhow::Result<()> {
    if request.is_confirmed || request.is_dry_run {
        return Ok(());
    }
    let ended = ended_protection(before, after);
    if !ended.is_empty() {
        bail!("{UNCONFIRMED}{}", ended.join("; "));
    }
    Ok(())
}
