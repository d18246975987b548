//! The share of the memory budget that one request or configuration change may take.

use core::cell::OnceCell;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicU64};

use super::anonymous_bytes;

/// Always allowed, so that an operator can still act on a full broker.
const GUARANTEED_BYTES: u64 = 4 << 20;

/// The resident memory at which all publishes are refused. It is unlimited until the broker has started, so that what is
/// configured or stored always loads.
static CEILING_BYTES: AtomicU64 = AtomicU64::new(u64::MAX);

static IS_CRITICAL: AtomicBool = AtomicBool::new(false);

/// Lets the process grow by half of the memory that is left at the first check. The other half is for applying the result.
#[derive(Debug, Default)]
pub struct MemoryAllowance {
    /// Resident bytes at the first check.
    start: OnceCell<u64>,
}

/// A request needs more than its [`MemoryAllowance`].
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this needs more than the {} MiB that `node.max_memory` now leaves for one request", .0 >> 20)]
pub struct MemoryShortage(u64);

impl MemoryAllowance {
    /// The size of an allowance that starts now.
    #[must_use]
    pub fn bytes() -> usize {
        usize::try_from(allowed_bytes(anonymous_bytes())).unwrap_or(usize::MAX)
    }

    /// Checks that a request which is about to take `bytes` fits.
    ///
    /// # Errors
    ///
    /// If it does not.
    pub fn admit(bytes: usize) -> Result<(), MemoryShortage> {
        if bytes as u64 <= GUARANTEED_BYTES {
            return Ok(());
        }
        fit(bytes as u64, anonymous_bytes())
    }

    /// Measures the growth since the first check. Call it before each step of bounded size.
    ///
    /// # Errors
    ///
    /// If the allowance is used up.
    pub fn check(&self) -> Result<(), MemoryShortage> {
        let resident = anonymous_bytes();
        let start = *self.start.get_or_init(|| resident);
        fit(resident.saturating_sub(start), start)
    }

    /// Runs `work`, in which the regular expressions of access control share one allowance. Those beyond it fail to compile.
    pub fn for_patterns<T>(work: impl FnOnce() -> T) -> T {
        let allowance = Self::default();
        let guard = move || allowance.check().map_err(|error| error.to_string());
        broker_access::with_pattern_guard(guard, work)
    }
}

/// Whether memory is so short that all publishes are refused.
#[must_use]
pub fn is_memory_critical() -> bool {
    IS_CRITICAL.load(Relaxed)
}

/// Publishes the latest comparison with the budget.
pub(crate) fn set_memory_state(ceiling_bytes: u64, is_critical: bool) {
    CEILING_BYTES.store(ceiling_bytes, Relaxed);
    IS_CRITICAL.store(is_critical, Relaxed);
}

fn allowed_bytes(resident: u64) -> u64 {
    GUARANTEED_BYTES.max(CEILING_BYTES.load(Relaxed).saturating_sub(resident) / 2)
}

fn fit(growth: u64, start: u64) -> Result<(), MemoryShortage> {
    let allowed = allowed_bytes(start);
    if growth > allowed {
        return Err(MemoryShortage(allowed));
    }
    Ok(())
}
