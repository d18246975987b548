//! Encodes an archive.

use store_model::Family;

use crate::header::{RECORDS_ONLY, families};
use crate::{Attachment, Header};

/// The tag of the end frame, distinct from all family tags.
pub(crate) const END: u8 = 0xff;

/// A streaming archive encoder. Records must be sorted by [`crate::FAMILIES`] and then by key.
#[derive(Debug)]
pub struct Encoder {
    version: u32,
    checksum: u32,
    records: [u64; Family::ALL.len()],
}

impl Encoder {
    /// Begins an archive without attachments: appends the header.
    #[must_use]
    pub fn new(header: Header, out: &mut Vec<u8>) -> Self {
        Self::of_version(RECORDS_ONLY, header, out)
    }

    pub(crate) fn of_version(version: u32, header: Header, out: &mut Vec<u8>) -> Self {
        let bytes = header.to_bytes(version);
        out.extend_from_slice(&bytes);
        Self {
            version,
            checksum: crate::header::checksum(0, &bytes),
            records: [0; Family::ALL.len()],
        }
    }

    /// Appends a record as it is stored.
    ///
    /// # Panics
    ///
    /// If it is larger than [`FRAME_BYTES_MAX`](crate::limits::FRAME_BYTES_MAX).
    pub fn record(&mut self, family: Family, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        if let Some(records) = self.records.get_mut(usize::from(family.tag())) {
            *records += 1;
        }
        let key_length =
            u32::try_from(key.len()).expect("key length is bounded by the topic length limit");
        self.frame(family.tag(), out, |out| {
            out.extend_from_slice(&key_length.to_be_bytes());
            out.extend_from_slice(key);
            out.extend_from_slice(value);
        });
    }

    pub(crate) fn attachment(&mut self, attachment: Attachment<'_>, out: &mut Vec<u8>) {
        self.frame(attachment.tag(), out, |out| attachment.write(out));
    }

    /// Ends the archive: appends how many records of each family there are.
    pub fn finish(mut self, out: &mut Vec<u8>) {
        let (records, version) = (self.records, self.version);
        self.frame(END, out, |out| {
            for family in families(version) {
                let count = records.get(usize::from(family.tag())).copied();
                out.extend_from_slice(&count.unwrap_or(0).to_be_bytes());
            }
        });
    }

    fn frame(&mut self, tag: u8, out: &mut Vec<u8>, content: impl FnOnce(&mut Vec<u8>)) {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        out.push(tag);
        content(out);
        // The length covers the checksum and not the prefix; both are four bytes.
        let length = out.len() - start;
        assert!(
            length <= crate::limits::FRAME_BYTES_MAX,
            "a record of {length} bytes"
        );
        let length = u32::try_from(length).expect("the frame limit fits in a u32");
        let (_, frame) = out.split_at_mut(start);
        if let Some(first) = frame.first_chunk_mut::<4>() {
            *first = length.to_be_bytes();
        }
        self.checksum = crc32c::crc32c_append(self.checksum, frame);
        out.extend_from_slice(&self.checksum.to_be_bytes());
    }
}
