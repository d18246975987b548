//! A delayed message is early only by the error of the clocks.
//!
//! Source: guide/delivery-reference.md.

use core::time::Duration;

use crate::history::History;
use crate::violation::{Checked, ensure};

/// Checks the property for every delivery.
pub(super) fn check(history: &History, clock_error: Duration) -> Checked {
    for delivery in history.sessions.iter().flat_map(|it| &it.deliveries) {
        let Some(id) = delivery.message else { continue };
        let message = history.message(id);
        if let Some(delay_s) = message.delay_s {
            let waited = delivery.at.since(message.since) + clock_error;
            ensure(waited.as_secs() >= u64::from(delay_s), "delayed", || {
                format!("{id} is early")
            })?;
        }
    }
    Ok(())
}
