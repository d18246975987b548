//! The members of a shared subscription on this shard.

use crate::{FilterId, SessionIndex, Subscription};

/// The number of a shared subscription in its index, valid until its last member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub(crate) u32);

impl GroupId {
    /// The number, below `u32::MAX`.
    #[must_use]
    pub const fn to_bits(self) -> u32 {
        self.0
    }

    /// The inverse of [`Self::to_bits`].
    #[must_use]
    pub const fn from_bits(bits: u32) -> Self {
        Self(bits)
    }
}

/// A member of a shared subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The session.
    pub session: SessionIndex,
    /// The subscription options.
    pub subscription: Subscription,
    /// Whether it is connected.
    pub online: bool,
}

/// A shared subscription: its members on this shard and its round-robin position.
///
/// # Specification
///
/// MQTT 5.0 section 4.8.2.
#[derive(Debug)]
pub struct Group {
    pub(crate) name: Box<str>,
    pub(crate) hash: u64,
    pub(crate) filter: FilterId,
    /// Those that are connected come first.
    pub(crate) members: Vec<Member>,
    pub(crate) online: u32,
    /// The number of members with a stored session.
    persistent: u32,
    /// The round-robin position.
    pub(crate) turn: u32,
    pub(crate) sticky: Option<SessionIndex>,
    /// See [`crate::Index::set_routed`].
    pub(crate) is_routed: bool,
}

impl Group {
    pub(crate) fn new(name: &str, hash: u64, filter: FilterId) -> Self {
        Self {
            name: name.into(),
            hash,
            filter,
            members: Vec::new(),
            online: 0,
            persistent: 0,
            turn: 0,
            sticky: None,
            is_routed: true,
        }
    }

    /// Adds a member, or replaces its options and returns the previous ones. That leaves its presence as it is.
    pub(crate) fn insert(&mut self, member: Member) -> Option<Subscription> {
        let session = member.session;
        self.persistent += u32::from(member.subscription.persistent);
        if let Some(position) = self.position(session) {
            let old = core::mem::replace(
                &mut self.members[position].subscription,
                member.subscription,
            );
            self.persistent -= u32::from(old.persistent);
            return Some(old);
        }
        self.members.push(Member {
            online: false,
            ..member
        });
        self.set_online(session, member.online);
        None
    }

    /// Removes a member.
    pub(crate) fn remove(&mut self, session: SessionIndex) -> Option<Member> {
        let online = self.members.get(self.position(session)?)?.online;
        self.set_online(session, false);
        let position = self.position(session)?;
        let member = self.members.swap_remove(position);
        self.persistent -= u32::from(member.subscription.persistent);
        if self.sticky == Some(session) {
            self.sticky = None;
        }
        Some(Member { online, ..member })
    }

    /// Sets whether a member is connected. Returns true if that changed.
    pub fn set_online(&mut self, session: SessionIndex, online: bool) -> bool {
        let Some(position) = self
            .position(session)
            .filter(|position| self.members[*position].online != online)
        else {
            return false;
        };
        self.members[position].online = online;
        // Swap with the first offline or the last online member, to keep the list partitioned.
        if online {
            self.members.swap(position, self.online as usize);
            self.online += 1;
        } else {
            self.online -= 1;
            self.members.swap(position, self.online as usize);
        }
        true
    }

    /// Whether a member's session is stored.
    pub(crate) const fn has_persistent(&self) -> bool {
        self.persistent > 0
    }

    fn position(&self, session: SessionIndex) -> Option<usize> {
        self.members
            .iter()
            .position(|member| member.session == session)
    }

    /// The share name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The hash of name and filter: the same as [`crate::GroupRoute::hash`] on every shard.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// The filter that topics are matched against.
    #[must_use]
    pub const fn filter(&self) -> FilterId {
        self.filter
    }

    /// The members, those that are connected first.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Members that are connected.
    #[must_use]
    pub const fn online(&self) -> usize {
        self.online as usize
    }
}
