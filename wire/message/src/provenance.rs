//! What a message records about its publication: a serial number, and the names of its publisher.
//!
//! ```text
//! serial 8 | length 1 | client ID | length 1 | username
//! ```
//!
//! The encoding is the same in memory, on the disk and between nodes. It can end after each of the three parts, and is empty
//! unless a rule or a stream may read it.

/// The longest client ID or username that is recorded. A longer one is left out, because no limit counts these bytes.
const NAME_BYTES_MAX: usize = u8::MAX as usize;

const SERIAL_BYTES: usize = size_of::<Serial>();

/// A client ID and a username.
pub type PublisherNames<'a> = (&'a str, Option<&'a str>);

/// The number that distinguishes a message from all others of its publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Serial([u8; 8]);

impl Serial {
    /// A serial with this value.
    #[must_use]
    pub const fn new(value: u64) -> Self {
        Self(value.to_le_bytes())
    }

    /// Its value.
    #[must_use]
    pub const fn value(self) -> u64 {
        u64::from_le_bytes(self.0)
    }

    /// The provenance that has only this serial.
    #[must_use]
    pub const fn provenance(&self) -> Provenance<'_> {
        Provenance(&self.0)
    }

    /// Encodes the provenance that has this serial and these names.
    #[must_use]
    pub fn with_names(self, (client, username): PublisherNames<'_>) -> Vec<u8> {
        let fits = |name: &&str| name.len() <= NAME_BYTES_MAX;
        let names = [
            Some(client).filter(fits).or(Some("")),
            username.filter(fits),
        ];
        let names = names.iter().flatten();
        let names_bytes: usize = names.clone().map(|name| 1 + name.len()).sum();
        let mut bytes = Vec::with_capacity(SERIAL_BYTES + names_bytes);
        bytes.extend_from_slice(&self.0);
        for name in names {
            bytes.extend(u8::try_from(name.len()));
            bytes.extend_from_slice(name.as_bytes());
        }
        bytes
    }
}

/// The encoded serial number and publisher names of a message. Subscribers never receive it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provenance<'a>(pub(crate) &'a [u8]);

impl<'a> Provenance<'a> {
    /// Nothing is recorded.
    pub const NONE: Self = Self(&[]);

    /// Wraps encoded bytes. More than 65,535 count as none.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        if bytes.len() > u16::MAX as usize {
            return Self::NONE;
        }
        Self(bytes)
    }

    /// The encoding.
    #[must_use]
    pub const fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// The serial number, if it is recorded.
    #[must_use]
    pub fn serial(self) -> Option<Serial> {
        self.0.first_chunk().copied().map(Serial)
    }

    /// The publisher's names, if they are recorded.
    #[must_use]
    pub fn names(self) -> Option<PublisherNames<'a>> {
        let mut rest = self.0.get(SERIAL_BYTES..)?;
        let mut name = || {
            let length = usize::from(*rest.split_off_first()?);
            str::from_utf8(rest.split_off(..length)?).ok()
        };
        Some((name()?, name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERIAL: Serial = Serial::new(0x0102);

    #[test]
    fn the_encoding_is_stable() {
        let bytes = SERIAL.with_names(("id", Some("u")));
        assert_eq!(bytes, b"\x02\x01\0\0\0\0\0\0\x02id\x01u");
    }

    #[test]
    fn each_part_is_optional() {
        assert_eq!(Provenance::NONE.serial(), None);
        assert_eq!(SERIAL.provenance().serial(), Some(SERIAL));
        assert_eq!(SERIAL.provenance().names(), None);
        for names in [("id", None), ("id", Some("")), ("", Some("user"))] {
            let bytes = SERIAL.with_names(names);
            assert_eq!(Provenance::new(&bytes).serial(), Some(SERIAL));
            assert_eq!(Provenance::new(&bytes).names(), Some(names));
        }
    }

    #[test]
    fn a_name_that_is_too_long_is_left_out() {
        let (longest, longer) = ("a".repeat(255), "a".repeat(256));
        let bytes = SERIAL.with_names((&longest, Some(&longer)));
        assert_eq!(Provenance::new(&bytes).names(), Some((&*longest, None)));
        let bytes = SERIAL.with_names((&longer, Some("user")));
        assert_eq!(Provenance::new(&bytes).names(), Some(("", Some("user"))));
    }

    #[test]
    fn truncated_names_are_absent() {
        let bytes = SERIAL.with_names(("id", None));
        for end in 0..bytes.len() {
            assert_eq!(Provenance::new(bytes.split_at(end).0).names(), None);
        }
    }
}
