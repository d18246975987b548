//! The body pool: a large message that several partitions want is stored once per node, under its digest.
//!
//! A partition replicates only a *link* in place of its shared body. The other two records are local to a node. All are in
//! [`Family::Bodies`]:
//!
//! ```text
//! number 8                       a link: digest 32 | size 8 | received at 8 | expires at 8
//! 0xfe | digest 32               the message, without those times, which differ between nodes
//! 0xff | digest 32 | number 8    a back reference: the index of the log entry that has the link, or 0 for a snapshot
//! ```

mod sweep;
mod writer;

use bytes::{Buf as _, Bytes};
use ring::digest::{Context, SHA256};

pub(crate) use self::sweep::PoolSweep;
pub(crate) use self::writer::PoolWriter;
use crate::log::writes::{Change, Writes};
use crate::record::{begin, finish, open, read_number};
use crate::{Body, BodyKey, DamageError, Family, Number, RecordError, Source, UnixMillis};

const MESSAGE_PREFIX: u8 = 0xfe;
const REFERENCE_PREFIX: u8 = 0xff;
/// The record version of a link. A body has a lower one.
const LINK_VERSION: u8 = 3;

/// The SHA-256 digest of a pooled message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BodyDigest(pub [u8; 32]);

impl BodyDigest {
    fn of(body: &Body<'_>) -> Self {
        let mut context = Context::new(&SHA256);
        context.update(&body.publisher.0.to_be_bytes());
        context.update(&[body.qos.bits(), body.retain.into()]);
        for part in [
            body.topic.as_str().as_bytes(),
            body.properties,
            body.payload,
        ] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        context.update(body.provenance.as_bytes());
        Self(
            context
                .finish()
                .as_ref()
                .try_into()
                .expect("SHA-256 has 32 bytes"),
        )
    }

    fn key(self, prefix: u8) -> Vec<u8> {
        [&[prefix][..], &self.0].concat()
    }
}

/// A pooled message. It accompanies the log entries and snapshot chunks that link to it, and its clones share their memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PooledBody {
    /// Its identity.
    pub digest: BodyDigest,
    /// The stored record, with its checksum. Empty if the sender has lost it.
    pub record: Bytes,
}

impl PooledBody {
    /// The keys of pooled messages begin with a number in this half-open range. Only back references follow them.
    pub const KEYS: (u64, u64) = (
        (MESSAGE_PREFIX as u64) << 56,
        (REFERENCE_PREFIX as u64) << 56,
    );

    /// Splits a message into the part that is pooled, and the link to that.
    pub(crate) fn split(body: &Body<'_>) -> (Self, BodyLink) {
        let (digest, mut record) = (BodyDigest::of(body), Vec::new());
        let timeless = Body {
            received_at: UnixMillis(0),
            expires_at: None,
            ..*body
        };
        timeless.write(&digest.key(MESSAGE_PREFIX), &mut record);
        let link = BodyLink {
            digest,
            size_bytes: record.len() as u64,
            received_at: body.received_at,
            expires_at: body.expires_at,
        };
        (
            Self {
                digest,
                record: record.into(),
            },
            link,
        )
    }

    /// Reads the messages that the data of an entry or chunk links to.
    pub(crate) fn read_linked<S: Source>(data: &[u8], source: &S) -> Result<Vec<Self>, S::Error> {
        BodyLink::all_in(data)
            .map(|(_, link)| link.target(source))
            .collect()
    }
}

/// A partition's record of a shared body that is in the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyLink {
    /// The pooled message.
    pub digest: BodyDigest,
    /// The size of its record.
    pub size_bytes: u64,
    received_at: UnixMillis,
    expires_at: Option<UnixMillis>,
}

impl BodyLink {
    /// The links in the data of a log entry or snapshot chunk, with their numbers. They precede its other writes.
    pub fn all_in(data: &[u8]) -> impl Iterator<Item = (Number, Self)> {
        Writes::if_first_is_to(Family::Bodies, data).map_while(|write| match write {
            (Family::Bodies, key, Change::Put(value)) => {
                Some((BodyKey::decode(key).ok()?.0, Self::find(key, value)?))
            }
            _ => None,
        })
    }

    /// The link in a record of [`Family::Bodies`], if that is an intact one.
    pub(crate) fn find(key: &[u8], value: &[u8]) -> Option<Self> {
        value
            .starts_with(&[LINK_VERSION])
            .then(|| Self::read(key, value).ok())?
    }

    pub(crate) fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let fields = [
            self.size_bytes,
            self.received_at.0,
            UnixMillis::to_record(self.expires_at),
        ];
        begin(LINK_VERSION, out);
        out.extend_from_slice(&self.digest.0);
        out.extend_from_slice(fields.map(u64::to_be_bytes).as_flattened());
        finish(key, out);
    }

    fn read(key: &[u8], value: &[u8]) -> Result<Self, RecordError> {
        let parts = open(key, value)?.1.split_first_chunk();
        let (digest, mut fields) = parts
            .filter(|(_, it)| it.len() == 24)
            .ok_or(RecordError::Malformed)?;
        Ok(Self {
            digest: BodyDigest(*digest),
            size_bytes: fields.get_u64(),
            received_at: UnixMillis(fields.get_u64()),
            expires_at: UnixMillis::from_record(fields.get_u64()),
        })
    }

    pub(crate) fn target<S: Source>(&self, source: &S) -> Result<PooledBody, S::Error> {
        let record = source.value(Family::Bodies, &self.digest.key(MESSAGE_PREFIX))?;
        Ok(PooledBody {
            digest: self.digest,
            record: record.unwrap_or_default().into(),
        })
    }

    /// Whether the store has a back reference for this link, which has the key `key`, and so keeps its message.
    pub(crate) fn is_referenced<S: Source>(
        &self,
        key: &[u8],
        source: &S,
    ) -> Result<bool, S::Error> {
        let reference = [&self.digest.key(REFERENCE_PREFIX), key].concat();
        Ok(source.value(Family::Bodies, &reference)?.is_some())
    }
}

/// A record of the body pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolRecord {
    /// A partition's link, with the number of its shared body.
    Link(Number, BodyLink),
    /// A pooled message.
    Message,
    /// A back reference from a message to a link.
    Reference,
}

impl PoolRecord {
    /// Decodes a record of [`Family::Bodies`]. Returns `None` for an ordinary body.
    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Option<Self>, DamageError> {
        Ok(Some(match (key, key.len(), value) {
            ([MESSAGE_PREFIX, ..], 33, _) => Body::read(key, value).map(|_| Self::Message)?,
            ([REFERENCE_PREFIX, ..], 41, _) => read_number(key, value).map(|_| Self::Reference)?,
            (_, _, [LINK_VERSION, ..]) => {
                Self::Link(BodyKey::decode(key)?.0, BodyLink::read(key, value)?)
            }
            _ => return Ok(None),
        }))
    }
}

/// Passes the message of a shared body to `convert`, from the pool if the record is a link. Returns `None` if it is missing or damaged.
pub(crate) fn resolve<S: Source, T>(
    source: &S,
    key: &[u8],
    value: &[u8],
    convert: impl FnOnce(&Body<'_>) -> T,
) -> Result<Option<T>, S::Error> {
    let Some(link) = BodyLink::find(key, value) else {
        return Ok(Body::read(key, value).ok().map(|body| convert(&body)));
    };
    let pooled = link.target(source)?;
    let body = Body::read(&link.digest.key(MESSAGE_PREFIX), &pooled.record).ok();
    Ok(body.map(|body| {
        convert(&Body {
            received_at: link.received_at,
            expires_at: link.expires_at,
            ..body
        })
    }))
}
