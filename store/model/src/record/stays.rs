//! Where a session has been lately, in a cluster.

use rkyv::{Archive, Serialize};
use wire_mqtt::PacketId;

use super::{RecordError, archive};
use crate::{Number, UnixMillis};

/// The nodes that a session was on. It stands in the session's head, and goes along to the next node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stays {
    /// Since when it gets messages on the node where it is.
    pub since: UnixMillis,
    /// Where it was before, the last one last.
    pub former: Vec<Stay>,
}

/// The time of a session on a node that it has left. Times and numbers are those of that node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stay {
    /// The hash of the node's id.
    pub node: u64,
    /// The session's number there.
    pub session: Number,
    /// It has got what came there after this time.
    pub since: UnixMillis,
    /// And before this one.
    pub until: UnixMillis,
    /// The claim by which it was there; 0 while it is on its way.
    pub epoch: u64,
    /// It has brought along what waited under lower numbers.
    pub below: Number,
    /// Whether it has all else that came there for its own subscriptions, too, and all that will.
    pub is_whole: bool,
    /// Its client may repeat QoS 2 messages that had tickets above this number there; `None`: it has gone on to others.
    pub closed: Option<Number>,
    /// But none under these packet ids, which it has released since.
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
    /// The bytes for [`super::Session::stays`], and for another node.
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

    /// The inverse.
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
