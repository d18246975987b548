//! What an archive holds beside the records of the store.

use crate::ArchiveError;
use crate::header::take;

/// Frame tags, distinct from all family tags.
pub(crate) const ENTRY: u8 = 0xfd;
pub(crate) const FILE: u8 = 0xfe;

/// Broker state from outside the store. `path` is relative to the data directory; a reader must validate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment<'a> {
    /// An entry of a key-value database, such as that of the users.
    Entry {
        /// The database.
        path: &'a str,
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
    },
    /// The next bytes of a file.
    File {
        /// The file.
        path: &'a str,
        /// Empty for an empty file.
        chunk: &'a [u8],
    },
}

impl<'a> Attachment<'a> {
    pub(crate) const fn tag(self) -> u8 {
        match self {
            Self::Entry { .. } => ENTRY,
            Self::File { .. } => FILE,
        }
    }

    /// Appends the content of its frame.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        let (prefixed, last): (&[&[u8]], _) = match self {
            Self::Entry { path, key, value } => (&[path.as_bytes(), key], value),
            Self::File { path, chunk } => (&[path.as_bytes()], chunk),
        };
        for field in prefixed {
            let length = u32::try_from(field.len()).expect("a path or key fits into a frame");
            out.extend_from_slice(&length.to_be_bytes());
            out.extend_from_slice(field);
        }
        out.extend_from_slice(last);
    }

    /// Reads the content of frame number `frame`, whose tag is [`ENTRY`] or [`FILE`].
    pub(crate) fn decode(tag: u8, content: &'a [u8], frame: u64) -> Result<Self, ArchiveError> {
        let field = |bytes: &'a [u8]| {
            let (length, rest) = take::<4>(bytes)?;
            let length = u32::from_be_bytes(length);
            let split = rest.split_at_checked(length as usize);
            split.ok_or(ArchiveError::Length { frame, length })
        };
        let (path, rest) = field(content)?;
        let path = str::from_utf8(path).map_err(|_| ArchiveError::Path { frame })?;
        if tag == FILE {
            return Ok(Self::File { path, chunk: rest });
        }
        let (key, value) = field(rest)?;
        Ok(Self::Entry { path, key, value })
    }
}
