//! Node metadata spread by gossip.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use thiserror::Error;

use super::limits::PROFILE_BYTES_MAX;
use super::reader::Reader;

/// The metadata that a node advertises. Any field may change at run time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Where other nodes reach it.
    pub address: SocketAddr,
    /// Display name, not necessarily unique.
    pub name: Box<str>,
    /// Its relative share of distributed work; 0: none.
    pub weight: u16,
    /// Free-form labels, such as `zone=north`.
    pub tags: Box<[Box<str>]>,
    /// Fields from newer versions, forwarded unchanged.
    pub(crate) unknown: Box<[u8]>,
}

/// The profile needs more than [`PROFILE_BYTES_MAX`] bytes; nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("name and tags of the node take {bytes} bytes, {PROFILE_BYTES_MAX} are allowed")]
pub struct ProfileTooLong {
    /// Bytes it would take.
    pub bytes: usize,
}

impl Profile {
    /// The default weight.
    pub const WEIGHT: u16 = 100;

    /// A profile with the usual weight and without tags.
    #[must_use]
    pub fn new(name: &str, address: SocketAddr) -> Self {
        Self {
            address,
            name: name.into(),
            weight: Self::WEIGHT,
            tags: Box::default(),
            unknown: Box::default(),
        }
    }

    /// Checks that the profile fits what a datagram can carry.
    ///
    /// # Errors
    ///
    /// [`ProfileTooLong`].
    pub fn check(&self) -> Result<(), ProfileTooLong> {
        let texts = self
            .tags
            .iter()
            .chain([&self.name])
            .map(|text| 1 + text.len());
        let bytes = 22 + texts.sum::<usize>() + self.unknown.len();
        if bytes > PROFILE_BYTES_MAX {
            return Err(ProfileTooLong { bytes });
        }
        Ok(())
    }

    /// Appends the length in one byte, and the profile.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.push(0);
        match self.address.ip() {
            IpAddr::V4(ip) => {
                out.push(4);
                out.extend(ip.octets());
            }
            IpAddr::V6(ip) => {
                out.push(6);
                out.extend(ip.octets());
            }
        }
        out.extend(self.address.port().to_be_bytes());
        out.extend(self.weight.to_be_bytes());
        write_text(&self.name, out);
        out.push(byte(self.tags.len()));
        self.tags.iter().for_each(|tag| write_text(tag, out));
        out.extend(&*self.unknown);
        out[start] = byte(out.len() - start - 1);
    }

    /// Reads what [`Self::write`] wrote, or what a newer version did.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let length = reader.byte()?;
        let mut reader = Reader(reader.take(length.into())?);
        let ip = match reader.byte()? {
            4 => Ipv4Addr::from(reader.array::<4>()?).into(),
            6 => Ipv6Addr::from(reader.array::<16>()?).into(),
            _ => return None,
        };
        let address = SocketAddr::new(ip, u16::from_be_bytes(reader.array()?));
        let weight = u16::from_be_bytes(reader.array()?);
        let name = read_text(&mut reader)?;
        let tags = (0..reader.byte()?).map(|_| read_text(&mut reader));
        Some(Self {
            address,
            name,
            weight,
            tags: tags.collect::<Option<_>>()?,
            unknown: reader.0.into(),
        })
    }
}

fn write_text(text: &str, out: &mut Vec<u8>) {
    out.push(byte(text.len()));
    out.extend(text.as_bytes());
}

fn read_text(reader: &mut Reader<'_>) -> Option<Box<str>> {
    let length = reader.byte()?;
    let text = core::str::from_utf8(reader.take(length.into())?);
    text.ok().map(Into::into)
}

fn byte(length: usize) -> u8 {
    u8::try_from(length).expect("a checked profile has at most 255 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profile() -> Profile {
        let mut profile = Profile::new("north-1", "[2001:db8::7]:7946".parse().expect("valid"));
        profile.tags = ["zone=north".into(), "rack=7".into()].into();
        profile.weight = 250;
        profile
    }

    #[test]
    fn a_profile_round_trips_with_unknown_fields() {
        let mut newer = profile();
        newer.unknown = [1, 2, 3].into();
        for profile in [profile(), newer] {
            profile.check().expect("it is short");
            let mut bytes = Vec::new();
            profile.write(&mut bytes);
            bytes.push(9);
            let mut reader = Reader(&bytes);
            assert_eq!(Profile::read(&mut reader), Some(profile));
            assert_eq!(reader.0, [9], "what follows is left");
            for end in 0..bytes.len() - 1 {
                assert_eq!(
                    Profile::read(&mut Reader(&bytes[..end])),
                    None,
                    "cut at {end}"
                );
            }
        }
    }

    #[test]
    fn a_profile_that_does_not_fit_is_refused() {
        let mut profile = profile();
        profile.name = "x".repeat(220).into();
        assert_eq!(profile.check(), Err(ProfileTooLong { bytes: 261 }));
        profile.name = "x".repeat(214).into();
        profile.check().expect("255 bytes fit");
        profile.write(&mut Vec::new());
    }
}
