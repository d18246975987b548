//! A member's identity in the gossip protocol.

use std::sync::Arc;

use super::profile::Profile;
use super::reader::Reader;
use crate::NodeId;

/// A node's ID, incarnation (`run`) and profile.
///
/// The later incarnation wins a conflict, then the later renewal. A node renews its identity to rejoin after it was
/// declared down.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) node: NodeId,
    pub(crate) run: u64,
    pub(crate) renewal: u32,
    pub(crate) profile: Arc<Profile>,
}

/// The incarnation that marks a permanently removed node. It outranks every real one.
pub(crate) const REMOVED: u64 = u64::MAX;

impl Identity {
    const fn order(&self) -> (u64, u32) {
        (self.run, self.renewal)
    }

    /// Appends the identity with the profile.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        self.write_without_profile(out);
        self.profile.write(out);
    }

    /// Appends as much as is needed to compare identities.
    pub(crate) fn write_without_profile(&self, out: &mut Vec<u8>) {
        out.extend(self.node.0);
        out.extend(self.run.to_be_bytes());
        out.extend(self.renewal.to_be_bytes());
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Self::read_without_profile(reader, |reader| Profile::read(reader).map(Arc::new))
    }

    /// Reads the fields of [`Self::write_without_profile`], and gets the profile from `profile`.
    pub(crate) fn read_without_profile(
        reader: &mut Reader<'_>,
        profile: impl FnOnce(&mut Reader<'_>) -> Option<Arc<Profile>>,
    ) -> Option<Self> {
        Some(Self {
            node: NodeId(reader.array()?),
            run: u64::from_be_bytes(reader.array()?),
            renewal: u32::from_be_bytes(reader.array()?),
            profile: profile(reader)?,
        })
    }
}

impl PartialEq for Identity {
    /// A profile changes only with a renewal, so it need not be compared.
    fn eq(&self, other: &Self) -> bool {
        self.node == other.node && self.order() == other.order()
    }
}

impl Eq for Identity {}

impl foca::Identity for Identity {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        let renewal = self.renewal.checked_add(1)?;
        Some(Self {
            renewal,
            ..self.clone()
        })
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.order() > adversary.order()
    }
}
