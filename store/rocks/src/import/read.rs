//! An archive, read from a stream.

use std::io::{self, Read};

use store_archive::{ArchiveError, Decoder, HEADER_BYTES, Header, Item};

use super::ImportError;
use crate::limits::VERIFY_BUFFER_BYTES;

pub(super) struct Archive<'a> {
    from: &'a mut dyn Read,
    decoder: Decoder,
    frame: Vec<u8>,
}

impl<'a> Archive<'a> {
    /// Reads the header.
    pub(super) fn open(from: &'a mut dyn Read) -> Result<(Self, Header), ImportError> {
        let mut header = [0; HEADER_BYTES];
        fill(from, &mut header)?;
        let (decoder, header) = Decoder::new(&header)?;
        let frame = Vec::new();
        let archive = Self {
            from,
            decoder,
            frame,
        };
        Ok((archive, header))
    }

    /// The next frame.
    pub(super) fn frame(&mut self) -> Result<Item<'_>, ImportError> {
        let length = self.length()?;
        self.read(length)?;
        Ok(self.decoder.frame(&self.frame)?)
    }

    /// Verifies the next frame in bounded memory, whatever length it claims. Returns whether more frames follow.
    pub(super) fn verify_frame(&mut self) -> Result<bool, ImportError> {
        let (length, mut checksum) = (self.length()?, [0; 4]);
        let mut left = length.saturating_sub(VERIFY_BUFFER_BYTES + checksum.len());
        if left == 0 {
            self.read(length)?;
            return Ok(self.decoder.frame(&self.frame)? != Item::End);
        }
        self.read(VERIFY_BUFFER_BYTES)?;
        self.decoder.update(&self.frame);
        let head = core::mem::take(&mut self.frame);
        while left > 0 {
            self.read(left.min(VERIFY_BUFFER_BYTES))?;
            self.decoder.update(&self.frame);
            left -= self.frame.len();
        }
        fill(self.from, &mut checksum)?;
        self.decoder.skip_frame(&head, checksum)?;
        Ok(true)
    }

    fn length(&mut self) -> Result<usize, ImportError> {
        let mut prefix = [0; 4];
        fill(self.from, &mut prefix)?;
        Ok(self.decoder.length(prefix)?)
    }

    /// Replaces the buffer's content with the next `length` bytes.
    fn read(&mut self, length: usize) -> Result<(), ImportError> {
        self.frame.clear();
        // The length is untrusted, so allocate only for the bytes that arrive.
        let mut rest = self.from.take(length as u64);
        let read = rest.read_to_end(&mut self.frame).map_err(unreadable)?;
        if read < length {
            return Err(ArchiveError::Truncated.into());
        }
        Ok(())
    }

    /// Verifies that there is no trailing data.
    pub(super) fn finish(&mut self) -> Result<(), ImportError> {
        let mut one = [0];
        match self.from.read(&mut one).map_err(unreadable)? {
            0 => Ok(()),
            _ => Err(ArchiveError::Trailing.into()),
        }
    }
}

fn fill(from: &mut dyn Read, bytes: &mut [u8]) -> Result<(), ImportError> {
    from.read_exact(bytes).map_err(|error| {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            return ArchiveError::Truncated.into();
        }
        unreadable(error)
    })
}

const fn unreadable(error: io::Error) -> ImportError {
    let verb = "read the archive";
    ImportError::File { verb, error }
}
