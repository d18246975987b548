//! What a round is played with, and how it ended.

use std::path::PathBuf;
use std::time::Duration;

/// How the broker's lives end, but for the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// `SIGKILL`.
    Kill,
    /// Not at all: all connections are cut. What is found then has nothing to do with a crash.
    Never,
    /// `SIGKILL`, and what was not synced is taken from the data folder. Needs strace.
    PowerLoss,
    /// `SIGKILL`, and the data folder is emptied: a control, which must be found out.
    Wiped,
}

/// When the broker syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After it acknowledges, later than most lives last: a control with [`Ending::PowerLoss`].
    Late,
    /// After it acknowledges, a fifth of a second later at most: what is older must be there.
    Relaxed,
    /// Before it acknowledges, its default.
    Strict,
}

impl Durability {
    /// How long the broker may leave something unsynced; `None` if it acknowledges nothing before.
    pub(crate) const fn sync_interval(self) -> Option<Duration> {
        match self {
            // Shorter than a publish is held when there is too much to sync.
            Self::Late => Some(Duration::from_secs(5)),
            Self::Relaxed => Some(Duration::from_millis(200)),
            Self::Strict => None,
        }
    }
}

/// What a round is played with.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The binary `skein`.
    pub binary: PathBuf,
    /// How its lives end.
    pub ending: Ending,
    /// When it syncs.
    pub durability: Durability,
    /// Whether a rule sends messages through a bridge to a server that is down in some lives.
    pub has_bridge: bool,
}

impl Settings {
    /// Whether the round must be found out.
    pub(crate) fn is_control(&self) -> bool {
        let is_late = self.durability == Durability::Late;
        self.ending == Ending::Wiped || is_late && self.ending == Ending::PowerLoss
    }
}

/// How a round ended.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Broken promises, and errors in the broker's log.
    pub violations: usize,
    /// The violations in words.
    pub report: String,
    /// The round in a line.
    pub summary: String,
    /// Bytes of the store's log that a power loss took.
    pub log_bytes_lost: u64,
}
