//! The message record.
//!
//! A message's [`Provenance`] lies between the bytes of its topic and those of its properties, where no pointer of the archive
//! leads. So a message without one takes no additional room, and a release that does not know it reads the same record.

use rkyv::rancor::Fallible;
use rkyv::ser::Writer;
use rkyv::with::{ArchiveWith, InlineAsBox, SerializeWith};
use rkyv::{Archive, Place, Serialize};
use wire_message::{MessageRef, Provenance, PublisherId, Qos, TopicRef};

use super::{RecordError, archive, open};
use crate::{LwwTimestamp, UnixMillis, WallClock};

/// A stored message: of [`crate::Family::Bodies`], [`crate::Family::Retained`] and
/// [`crate::Family::Delayed`], and inside entries and wills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Body<'a> {
    /// The topic name.
    pub topic: TopicRef<'a>,
    /// The payload.
    pub payload: &'a [u8],
    /// Encoded properties to forward, see [`MessageRef::properties`].
    pub properties: &'a [u8],
    /// The QoS as published.
    pub qos: Qos,
    /// The RETAIN flag as published.
    pub retain: bool,
    /// The expiry time; `None`: never.
    pub expires_at: Option<UnixMillis>,
    /// When the broker received it.
    pub received_at: UnixMillis,
    /// The publisher.
    pub publisher: PublisherId,
    /// See [`MessageRef::provenance`].
    pub provenance: Provenance<'a>,
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
pub(super) struct BodyV1<'a> {
    #[rkyv(with = InlineAsBox)]
    topic: &'a str,
    #[rkyv(with = Gap)]
    provenance: &'a [u8],
    #[rkyv(with = InlineAsBox)]
    properties: &'a [u8],
    #[rkyv(with = InlineAsBox)]
    payload: &'a [u8],
    expires_at: u64,
    received_at: u64,
    publisher: u64,
    /// Quality of service in bits 0 and 1, RETAIN in bit 2.
    flags: u8,
}

/// Writes bytes after the data of the previous field, and nothing into the archived struct.
pub(super) struct Gap;

impl ArchiveWith<&[u8]> for Gap {
    type Archived = ();
    type Resolver = ();

    fn resolve_with(_: &&[u8], (): (), _: Place<()>) {}
}

impl<S: Fallible + Writer + ?Sized> SerializeWith<&[u8], S> for Gap {
    fn serialize_with(bytes: &&[u8], serializer: &mut S) -> Result<(), S::Error> {
        if bytes.is_empty() {
            return Ok(());
        }
        serializer.write(bytes)
    }
}

/// The archive, version 2: a replicated retained message.
#[derive(Archive, Serialize)]
struct StampedBodyV2<'a> {
    body: BodyV1<'a>,
    time: u64,
    mark: u64,
}

impl<'a> Body<'a> {
    /// Converts a message to its stored form.
    #[must_use]
    pub fn of(message: &MessageRef<'a>, clock: WallClock) -> Self {
        Self {
            topic: message.topic,
            payload: message.payload,
            properties: message.properties,
            qos: message.qos,
            retain: message.retain,
            expires_at: clock.expires_at(message.expiry),
            received_at: clock.at(message.received_at),
            publisher: message.publisher,
            provenance: message.provenance,
        }
    }

    /// The message, on the clock of this process.
    #[must_use]
    pub fn message(&self, clock: WallClock) -> MessageRef<'a> {
        let clock = clock.when(self.received_at);
        MessageRef {
            topic: self.topic,
            payload: self.payload,
            properties: self.properties,
            qos: self.qos,
            retain: self.retain,
            expiry: clock.expiry(self.expires_at),
            received_at: clock.instant(self.received_at),
            publisher: self.publisher,
            provenance: self.provenance,
        }
    }

    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        archive::write(1, key, &self.to_archive(), out);
    }

    /// Reads the record at `key`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &'a [u8]) -> Result<Self, RecordError> {
        Self::from_archive(archive::read(key, value)?, value)
    }

    /// Like [`Self::write`], for a replicated retained message.
    pub fn write_stamped(&self, stamp: LwwTimestamp, key: &[u8], out: &mut Vec<u8>) {
        let body = self.to_archive();
        let LwwTimestamp { time, mark } = stamp;
        archive::write(2, key, &StampedBodyV2 { body, time, mark }, out);
    }

    /// Reads a retained message, and its timestamp if it is replicated.
    pub(crate) fn read_retained(
        key: &[u8],
        value: &'a [u8],
    ) -> Result<(Self, Option<LwwTimestamp>), RecordError> {
        match open(key, value)? {
            (1, bytes) => Ok((Self::from_archive(archive::access(bytes)?, value)?, None)),
            (2, bytes) => {
                let whole: &'a ArchivedStampedBodyV2<'a> = archive::access(bytes)?;
                let stamp = LwwTimestamp {
                    time: whole.time.to_native(),
                    mark: whole.mark.to_native(),
                };
                Ok((Self::from_archive(&whole.body, value)?, Some(stamp)))
            }
            (version, _) => Err(RecordError::Version { version }),
        }
    }

    pub(super) fn to_archive(self) -> BodyV1<'a> {
        BodyV1 {
            topic: self.topic.as_str(),
            provenance: self.provenance.as_bytes(),
            properties: self.properties,
            payload: self.payload,
            expires_at: UnixMillis::to_record(self.expires_at),
            received_at: self.received_at.0,
            publisher: self.publisher.0,
            flags: self.qos.bits() | u8::from(self.retain) << 2,
        }
    }

    /// Reads an archive that is a part of the record `value`.
    pub(super) fn from_archive(
        archive: &'a ArchivedBodyV1<'_>,
        value: &'a [u8],
    ) -> Result<Self, RecordError> {
        let (topic, properties): (&str, &[u8]) =
            (archive.topic.as_ref(), archive.properties.as_ref());
        let offset = |part: &[u8]| part.as_ptr().addr().wrapping_sub(value.as_ptr().addr());
        let gap = value.get(offset(topic.as_bytes()) + topic.len()..offset(properties));
        let topic = TopicRef::new(topic).map_err(|_| RecordError::Meaning { what: "topic" })?;
        let (qos, retain) = read_flags(archive.flags)?;
        Ok(Self {
            topic,
            payload: archive.payload.as_ref(),
            properties,
            provenance: Provenance::new(gap.unwrap_or_default()),
            qos,
            retain,
            expires_at: UnixMillis::from_record(archive.expires_at.to_native()),
            received_at: UnixMillis(archive.received_at.to_native()),
            publisher: PublisherId(archive.publisher.to_native()),
        })
    }
}

/// Quality of service and RETAIN; bits that are not used yet must be zero.
pub(super) fn read_flags(flags: u8) -> Result<(Qos, bool), RecordError> {
    let error = RecordError::Meaning { what: "flags" };
    if flags > 7 {
        return Err(error);
    }
    let qos = Qos::from_bits(flags & 3).ok_or(error)?;
    Ok((qos, flags & 4 != 0))
}
