//! Channels, which connect sources to sinks.

use shard_uring::SocketKey;

use super::limits::CHANNELS_MAX;

/// Sources and sinks under one number: every byte of each source goes to every sink, or to one if it is shared.
#[derive(Default)]
pub(super) struct Channel {
    pub(super) sinks: Vec<Sink>,
    /// Number of sources.
    pub(super) sources: usize,
    /// Number of sinks that are full.
    pub(super) full: usize,
    /// Sources paused until no sink is full.
    pub(super) waiting: Vec<usize>,
    /// Whether bytes were forwarded without tracking frame boundaries.
    pub(super) unframed: bool,
    /// The index of the sink whose turn it is, if the channel is shared.
    pub(super) turn: Option<usize>,
}

/// Where a channel's bytes go.
#[derive(Clone, Copy)]
pub(super) struct Sink {
    pub(super) peer: usize,
    pub(super) socket: SocketKey,
}

/// All channels, by number.
#[derive(Default)]
pub(super) struct Channels(Vec<Channel>);

impl Channels {
    /// The channel with this number, created on demand; `None` if the number is too high.
    pub(super) fn channel(&mut self, number: u32) -> Option<&mut Channel> {
        if number >= CHANNELS_MAX {
            return None;
        }
        let index = number as usize;
        if index >= self.0.len() {
            self.0.resize_with(index + 1, Channel::default);
        }
        self.0.get_mut(index)
    }
}
