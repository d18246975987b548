//! Encoding of interest messages.

use rkyv::api::high::{HighDeserializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::Failure;
use rkyv::{Archive, Deserialize};

use super::{DeliveryTag, LinkError, Status, frame};
use crate::interest::{Delta, Repair, RepairRequest};

/// An interest message, encoded as a kind byte and a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Changes to the sender's interest.
    Delta(Delta),
    /// A repair request, with the sender's view of the receiver's interest.
    RepairRequest(RepairRequest),
    /// The reply to a repair request.
    Repair(Repair),
    /// The sender's progress in adopting a partition map.
    Status(Status),
    /// Confirms that a tagged message is committed.
    Confirm(DeliveryTag),
    /// Other content with the sender's fencing token. Nested stamps are malformed.
    Stamped(u64, Box<Self>),
}

const STAMPED: u8 = 5;

impl Content {
    /// Appends the content, for [`super::Sender::push`].
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Delta(delta) => {
                out.push(0);
                frame::put(delta, out);
            }
            Self::RepairRequest(repair_request) => {
                out.push(1);
                frame::put(repair_request, out);
            }
            Self::Repair(repair) => {
                out.push(2);
                frame::put(repair, out);
            }
            Self::Status(status) => {
                out.push(3);
                frame::put(status, out);
            }
            Self::Confirm(tag) => {
                out.push(4);
                tag.write(out);
            }
            Self::Stamped(stamp, content) => {
                out.push(STAMPED);
                out.extend(stamp.to_le_bytes());
                content.write(out);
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
        Ok(match *kind {
            0 => Some(Self::Delta(deserialize(body)?)),
            1 => Some(Self::RepairRequest(deserialize(body)?)),
            2 => Some(Self::Repair(deserialize(body)?)),
            3 => Some(Self::Status(deserialize(body)?)),
            4 => Some(Self::Confirm(DeliveryTag::read(body)?.0)),
            STAMPED => {
                let (stamp, inner) = body.split_first_chunk().ok_or(LinkError::Malformed)?;
                if inner.first() == Some(&STAMPED) {
                    return Err(LinkError::Malformed);
                }
                let stamp = u64::from_le_bytes(*stamp);
                Self::read(inner)?.map(|inner| Self::Stamped(stamp, Box::new(inner)))
            }
            _ => None,
        })
    }
}

/// Deserializes the first archive of a body.
pub(super) fn deserialize<T>(body: &[u8]) -> Result<T, LinkError>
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
    use crate::interest::{InterestEntry, Pattern};

    #[test]
    fn nested_stamps_are_rejected_and_unknown_stamped_content_is_skipped() {
        let stamped = |content| Content::Stamped(7, Box::new(content));
        let mut bytes = Vec::new();
        stamped(stamped(Content::Delta(Delta::default()))).write(&mut bytes);
        assert_eq!(Content::read(&bytes), Err(LinkError::Malformed));
        bytes[1 + 8] = 99;
        assert_eq!(Content::read(&bytes), Ok(None));
    }

    #[test]
    fn interest_messages_round_trip_and_corrupt_ones_are_rejected() {
        let pattern = InterestEntry::Pattern(Pattern {
            filter: "a/+".into(),
            group: "g".into(),
        });
        let interest_entries = vec![InterestEntry::Exact(7), pattern.clone()];
        let contents = [
            Content::Delta(Delta {
                version: 3,
                changes: vec![(true, InterestEntry::Exact(9)), (false, pattern)],
            }),
            Content::RepairRequest(RepairRequest {
                version: 4,
                unknown: 5,
                digests: Box::new([6; 64]),
            }),
            Content::Repair(Repair {
                version: 4,
                digests: Box::new([6; 64]),
                parts: vec![(63, interest_entries)],
            }),
            Content::Status(Status::default()),
            Content::Confirm(DeliveryTag::default()),
            Content::Stamped(7, Box::new(Content::Delta(Delta::default()))),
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
