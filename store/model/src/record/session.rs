//! Sessions, their subscriptions and wills.

use core::num::NonZeroU32;

use rkyv::with::{InlineAsBox, Map};
use rkyv::{Archive, Serialize};
use wire_message::Qos;

use super::body::BodyV1;
use super::{Body, RecordError, archive, open};
use crate::{StreamPosition, UnixMillis};

/// The fields of a session record (head), in [`crate::Family::Sessions`]. [`Self::kind`] interprets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Session<'a> {
    /// The client ID.
    pub client: &'a str,
    /// User name of the last connection.
    pub username: Option<&'a str>,
    /// The mount point that prefixes the client's topics; empty if none.
    pub mount: &'a str,
    /// Session Expiry Interval, seconds; [`u32::MAX`] is never.
    pub expiry_s: u32,
    /// The time of disconnection; `None` while connected. If it is `None` at startup, the expiry interval counts
    /// from startup, because the time of shutdown is unknown.
    pub detached_at: Option<UnixMillis>,
    /// The claim epoch in a cluster of version 0.1 or 0.2; otherwise the mark of an [`crate::ExpirySource`].
    pub epoch: u64,
    /// Whether the session is only partly written. Startup does not restore it.
    pub is_arriving: bool,
    /// The zone whose limits apply; empty for the global limits.
    pub zone: &'a str,
    /// The packet ID range in a cluster of version 0.1 or 0.2. Unused.
    pub lane: Option<u8>,
    /// The nodes that hosted the session in a cluster of version 0.1 or 0.2; otherwise empty. Nothing
    /// interprets these bytes, and the next update of the session drops them.
    pub stays: &'a [u8],
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
struct SessionV1<'a> {
    #[rkyv(with = InlineAsBox)]
    client: &'a str,
    #[rkyv(with = Map<InlineAsBox>)]
    username: Option<&'a str>,
    #[rkyv(with = InlineAsBox)]
    mount: &'a str,
    detached_at: u64,
    expiry_s: u32,
}

/// The archive, version 2: with cluster ownership.
#[derive(Archive, Serialize)]
struct SessionV2<'a> {
    session: SessionV1<'a>,
    epoch: u64,
    is_arriving: bool,
}

/// The archive, version 3: with a zone.
#[derive(Archive, Serialize)]
struct SessionV3<'a> {
    session: SessionV2<'a>,
    #[rkyv(with = InlineAsBox)]
    zone: &'a str,
}

/// The archive, version 4: with a packet ID range.
#[derive(Archive, Serialize)]
struct SessionV4<'a> {
    session: SessionV3<'a>,
    lane: u8,
}

/// The archive, version 5: with a residency history.
#[derive(Archive, Serialize)]
struct SessionV5<'a> {
    session: SessionV3<'a>,
    lane: Option<u8>,
    #[rkyv(with = InlineAsBox)]
    stays: &'a [u8],
}

impl<'a> Session<'a> {
    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let session = SessionV1 {
            client: self.client,
            username: self.username,
            mount: self.mount,
            detached_at: UnixMillis::to_record(self.detached_at),
            expiry_s: self.expiry_s,
        };
        let (epoch, is_arriving) = (self.epoch, self.is_arriving);
        let is_plain = self.zone.is_empty() && self.lane.is_none() && self.stays.is_empty();
        if epoch == 0 && !is_arriving && is_plain {
            archive::write(1, key, &session, out);
            return;
        }
        let session = SessionV2 {
            session,
            epoch,
            is_arriving,
        };
        if is_plain {
            archive::write(2, key, &session, out);
            return;
        }
        let zone = self.zone;
        let session = SessionV3 { session, zone };
        let (lane, stays) = (self.lane, self.stays);
        match lane {
            _ if !stays.is_empty() => {
                archive::write(
                    5,
                    key,
                    &SessionV5 {
                        session,
                        lane,
                        stays,
                    },
                    out,
                );
            }
            None => archive::write(3, key, &session, out),
            Some(lane) => archive::write(4, key, &SessionV4 { session, lane }, out),
        }
    }

    /// Reads the record at `key`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &'a [u8]) -> Result<Self, RecordError> {
        match open(key, value)? {
            (1, bytes) => Ok(Self::from_archive(archive::access(bytes)?)),
            (2, bytes) => Ok(Self::from_v2(archive::access(bytes)?)),
            (3, bytes) => Ok(Self::from_v3(archive::access(bytes)?)),
            (4, bytes) => {
                let whole: &'a ArchivedSessionV4<'a> = archive::access(bytes)?;
                Ok(Self {
                    lane: Some(whole.lane),
                    ..Self::from_v3(&whole.session)
                })
            }
            (5, bytes) => {
                let whole: &'a ArchivedSessionV5<'a> = archive::access(bytes)?;
                Ok(Self {
                    lane: whole.lane.as_ref().copied(),
                    stays: whole.stays.as_ref(),
                    ..Self::from_v3(&whole.session)
                })
            }
            (version, _) => Err(RecordError::Version { version }),
        }
    }

    fn from_v3(archive: &'a ArchivedSessionV3<'a>) -> Self {
        Self {
            zone: archive.zone.as_ref(),
            ..Self::from_v2(&archive.session)
        }
    }

    fn from_v2(archive: &'a ArchivedSessionV2<'a>) -> Self {
        Self {
            epoch: archive.epoch.to_native(),
            is_arriving: archive.is_arriving,
            ..Self::from_archive(&archive.session)
        }
    }

    fn from_archive(archive: &'a ArchivedSessionV1<'a>) -> Self {
        Self {
            client: archive.client.as_ref(),
            username: archive.username.as_ref().map(AsRef::as_ref),
            mount: archive.mount.as_ref(),
            expiry_s: archive.expiry_s.to_native(),
            detached_at: UnixMillis::from_record(archive.detached_at.to_native()),
            epoch: 0,
            is_arriving: false,
            zone: "",
            lane: None,
            stays: &[],
        }
    }
}

/// A session's subscription to the filter in its key, of [`crate::Family::Sessions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct Subscription {
    /// The highest quality of service of deliveries, as granted.
    pub qos: Qos,
    /// The session's own publishes are not delivered to it.
    pub no_local: bool,
    /// Deliveries keep the RETAIN flag of the publish.
    pub retain_as_published: bool,
    /// Retain Handling, 0 to 2.
    pub retain_handling: u8,
    /// Whether the filter had the `$exclusive/` prefix.
    pub exclusive: bool,
    /// The subscription identifier.
    pub identifier: Option<NonZeroU32>,
    /// Not all retained messages for it have been sent.
    pub owes_retained: bool,
    /// Present if it reads a stream, which excludes retained messages.
    pub position: Option<StreamPosition>,
}

/// The archive, versions 1 and 2.
#[derive(Archive, Serialize)]
struct SubscriptionV1 {
    identifier: u32,
    /// QoS in bits 0 and 1, No Local 2, Retain As Published 3, Retain Handling 4 and 5, exclusive 6.
    options: u8,
}

/// The record version that marks an unfinished retained replay. Its layout is that of version 1.
const REPLAY_PENDING: u8 = 2;

/// The archive, version 3: with the position in a stream.
#[derive(Archive, Serialize)]
struct SubscriptionV3 {
    subscription: SubscriptionV1,
    position: [u64; 3],
}

impl Subscription {
    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let options = self.qos.bits()
            | u8::from(self.no_local) << 2
            | u8::from(self.retain_as_published) << 3
            | (self.retain_handling & 3) << 4
            | u8::from(self.exclusive) << 6;
        let identifier = self.identifier.map_or(0, NonZeroU32::get);
        let subscription = SubscriptionV1 {
            identifier,
            options,
        };
        if let Some(position) = self.position.map(StreamPosition::to_words) {
            return archive::write(
                3,
                key,
                &SubscriptionV3 {
                    subscription,
                    position,
                },
                out,
            );
        }
        let version = if self.owes_retained {
            REPLAY_PENDING
        } else {
            1
        };
        archive::write(version, key, &subscription, out);
    }

    /// Reads the record at `key`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &[u8]) -> Result<Self, RecordError> {
        let (version, bytes) = open(key, value)?;
        let (archive, position): (&ArchivedSubscriptionV1, _) = match version {
            1 | REPLAY_PENDING => (archive::access(bytes)?, None),
            3 => {
                let whole: &ArchivedSubscriptionV3 = archive::access(bytes)?;
                let position = StreamPosition::from_words(whole.position.map(u64::from));
                (
                    &whole.subscription,
                    Some(position.ok_or(RecordError::Meaning { what: "position" })?),
                )
            }
            _ => return Err(RecordError::Version { version }),
        };
        let error = RecordError::Meaning { what: "options" };
        let options = archive.options;
        let retain_handling = options >> 4 & 3;
        if options & 0x80 != 0 || retain_handling == 3 {
            return Err(error);
        }
        Ok(Self {
            qos: Qos::from_bits(options & 3).ok_or(error)?,
            no_local: options & 4 != 0,
            retain_as_published: options & 8 != 0,
            retain_handling,
            exclusive: options & 64 != 0,
            identifier: NonZeroU32::new(archive.identifier.to_native()),
            owes_retained: version == REPLAY_PENDING,
            position,
        })
    }
}

/// A session's will, of [`crate::Family::Sessions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Will<'a> {
    /// The will message. Its timestamps are ignored.
    pub body: Body<'a>,
    /// Message Expiry Interval, seconds from publication; `None`: never.
    pub expiry_s: Option<u32>,
    /// Will Delay Interval, seconds from the loss of the connection.
    pub delay_s: u32,
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
struct WillV1<'a> {
    body: BodyV1<'a>,
    delay_s: u32,
    expiry_s: Option<u32>,
}

impl<'a> Will<'a> {
    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let will = WillV1 {
            body: self.body.to_archive(),
            delay_s: self.delay_s,
            expiry_s: self.expiry_s,
        };
        archive::write(1, key, &will, out);
    }

    /// Reads the record at `key`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &'a [u8]) -> Result<Self, RecordError> {
        let archive: &'a ArchivedWillV1<'a> = archive::read(key, value)?;
        Ok(Self {
            body: Body::from_archive(&archive.body, value)?,
            expiry_s: archive.expiry_s.as_ref().map(|s| s.to_native()),
            delay_s: archive.delay_s.to_native(),
        })
    }
}
