//! When to warn of the expiry of a certificate or a CRL.

use core::ops::Range;
use core::time::Duration;
use std::time::SystemTime;

/// The validity period of one of a listener's certificates or CRLs.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The listener's name, `api` or `cluster`.
    pub listener: Box<str>,
    /// Whether it is a CRL.
    pub is_crl: bool,
    /// The period.
    pub validity: Range<SystemTime>,
}

impl Expiry {
    /// The time left; zero after the expiry.
    #[must_use]
    pub fn left(&self, now: SystemTime) -> Duration {
        self.validity.end.duration_since(now).unwrap_or_default()
    }

    /// Whether at most `notice`, and at most a quarter of the lifetime, is left. Automatic renewal usually happens when a
    /// third is left.
    #[must_use]
    pub fn is_near(&self, now: SystemTime, notice: Duration) -> bool {
        self.left(now) <= notice.min(self.left(self.validity.start) / 4)
    }
}
