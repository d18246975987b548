//! Decodes and validates an archive frame by frame.

use store_model::{Damage, Family, FormatError, Stored};
use thiserror::Error;

use crate::attachment::{ENTRY, FILE};
use crate::encode::END;
use crate::header::{RECORDS_ONLY, families, take};
use crate::limits::FRAME_BYTES_MAX;
use crate::{ARCHIVE, Attachment, HEADER_BYTES, Header};

/// Why decoding stopped. All earlier frames are intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ArchiveError {
    /// Bytes changed, or a frame was left out, repeated or moved.
    #[error("checksum of frame {frame} does not match")]
    Checksum {
        /// The frame index; 0 is the header.
        frame: u64,
    },
    /// A record count differs from that in the end frame.
    #[error("archive says that it has {wanted} records in {}, and has {found}", family.name())]
    Count {
        /// The family.
        family: Family,
        /// The number of records read.
        found: u64,
        /// The number that the end frame declares.
        wanted: u64,
    },
    /// A record cannot be decoded although its frame's checksum is valid.
    #[error("frame {frame}: {damage}")]
    Damaged {
        /// The frame index.
        frame: u64,
        /// The decoding error.
        #[source]
        damage: Damage,
    },
    /// The file is compressed with gzip.
    #[error(
        "this is not a Skein archive, but a gzip file; if EMQX exported it, use `skein data import --from emqx-api URL`"
    )]
    Gzip,
    /// A frame has an invalid length.
    #[error("frame {frame} has the invalid length {length}")]
    Length {
        /// The frame index.
        frame: u64,
        /// The declared length.
        length: u32,
    },
    /// The magic bytes are wrong.
    #[error("this is not a Skein archive")]
    Magic,
    /// The records are out of order.
    #[error("frame {frame} is out of order")]
    Order {
        /// The frame index.
        frame: u64,
    },
    /// The path of an attachment is not UTF-8.
    #[error("frame {frame} has a path that is not UTF-8")]
    Path {
        /// The frame index.
        frame: u64,
    },
    /// The archive's store format is unsupported.
    #[error(transparent)]
    Store(#[from] FormatError),
    /// Data follows the end of the archive.
    #[error("archive has data after its end")]
    Trailing,
    /// The archive is truncated.
    #[error("archive is truncated")]
    Truncated,
    /// A frame has an unknown tag.
    #[error("frame {frame} has the unknown tag {tag}")]
    Unknown {
        /// The frame index.
        frame: u64,
        /// The tag.
        tag: u8,
    },
    /// The archive version is unsupported.
    #[error("archive has version {version}, this program reads up to {ARCHIVE}")]
    Version {
        /// The version found.
        version: u32,
    },
}

/// What a frame holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// Broker state from outside the store.
    Attachment(Attachment<'a>),
    /// The end frame: the archive is complete.
    End,
    /// A record.
    Record {
        /// Its family.
        family: Family,
        /// The encoded key.
        key: &'a [u8],
        /// The decoded record.
        stored: Stored<'a>,
        /// The encoded value.
        value: &'a [u8],
    },
}

/// A streaming archive decoder. Pass it the header, then each frame's length prefix and remainder, up to the end
/// frame.
#[derive(Debug)]
pub struct Decoder {
    version: u32,
    checksum: u32,
    frame: u64,
    records: [u64; Family::ALL.len()],
    /// The previous record's index in [`crate::FAMILIES`] and its key.
    last: Option<(usize, Vec<u8>)>,
}

impl Decoder {
    /// Reads the header.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub fn new(header: &[u8; HEADER_BYTES]) -> Result<(Self, Header), ArchiveError> {
        let (header, version, checksum) = Header::decode(header)?;
        let decoder = Self {
            version,
            checksum,
            frame: 0,
            records: [0; Family::ALL.len()],
            last: None,
        };
        Ok((decoder, header))
    }

    /// Decodes the number of bytes that follow a frame's length prefix. The length is unverified, so do not
    /// preallocate for it.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Length`].
    pub fn length(&mut self, prefix: [u8; 4]) -> Result<usize, ArchiveError> {
        self.frame += 1;
        self.update(&prefix);
        let length = u32::from_be_bytes(prefix);
        let invalid = ArchiveError::Length {
            frame: self.frame,
            length,
        };
        // A frame holds at least a tag and a checksum.
        let bytes = usize::try_from(length).map_err(|_| invalid)?;
        if (5..=FRAME_BYTES_MAX).contains(&bytes) {
            Ok(bytes)
        } else {
            Err(invalid)
        }
    }

    /// Reads the rest of a frame, as many bytes as [`Self::length`] said.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub fn frame<'a>(&mut self, bytes: &'a [u8]) -> Result<Item<'a>, ArchiveError> {
        let (content, stored) = bytes
            .split_last_chunk::<4>()
            .ok_or(ArchiveError::Truncated)?;
        self.update(content);
        self.item(content, *stored)
    }

    /// Adds the next part of a frame's content to the checksum, for [`Self::skip_frame`].
    pub fn update(&mut self, part: &[u8]) {
        self.checksum = crc32c::crc32c_append(self.checksum, part);
    }

    /// In place of [`Self::frame`], ends a frame whose content went through [`Self::update`]. `head` is the start of the
    /// content, and includes the key. Everything is validated except the encoding of the value.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub fn skip_frame(&mut self, head: &[u8], checksum: [u8; 4]) -> Result<(), ArchiveError> {
        match self.item(head, checksum) {
            // The value is cut off.
            Ok(_) | Err(ArchiveError::Damaged { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn item<'a>(&mut self, content: &'a [u8], checksum: [u8; 4]) -> Result<Item<'a>, ArchiveError> {
        let frame = self.frame;
        if checksum != self.checksum.to_be_bytes() {
            return Err(ArchiveError::Checksum { frame });
        }
        let ([tag], rest) = take::<1>(content)?;
        if tag == END {
            return self.end(rest).map(|()| Item::End);
        }
        if matches!(tag, ENTRY | FILE) && self.version > RECORDS_ONLY {
            return Attachment::decode(tag, rest, frame).map(Item::Attachment);
        }
        let unknown = ArchiveError::Unknown { frame, tag };
        let family_index = families(self.version).position(|family| family.tag() == tag);
        let family_index = family_index.ok_or(unknown)?;
        let family = Family::from_tag(tag).ok_or(unknown)?;
        let (length, rest) = take::<4>(rest)?;
        let length = u32::from_be_bytes(length);
        let key = rest.split_at_checked(length as usize);
        let (key, value) = key.ok_or(ArchiveError::Length { frame, length })?;
        self.check_order(family_index, key)?;
        if let Some(records) = self.records.get_mut(usize::from(tag)) {
            *records += 1;
        }
        let stored = Stored::decode(family, key, value);
        let stored = stored.map_err(|damage| ArchiveError::Damaged { frame, damage })?;
        Ok(Item::Record {
            family,
            key,
            stored,
            value,
        })
    }

    fn check_order(&mut self, family_index: usize, key: &[u8]) -> Result<(), ArchiveError> {
        let (last_family, last) = self.last.get_or_insert_with(|| (0, Vec::new()));
        if (*last_family, last.as_slice()) >= (family_index, key) {
            return Err(ArchiveError::Order { frame: self.frame });
        }
        *last_family = family_index;
        last.clear();
        last.extend_from_slice(key);
        Ok(())
    }

    fn end(&self, mut counts: &[u8]) -> Result<(), ArchiveError> {
        for family in families(self.version) {
            let (count, rest) = take::<8>(counts)?;
            let wanted = u64::from_be_bytes(count);
            let found = self.records.get(usize::from(family.tag())).copied();
            let found = found.unwrap_or(0);
            if found != wanted {
                return Err(ArchiveError::Count {
                    family,
                    found,
                    wanted,
                });
            }
            counts = rest;
        }
        match counts {
            [] => Ok(()),
            _ => Err(ArchiveError::Trailing),
        }
    }
}
