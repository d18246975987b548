//! The simulated disk, which survives restarts.

use crate::Image;
use crate::limits::LOG_BYTES_MAX;
use crate::log::{Group, recover};
use crate::rng::Rng;

/// A base image and a write-ahead log of later group commits.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    base: Image,
    log: Vec<u8>,
    /// Bytes of the log that are synced.
    synced: usize,
}

impl Disk {
    /// A disk with nothing on it.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A disk that holds `image`, all of it synced.
    #[must_use]
    pub fn holding(image: Image) -> Self {
        Self {
            base: image,
            log: Vec::new(),
            synced: 0,
        }
    }

    /// The state that recovery finds: the base image plus all intact groups.
    #[must_use]
    pub fn recovered(&self) -> Image {
        let mut image = self.base.clone();
        recover(&self.log, &mut image);
        image
    }

    pub(crate) fn write(&mut self, group: &Group) {
        group.append_to(&mut self.log);
    }

    pub(crate) const fn is_synced(&self) -> bool {
        self.synced == self.log.len()
    }

    pub(crate) fn sync(&mut self) {
        self.synced = self.log.len();
        if self.log.len() > LOG_BYTES_MAX {
            *self = Self::holding(self.recovered());
        }
    }

    /// Simulates a power loss: keeps a random prefix of the unsynced bytes, and optionally corrupts it.
    pub(crate) fn lose_unsynced(&mut self, corrupts: bool, rng: &mut Rng) {
        let unsynced = self.log.len() - self.synced;
        self.log.truncate(self.synced + rng.up_to(unsynced));
        if corrupts && self.log.len() > self.synced {
            for _ in 0..=rng.up_to(3) {
                let at = self.synced + rng.up_to(self.log.len() - self.synced - 1);
                self.log[at] ^= 1 << rng.up_to(7);
            }
        }
    }
}
