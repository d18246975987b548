//! Claims of clean sessions to their client IDs, which a partition's leader keeps in memory.

use bytes::{Buf, BufMut};
use cluster_link::ClaimMap;
use store_model::UnixMillis;
use wire_message::ClientId;

use crate::channel::{Endpoint, MalformedFrame};

/// One connection's claim to a client ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The hash of the client ID.
    pub client: u64,
    /// Orders the claims to that ID.
    pub number: ClaimNumber,
}

/// Derived from the wall time of a CONNECT; unique on its shard, and below 2^50. The default precedes all claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClaimNumber(pub u64);

impl ClaimNumber {
    /// The bits that count the claims within a millisecond.
    const COUNTER_BITS: u32 = 8;

    /// The number of a shard's next claim.
    #[must_use]
    pub fn next_at(self, wall: UnixMillis) -> Self {
        Self((self.0 + 1).max(wall.0 << Self::COUNTER_BITS))
    }
}

/// A message about a [`Claim`], to or from the leader of its partition.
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
    /// From the leader: the CONNECT may proceed once another node has had time to publish the will of the evicted connection.
    GrantedAfterEviction,
    /// From the leader: it hosts a session of the client, which only a CONNECT there can replace.
    Hosted,
    /// From the leader: a later connection has the client ID, the will has an uncommitted tombstone,
    /// or an earlier will was published while this connection was unknown.
    Evicted,
    /// From the leader: the same, and it is too late for the will. The client is online again, or the tombstone is committed.
    Superseded,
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
            Self::GrantedAfterEviction => (6, ""),
            Self::Superseded => (7, ""),
        };
        out.put_u64(claim.client);
        out.put_u64(claim.number.0);
        out.put_u8(kind);
        out.put_slice(client.as_bytes());
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    ///
    /// If the frame is truncated or invalid.
    pub fn decode(mut frame: &[u8]) -> Result<(Claim, Self), MalformedFrame> {
        let (client, number) = (frame.try_get_u64()?, ClaimNumber(frame.try_get_u64()?));
        let message = match (frame.try_get_u8()?, str::from_utf8(frame)) {
            (0, Ok(id)) => Self::Request(ClientId::new(id)),
            (1, Ok(id)) => Self::Report(ClientId::new(id)),
            (2, _) => Self::Release,
            (3, _) => Self::Granted,
            (4, _) => Self::Hosted,
            (5, _) => Self::Evicted,
            (6, _) => Self::GrantedAfterEviction,
            (7, _) => Self::Superseded,
            _ => return Err(MalformedFrame),
        };
        Ok((Claim { client, number }, message))
    }
}

/// The shards that hold client IDs: one entry per clean connection in the partitions that this shard leads.
#[derive(Debug, Default)]
pub struct ClaimTable {
    claims: ClaimMap,
    /// The shards, by the index that `claims` uses. The slots of closed channels are reused.
    holders: Vec<Option<Endpoint>>,
}

impl ClaimTable {
    /// Grants a claim, and returns the one that it replaces.
    pub fn grant(&mut self, to: Endpoint, claim: Claim) -> Option<(Endpoint, Claim)> {
        if self.slot(Some(to)).is_none() && self.slot(None).is_none() {
            self.holders.push(None);
        }
        let slot = self.slot(Some(to)).or_else(|| self.slot(None))?;
        self.holders[usize::from(slot)] = Some(to);
        let (holder, number) = self.claims.insert(claim.client, slot, claim.number.0)?;
        self.resolve(claim.client, holder, ClaimNumber(number))
            .filter(|before| *before != (to, claim))
    }

    /// Records the claim of an open connection. On a conflict, returns the older claim, which
    /// loses.
    pub fn report(&mut self, from: Endpoint, claim: Claim) -> Option<(Endpoint, Claim)> {
        match self.claims.get(claim.client) {
            Some((_, number)) if number > claim.number.0 => Some((from, claim)),
            _ => self.grant(from, claim),
        }
    }

    /// Removes a claim, unless another has replaced it.
    pub fn release(&mut self, from: Endpoint, claim: Claim) {
        let held = self.claims.get(claim.client);
        let held = held.and_then(|(slot, it)| self.resolve(claim.client, slot, ClaimNumber(it)));
        if held == Some((from, claim)) {
            self.claims.remove(claim.client);
        }
    }

    /// The number of the claim that holds a client ID.
    #[must_use]
    pub fn number_of(&self, client: u64) -> Option<ClaimNumber> {
        self.claims.get(client).map(|(_, it)| ClaimNumber(it))
    }

    /// Removes and returns any claim to a client ID.
    pub fn revoke(&mut self, client: u64) -> Option<(Endpoint, Claim)> {
        let (slot, number) = self.claims.remove(client)?;
        self.resolve(client, slot, ClaimNumber(number))
    }

    /// Removes the claims of a shard whose channel has closed. It reports them on the next one.
    pub fn forget(&mut self, holder: Endpoint) {
        if let Some(slot) = self.slot(Some(holder)) {
            self.claims.remove_holder(slot);
            self.holders[usize::from(slot)] = None;
        }
    }

    fn slot(&self, holder: Option<Endpoint>) -> Option<u16> {
        let index = self.holders.iter().position(|it| *it == holder)?;
        u16::try_from(index).ok()
    }

    fn resolve(&self, client: u64, slot: u16, number: ClaimNumber) -> Option<(Endpoint, Claim)> {
        Some((self.holders[usize::from(slot)]?, Claim { client, number }))
    }
}
