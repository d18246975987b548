//! Claims of clean sessions to their client IDs, which a partition's leader keeps in memory.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};
use wire_message::ClientId;

use crate::channel::{Endpoint, MalformedFrame};

/// One connection's claim to a client ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The hash of the client ID.
    pub client: u64,
    /// Derived from the wall time of the CONNECT; unique on its shard, and never zero.
    pub number: u64,
}

/// What is said about a [`Claim`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimMessage {
    /// To the leader: a CONNECT waits for the claim.
    Request(ClientId),
    /// To the leader: the client is connected already.
    Report(ClientId),
    /// To the leader: the connection has ended.
    Release,
    /// From the leader: the CONNECT may proceed.
    Granted,
    /// From the leader: it hosts a session of the client, which only a CONNECT there can replace.
    Hosted,
    /// From the leader: a later connection has the client ID.
    Evicted,
}

impl ClaimMessage {
    /// Appends the payload of a frame.
    pub fn encode(&self, claim: Claim, out: &mut Vec<u8>) {
        let (kind, client) = match self {
            Self::Request(client) => (0, client.as_str()),
            Self::Report(client) => (1, client.as_str()),
            Self::Release => (2, ""),
            Self::Granted => (3, ""),
            Self::Hosted => (4, ""),
            Self::Evicted => (5, ""),
        };
        out.put_u64(claim.client);
        out.put_u64(claim.number);
        out.put_u8(kind);
        out.put_slice(client.as_bytes());
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// If the frame is truncated or invalid.
    pub fn decode(mut frame: &[u8]) -> Result<(Claim, Self), MalformedFrame> {
        let (client, number) = (frame.try_get_u64()?, frame.try_get_u64()?);
        let message = match (frame.try_get_u8()?, str::from_utf8(frame)) {
            (0, Ok(id)) => Self::Request(ClientId::new(id)),
            (1, Ok(id)) => Self::Report(ClientId::new(id)),
            (2, _) => Self::Release,
            (3, _) => Self::Granted,
            (4, _) => Self::Hosted,
            (5, _) => Self::Evicted,
            _ => return Err(MalformedFrame),
        };
        Ok((Claim { client, number }, message))
    }
}

/// The shards that hold client IDs: one entry per clean connection in the partitions that this shard leads.
#[derive(Debug, Default)]
pub struct ClaimTable {
    holders: BTreeMap<u64, (Endpoint, u64)>,
}

impl ClaimTable {
    /// Grants a claim, and returns the one that it replaces.
    pub fn grant(&mut self, to: Endpoint, claim: Claim) -> Option<(Endpoint, Claim)> {
        let (holder, number) = self.holders.insert(claim.client, (to, claim.number))?;
        Some((holder, Claim { number, ..claim })).filter(|before| *before != (to, claim))
    }

    /// Records the claim of an open connection. Of two claims, returns the older.
    pub fn report(&mut self, from: Endpoint, claim: Claim) -> Option<(Endpoint, Claim)> {
        match self.holders.get(&claim.client) {
            Some((_, number)) if *number > claim.number => Some((from, claim)),
            _ => self.grant(from, claim),
        }
    }

    /// Removes a claim, unless another has replaced it.
    pub fn release(&mut self, from: Endpoint, claim: Claim) {
        if self.holders.get(&claim.client) == Some(&(from, claim.number)) {
            self.holders.remove(&claim.client);
        }
    }

    /// Removes and returns any claim to a client ID.
    pub fn revoke(&mut self, client: u64) -> Option<(Endpoint, Claim)> {
        let (holder, number) = self.holders.remove(&client)?;
        Some((holder, Claim { client, number }))
    }

    /// Removes the claims of a shard whose channel has closed. It reports them on the next one.
    pub fn forget(&mut self, holder: Endpoint) {
        self.holders.retain(|_, (other, _)| *other != holder);
    }
}
