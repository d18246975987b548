//! Encoding of interest messages.

use rkyv::api::high::{HighDeserializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::Failure;
use rkyv::{Archive, Deserialize};

use super::LinkError;
use super::frame;
use crate::interest::{Delta, Inquiry, Repair};

/// An interest message, encoded as a kind byte and a length-prefixed archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Changes to the sender's interest.
    Delta(Delta),
    /// A repair request, with the sender's view of the receiver's interest.
    Inquiry(Inquiry),
    /// The reply to a repair request.
    Repair(Repair),
}

impl Content {
    /// Appends the content, for [`super::Sender::push`].
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Delta(delta) => {
                out.push(0);
                frame::put(delta, out);
            }
            Self::Inquiry(inquiry) => {
                out.push(1);
                frame::put(inquiry, out);
            }
            Self::Repair(repair) => {
                out.push(2);
                frame::put(repair, out);
            }
        }
    }

    /// Decodes a payload from [`super::Receiver::handle_bytes`]; `None` for a kind from a later version.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`]; close the connection.
    pub fn read(content: &[u8]) -> Result<Option<Self>, LinkError> {
        let (kind, body) = content.split_first().ok_or(LinkError::Malformed)?;
        Ok(match kind {
            0 => Some(Self::Delta(owned(body)?)),
            1 => Some(Self::Inquiry(owned(body)?)),
            2 => Some(Self::Repair(owned(body)?)),
            _ => None,
        })
    }
}

/// Deserializes the first archive of a body.
pub(super) fn owned<T>(body: &[u8]) -> Result<T, LinkError>
where
    T: Archive,
    T::Archived:
        for<'a> CheckBytes<HighValidator<'a, Failure>> + Deserialize<T, HighDeserializer<Failure>>,
{
    let archive = frame::read::<T::Archived>(body)?;
    rkyv::api::high::deserialize::<T, Failure>(archive).map_err(|_| LinkError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interest::{Pattern, Wish};

    #[test]
    fn interest_messages_round_trip_and_corrupt_ones_are_rejected() {
        let pattern = Wish::Pattern(Pattern {
            filter: "a/+".into(),
            group: "g".into(),
        });
        let wishes = vec![Wish::Exact(7), pattern.clone()];
        let contents = [
            Content::Delta(Delta {
                version: 3,
                changes: vec![(true, Wish::Exact(9)), (false, pattern)],
            }),
            Content::Inquiry(Inquiry {
                version: 4,
                unknown: 5,
                sums: Box::new([6; 64]),
            }),
            Content::Repair(Repair {
                version: 4,
                sums: Box::new([6; 64]),
                parts: vec![(63, wishes)],
            }),
        ];
        for content in contents {
            let mut bytes = Vec::new();
            content.write(&mut bytes);
            assert_eq!(Content::read(&bytes), Ok(Some(content)));
            for end in 0..bytes.len() {
                assert_eq!(Content::read(&bytes[..end]), Err(LinkError::Malformed));
            }
            bytes[0] = 99;
            assert_eq!(Content::read(&bytes), Ok(None), "of a later version");
        }
    }
}
