//! The hold that keeps an unconfirmed copy of a broker away from the systems that the original works with.
//!
//! It covers whatever writes to such a system or takes messages from it. Lookups, such as those of authentication, go on.
//! It lasts as long as the process, so no component has to resume: a confirmed copy restarts.

use core::sync::atomic::{AtomicBool, Ordering};

static IS_HELD: AtomicBool = AtomicBool::new(false);

/// Makes [`check_outbound`] fail for the rest of this process.
pub fn hold_outbound() {
    IS_HELD.store(true, Ordering::Relaxed);
}

/// Checks that this process may write to an outside system, or take messages from one.
///
/// # Errors
///
/// After [`hold_outbound`], with the way to end the hold.
pub fn check_outbound() -> Result<(), &'static str> {
    if IS_HELD.load(Ordering::Relaxed) {
        return Err(
            "this broker is an unconfirmed copy of a backup, so its connectors, webhooks, ExHook servers and exporters are on hold; \
             if it replaces the original, run `skein data confirm`",
        );
    }
    Ok(())
}
