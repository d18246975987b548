//! The local subscribers of a filter.

use crate::subscribers::Subscribers;
use crate::subscription::is_persistent;
use crate::{GroupId, SessionIndex, Subscriber, Subscription};

/// A filter's value in the index: 16 bytes for a single subscriber.
#[derive(Debug, Default)]
pub(super) enum Local {
    Many(Box<Many>),
    #[default]
    None,
    One {
        options: u8,
        session: u32,
        identifier: u32,
    },
}

#[derive(Debug, Default)]
pub(super) struct Many {
    non_shared: Subscribers,
    /// Sorted.
    groups: Vec<GroupId>,
}

const _: () = assert!(
    size_of::<Local>() == 16,
    "a filter with one subscriber is a cache line"
);

impl Local {
    /// Whether the filter has no subscribers.
    pub(super) const fn is_empty(&self) -> bool {
        matches!(self, Self::None)
    }

    /// Number of non-shared subscribers.
    pub(super) const fn non_shared(&self) -> usize {
        match self {
            Self::Many(many) => many.non_shared.len(),
            Self::None => 0,
            Self::One { .. } => 1,
        }
    }

    /// Whether a non-shared subscriber's session is stored.
    pub(super) const fn has_persistent(&self) -> bool {
        match self {
            Self::Many(many) => many.non_shared.has_persistent(),
            Self::None => false,
            Self::One { options, .. } => is_persistent(*options),
        }
    }

    pub(super) fn groups(&self) -> &[GroupId] {
        match self {
            Self::Many(many) => &many.groups,
            Self::None | Self::One { .. } => &[],
        }
    }

    /// The subscription of `session`.
    pub(super) fn find(&self, session: SessionIndex) -> Option<Subscription> {
        match self {
            Self::Many(many) => many.non_shared.find(session),
            Self::None => None,
            Self::One {
                options,
                session: one,
                identifier,
            } => (*one == session.0).then(|| Subscription::unpack(*options, *identifier)),
        }
    }

    /// The first non-shared subscriber at or after `session`.
    pub(super) fn first_from(&self, session: SessionIndex) -> Option<Subscriber> {
        match self {
            Self::Many(many) => many.non_shared.first_from(session),
            Self::None | Self::One { .. } => self.only().filter(|it| it.session >= session),
        }
    }

    /// Adds or updates a subscriber. Returns its previous options.
    pub(super) fn insert(&mut self, member: Subscriber) -> Option<Subscription> {
        let alone = match self {
            Self::Many(_) => false,
            Self::None => true,
            Self::One { session, .. } => *session == member.session.0,
        };
        if !alone {
            return self.many().non_shared.insert(member);
        }
        let old = self.find(member.session);
        *self = Self::one(member);
        old
    }

    /// Removes a subscriber and returns its options.
    pub(super) fn remove(&mut self, session: SessionIndex) -> Option<Subscription> {
        let old = match self {
            Self::Many(many) => many.non_shared.remove(session),
            Self::None | Self::One { .. } => {
                let old = self.find(session);
                if old.is_some() {
                    *self = Self::None;
                }
                old
            }
        };
        self.shrink();
        old
    }

    pub(super) fn add_group(&mut self, group: GroupId) {
        let groups = &mut self.many().groups;
        if let Err(position) = groups.binary_search(&group) {
            groups.insert(position, group);
        }
    }

    pub(super) fn remove_group(&mut self, group: GroupId) {
        let groups = &mut self.many().groups;
        if let Ok(position) = groups.binary_search(&group) {
            groups.remove(position);
        }
        self.shrink();
    }

    /// The non-shared subscribers, in ascending order of sessions.
    pub(super) fn iter(&self) -> impl Iterator<Item = Subscriber> + '_ {
        let many = match self {
            Self::Many(many) => Some(many),
            Self::None | Self::One { .. } => None,
        };
        let many = many.into_iter().flat_map(|many| many.non_shared.iter());
        self.only().into_iter().chain(many)
    }

    /// Visits the non-shared subscribers in session order.
    pub(super) fn for_each(&self, each: impl FnMut(Subscriber)) {
        match self {
            Self::Many(many) => many.non_shared.iter().for_each(each),
            Self::None | Self::One { .. } => self.only().into_iter().for_each(each),
        }
    }

    /// The non-shared subscriber, if the filter has no other subscription.
    pub(super) fn only(&self) -> Option<Subscriber> {
        match self {
            Self::Many(_) | Self::None => None,
            Self::One {
                options,
                session,
                identifier,
            } => Some(Subscriber {
                session: SessionIndex(*session),
                subscription: Subscription::unpack(*options, *identifier),
            }),
        }
    }

    fn one(member: Subscriber) -> Self {
        Self::One {
            options: member.subscription.pack(),
            session: member.session.0,
            identifier: member.subscription.identifier.map_or(0, Into::into),
        }
    }

    /// Converts to the heap representation, for several subscribers or groups.
    fn many(&mut self) -> &mut Many {
        if !matches!(self, Self::Many(_)) {
            let mut many = Box::<Many>::default();
            self.iter().for_each(|member| {
                many.non_shared.insert(member);
            });
            *self = Self::Many(many);
        }
        match self {
            Self::Many(many) => many,
            Self::None | Self::One { .. } => unreachable!("just made"),
        }
    }

    /// Converts back to the inline representation if at most one non-shared subscriber remains.
    fn shrink(&mut self) {
        if let Self::Many(many) = self
            && many.groups.is_empty()
            && many.non_shared.len() <= 1
        {
            let last = many.non_shared.iter().next();
            *self = last.map_or(Self::None, Self::one);
        }
    }
}
