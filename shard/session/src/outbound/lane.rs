//! Packet ids that a session keeps to, so that another session of the same client can use others.
//!
//! While parts of a cluster don't see each other, a client can have a session in each, and go from one to the other. It
//! takes them for one: a QoS 2 message with a packet id whose PUBREL it awaits from the other session would count as
//! repeated, and be lost.

use wire_mqtt::PacketId;

use super::flight::following;

/// Packet ids of a lane, with those that are left free.
const WIDTH: u16 = 4096;

/// A fraction of all packet ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lane(u8);

#[expect(
    clippy::cast_possible_truncation,
    reason = "the numbers of lanes are below 16"
)]
impl Lane {
    /// How many there are.
    pub const COUNT: u8 = 16;

    /// That of a session whose client has no other one, as far as anybody knows.
    pub const HOME: Self = Self(0);

    /// Messages in flight that a lane has room for. The ids behind them are for a session that finds the last ones in use.
    pub const WINDOW_MAX: u16 = WIDTH - 96;

    /// The lane of this number, round from [`Self::COUNT`] to 0.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self((number % Self::COUNT as u64) as u8)
    }

    /// Its number, below [`Self::COUNT`].
    #[must_use]
    pub const fn number(self) -> u8 {
        self.0
    }

    /// Any lane but this one and [`Self::HOME`].
    #[must_use]
    pub const fn other(self, random: u64) -> Self {
        let others = Self::COUNT as u64 - 1 - (self.0 != 0) as u64;
        let other = 1 + (random % others) as u8;
        Self(other + (self.0 != 0 && other >= self.0) as u8)
    }

    const fn first(self) -> u16 {
        self.0 as u16 * WIDTH + 1
    }

    /// Its id of this number, round from the last to the first.
    ///
    /// # Panics
    ///
    /// Never: a lane's ids are less than 65,536 and not zero.
    #[must_use]
    pub fn id(self, number: u64) -> PacketId {
        let number = number % u64::from(Self::WINDOW_MAX);
        let id = u64::from(self.first()) + number;
        let id = u16::try_from(id).ok().and_then(PacketId::new);
        id.expect("see above")
    }

    /// The id after `id`.
    pub(super) fn after(self, id: PacketId) -> PacketId {
        let next = following(id);
        let place = next.value().checked_sub(self.first());
        if place.is_some_and(|place| place < Self::WINDOW_MAX) {
            next
        } else {
            self.id(0)
        }
    }
}
