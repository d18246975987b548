//! The residency history of a session, which only clusters of versions 0.1 and 0.2 have used.

use rkyv::{Archive, Serialize};
use wire_mqtt::PacketId;

use super::{RecordError, archive};
use crate::{Number, UnixMillis};

/// The nodes that recently hosted a session. Part of the session record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stays {
    /// When the session began to receive messages on its current node.
    pub since: UnixMillis,
    /// Earlier residencies, oldest first.
    pub former: Vec<Stay>,
}

/// A session's residency on a previous node, in that node's times and numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stay {
    /// The hash of the node's id.
    pub node: u64,
    /// The session's number there.
    pub session: Number,
    /// Start of the interval in which it received that node's messages.
    pub since: UnixMillis,
    /// End of that interval.
    pub until: UnixMillis,
    /// The epoch of that node's claim; 0 during the migration.
    pub epoch: u64,
    /// Queued messages with lower numbers migrated with the session.
    pub below: Number,
    /// Whether it also gets all other past and future messages of that node for its own subscriptions.
    pub is_whole: bool,
    /// The client may retransmit QoS 2 messages whose dedup keys there are above this number; `None` once it has
    /// moved on to other messages.
    pub closed: Option<Number>,
    /// Packet IDs released since, which are exempt from `closed`.
    pub released: Vec<PacketId>,
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
struct StaysV1 {
    since: u64,
    former: Vec<StayV1>,
}

#[derive(Archive, Serialize)]
struct StayV1 {
    node: u64,
    session: u64,
    since: u64,
    until: u64,
    epoch: u64,
    below: u64,
    is_whole: bool,
    closed: Option<u64>,
    released: Vec<u16>,
}

impl Stays {
    /// The bytes for [`super::Session::stays`].
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let former = self.former.iter().map(|stay| StayV1 {
            node: stay.node,
            session: stay.session.0,
            since: stay.since.0,
            until: stay.until.0,
            epoch: stay.epoch,
            below: stay.below.0,
            is_whole: stay.is_whole,
            closed: stay.closed.map(|closed| closed.0),
            released: stay.released.iter().map(|id| id.value()).collect(),
        });
        let stays = StaysV1 {
            since: self.since.0,
            former: former.collect(),
        };
        let mut bytes = Vec::new();
        archive::write(1, &[], &stays, &mut bytes);
        bytes
    }

    /// The inverse of [`Self::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, RecordError> {
        let archive: &ArchivedStaysV1 = archive::read(&[], bytes)?;
        let former = archive.former.iter().map(|stay| {
            let released = stay.released.iter().map(|id| id.to_native());
            Stay {
                node: stay.node.to_native(),
                session: Number(stay.session.to_native()),
                since: UnixMillis(stay.since.to_native()),
                until: UnixMillis(stay.until.to_native()),
                epoch: stay.epoch.to_native(),
                below: Number(stay.below.to_native()),
                is_whole: stay.is_whole,
                closed: stay.closed.as_ref().map(|it| Number(it.to_native())),
                released: released.filter_map(PacketId::new).collect(),
            }
        });
        Ok(Self {
            since: UnixMillis(archive.since.to_native()),
            former: former.collect(),
        })
    }
}
