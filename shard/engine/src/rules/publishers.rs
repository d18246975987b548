//! The names of recent publishers, for delivery events on other shards: a message carries only a hash of the client ID.

use core::fmt;
use core::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use shard_rules::Client;
use wire_message::PublisherId;

use crate::limits::PUBLISHER_NAMES_MAX;

/// The client that published a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Publisher {
    hash: PublisherId,
    id: Box<str>,
    username: Option<Box<str>>,
    peer: Option<SocketAddr>,
}

impl Publisher {
    pub(crate) fn new(hash: PublisherId, client: &Client<'_>) -> Self {
        Self {
            hash,
            id: client.id.into(),
            username: client.username.map(Into::into),
            peer: client.peer,
        }
    }

    pub(crate) fn client(&self) -> Client<'_> {
        Client {
            id: &self.id,
            username: self.username.as_deref(),
            peer: self.peer,
            attributes: &[],
        }
    }
}

/// A lock-free, direct-mapped cache.
pub(crate) struct Publishers(Box<[ArcSwapOption<Publisher>]>);

impl Publishers {
    pub(crate) fn new() -> Self {
        Self(
            (0..PUBLISHER_NAMES_MAX)
                .map(|_| ArcSwapOption::empty())
                .collect(),
        )
    }

    fn slot(&self, hash: PublisherId) -> &ArcSwapOption<Publisher> {
        // The lowest bit only marks clients.
        &self.0[usize::try_from((hash.0 >> 1) % self.0.len() as u64).unwrap_or(0)]
    }

    pub(crate) fn remember(&self, hash: PublisherId, client: &Client<'_>) {
        let slot = self.slot(hash);
        let is_same =
            |known: &Publisher| known.hash == hash && known.username.as_deref() == client.username;
        if !slot.load().as_deref().is_some_and(is_same) {
            slot.store(Some(Arc::new(Publisher::new(hash, client))));
        }
    }

    pub(crate) fn find(&self, hash: PublisherId) -> Option<Arc<Publisher>> {
        self.slot(hash)
            .load_full()
            .filter(|known| known.hash == hash)
    }
}

impl fmt::Debug for Publishers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publishers").finish_non_exhaustive()
    }
}
