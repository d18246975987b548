//! What a session record stands for, and how each kind uses the record's fields.
//!
//! | Kind | Client ID | Other fields |
//! | --- | --- | --- |
//! | `Client` | the client's | as named |
//! | `Client` with another [`ExpirySource`] than the client | the client's | one of the three highest values of `epoch` |
//! | `Partial` | the client's | `is_arriving` |
//! | `Ended` | the client's | `is_arriving`, and the zone `\0ended` |
//! | `Stream` | `\0stream/NAME` | the metadata in `username`, and `undeclared_at` in `detached_at` |
//! | `Spool` | `\0node/...` | |
//! | `LegacyQueue` | any other that begins with U+0000 | |

use crate::{RecordError, Session, StreamMetadata, UnixMillis, stream_name};

const ENDED_ZONE: &str = "\0ended";
const SPOOL_PREFIX: &str = "\0node/";

/// The owner of a session number, and of the records below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionKind {
    /// A session that its client can resume.
    Client(ClientSession),
    /// The queue of a session that ended at this time. It is kept until the messages of its groups have moved.
    Ended(Option<UnixMillis>),
    /// An internal queue in a cluster of version 0.1 or 0.2. Only an import reads it.
    LegacyQueue,
    /// A session that is only partly written. Loading deletes it.
    Partial(ClientSession),
    /// Frames for another node in a cluster of version 0.1 or 0.2. Only an import reads them.
    Spool,
    /// A stream or a queue, under a [reserved client ID](crate::stream_client).
    Stream(Box<StreamDeclaration>),
}

/// The stored fields of a client's session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSession {
    /// User name of the last connection.
    pub username: Option<Box<str>>,
    /// The mount point that prefixes the client's topics; empty if none.
    pub mount: Box<str>,
    /// Session Expiry Interval, seconds; [`u32::MAX`] is never.
    pub expiry_s: u32,
    /// When the connection was lost; `None` while there is one.
    pub detached_at: Option<UnixMillis>,
    /// The zone whose limits apply; empty if none.
    pub zone: Box<str>,
    /// In new records it only holds the [`ExpirySource`], and whether the user name is that of an account.
    pub legacy: LegacyOwnership,
}

/// Fields from clusters of version 0.1 and 0.2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LegacyOwnership {
    /// The claim epoch.
    pub epoch: u64,
    /// The packet ID range.
    pub lane: Option<u8>,
}

/// What the store knows about a stream's declaration, whatever the configuration says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamDeclaration {
    /// `None` until the stream is declared.
    pub metadata: Option<StreamMetadata>,
    /// Since when the configuration has lacked it.
    pub undeclared_at: Option<UnixMillis>,
}

/// Who has chosen a session's expiry interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpirySource {
    /// An MQTT 5 client. Also any session that was last written by 0.5.0 or earlier, unless it is imported.
    Client,
    /// The setting of a gateway.
    Gateway,
    /// The broker that the session was copied from. No client has resumed it.
    Import,
    /// The setting for MQTT 3 clients.
    Mqtt3,
}

impl ExpirySource {
    /// Its mark in a record. No cluster has reached these epochs, and every release reads them.
    const fn epoch(self) -> u64 {
        match self {
            Self::Client => 0,
            Self::Gateway => u64::MAX - 2,
            Self::Import => u64::MAX,
            Self::Mqtt3 => u64::MAX - 1,
        }
    }
}

/// Marks the session of an account. No cluster has used this lane, and every release reads it.
const ACCOUNT_LANE: u8 = u8::MAX;

impl LegacyOwnership {
    /// The marks of a new record.
    #[must_use]
    pub fn new(source: ExpirySource, is_of_account: bool) -> Self {
        Self {
            epoch: source.epoch(),
            lane: is_of_account.then_some(ACCOUNT_LANE),
        }
    }
}

impl From<ExpirySource> for LegacyOwnership {
    fn from(source: ExpirySource) -> Self {
        Self::new(source, false)
    }
}

impl ClientSession {
    /// An empty record of a session that is copied from another broker.
    #[must_use]
    pub fn imported() -> Self {
        Self {
            legacy: ExpirySource::Import.into(),
            ..Self::default()
        }
    }

    /// Whether an authenticator has looked up `username` as an account. False if 0.6.0 or earlier wrote the record.
    #[must_use]
    pub fn is_of_account(&self) -> bool {
        self.legacy.lane == Some(ACCOUNT_LANE)
    }

    /// Who has chosen `expiry_s`.
    #[must_use]
    pub fn expiry_source(&self) -> ExpirySource {
        use ExpirySource::{Client, Gateway, Import, Mqtt3};
        let mut marked = [Gateway, Import, Mqtt3].into_iter();
        let found = marked.find(|it| it.epoch() == self.legacy.epoch);
        found.unwrap_or(Client)
    }
}

impl SessionKind {
    /// The fields of a session that its client can resume.
    #[must_use]
    pub const fn as_client(&self) -> Option<&ClientSession> {
        if let Self::Client(session) = self {
            Some(session)
        } else {
            None
        }
    }

    /// Replaces the content of `out` with the record for `key`.
    pub(crate) fn write(&self, client: &str, key: &[u8], out: &mut Vec<u8>) {
        let empty = Session {
            client,
            ..Session::default()
        };
        let metadata;
        let record = match self {
            Self::Client(session) | Self::Partial(session) => Session {
                username: session.username.as_deref(),
                mount: &session.mount,
                expiry_s: session.expiry_s,
                detached_at: session.detached_at,
                epoch: session.legacy.epoch,
                is_arriving: matches!(self, Self::Partial(_)),
                zone: &session.zone,
                lane: session.legacy.lane,
                ..empty
            },
            Self::Ended(at) => Session {
                detached_at: *at,
                is_arriving: true,
                zone: ENDED_ZONE,
                ..empty
            },
            Self::LegacyQueue | Self::Spool => empty,
            Self::Stream(declaration) => {
                metadata = declaration.metadata.as_ref().map(StreamMetadata::encode);
                Session {
                    username: metadata.as_deref(),
                    expiry_s: u32::MAX,
                    detached_at: declaration.undeclared_at,
                    ..empty
                }
            }
        };
        record.write(key, out);
    }
}

impl Session<'_> {
    /// What the record stands for.
    ///
    /// # Errors
    ///
    /// [`RecordError::Meaning`] if the metadata of a stream is invalid.
    pub fn kind(&self) -> Result<SessionKind, RecordError> {
        let session = || ClientSession {
            username: self.username.map(Into::into),
            mount: self.mount.into(),
            expiry_s: self.expiry_s,
            detached_at: self.detached_at,
            zone: self.zone.into(),
            legacy: LegacyOwnership {
                epoch: self.epoch,
                lane: self.lane,
            },
        };
        Ok(if let Some(declaration) = self.stream_declaration()? {
            SessionKind::Stream(declaration)
        } else if self.client.starts_with(SPOOL_PREFIX) {
            SessionKind::Spool
        } else if self.client.starts_with('\0') {
            SessionKind::LegacyQueue
        } else if !self.is_arriving {
            SessionKind::Client(session())
        } else if self.zone == ENDED_ZONE {
            SessionKind::Ended(self.detached_at)
        } else {
            SessionKind::Partial(session())
        })
    }

    /// `None` unless the record stands for a stream.
    pub(crate) fn stream_declaration(&self) -> Result<Option<Box<StreamDeclaration>>, RecordError> {
        if stream_name(self.client).is_none() {
            return Ok(None);
        }
        let what = "stream declaration";
        let decode = |text| StreamMetadata::decode(text).ok_or(RecordError::Meaning { what });
        Ok(Some(Box::new(StreamDeclaration {
            metadata: self.username.map(decode).transpose()?,
            undeclared_at: self.detached_at,
        })))
    }
}
