//! Topic aliases assigned by the broker.

#[cfg(test)]
mod tests;

use core::num::NonZeroU16;

use wire_message::{Seed, Table, TopicName, TopicRef};

/// Number of hashes kept of recent topics without an alias. A topic that recurs gets one.
const SEEN: usize = 16;

/// How to name a topic in a PUBLISH to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AliasUse {
    /// The alias.
    pub alias: NonZeroU16,
    /// Whether this packet defines the alias, and so must include the topic.
    pub first_time: bool,
}

/// The aliases in use towards one client; eight bytes while there is none.
///
/// While aliases are free, every topic gets one. After that, only a recurring topic evicts the least recently used
/// alias, so that one-off topics do not displace frequent ones.
///
/// # Specification
///
/// MQTT 5.0 section 3.3.2.3.4, \[v5 3.1.2-26\], \[v5 3.3.2-11\].
#[derive(Debug, Default)]
pub struct OutboundAliases(Option<Box<Aliases>>);

#[derive(Debug)]
struct Aliases {
    /// Indices into `slots`, by topic.
    table: Table<u16>,
    /// Alias n is at index n - 1.
    slots: Vec<Slot>,
    /// The ends of the LRU list.
    newest: u16,
    oldest: u16,
    seen: [u32; SEEN],
}

#[derive(Debug)]
struct Slot {
    topic: TopicName,
    newer: u16,
    older: u16,
}

impl OutboundAliases {
    /// Creates an empty alias table.
    #[must_use]
    pub const fn new() -> Self {
        Self(None)
    }

    /// Number of aliases given.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |aliases| aliases.slots.len())
    }

    /// Whether no alias was given.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The topic that an alias stands for.
    #[must_use]
    pub fn topic(&self, alias: NonZeroU16) -> Option<TopicRef<'_>> {
        let slot = self.0.as_ref()?.slots.get(usize::from(alias.get()) - 1)?;
        Some(slot.topic.as_ref())
    }

    /// Returns the alias for `topic`, or `None` to send only the topic. The PUBLISH must then be sent, because it may
    /// define the alias. `maximum` is the lesser of the client's and the broker's Topic Alias Maximum, and must not
    /// change.
    ///
    /// # Specification
    ///
    /// \[v5 3.1.2-27\]: none if `maximum` is zero.
    pub fn assign(&mut self, topic: TopicRef<'_>, maximum: u16, seed: Seed) -> Option<AliasUse> {
        if maximum == 0 {
            return None;
        }
        let hash = seed.hash(topic.as_str().as_bytes());
        let aliases = self.0.get_or_insert_with(|| Box::new(Aliases::new()));
        let first_time = match aliases.find(topic, hash) {
            Some(position) => {
                aliases.touch(position);
                false
            }
            None if aliases.slots.len() < usize::from(maximum) => {
                aliases.add(topic, hash, seed);
                true
            }
            None if aliases.was_seen(hash) => {
                aliases.replace_oldest(topic, hash, seed);
                true
            }
            None => return None,
        };
        let alias = NonZeroU16::MIN.saturating_add(aliases.newest);
        Some(AliasUse { alias, first_time })
    }
}

impl Aliases {
    const fn new() -> Self {
        Self {
            table: Table::new(),
            slots: Vec::new(),
            newest: 0,
            oldest: 0,
            seen: [0; SEEN],
        }
    }

    fn find(&self, topic: TopicRef<'_>, hash: u64) -> Option<u16> {
        let same = |position: &u16| self.slots[usize::from(*position)].topic.as_ref() == topic;
        self.table.find(hash, same).copied()
    }

    fn add(&mut self, topic: TopicRef<'_>, hash: u64, seed: Seed) {
        let position =
            u16::try_from(self.slots.len()).expect("the slot count is below the alias maximum");
        self.slots.push(Slot {
            topic: topic.to_owned(),
            newer: position,
            older: position,
        });
        if position > 0 {
            self.link_newest(position);
        }
        self.index(position, hash, seed);
    }

    fn replace_oldest(&mut self, topic: TopicRef<'_>, hash: u64, seed: Seed) {
        let position = self.oldest;
        self.touch(position);
        let evicted = core::mem::replace(
            &mut self.slots[usize::from(position)].topic,
            topic.to_owned(),
        );
        let entry = self
            .table
            .find_entry(hash_of(evicted.as_ref(), seed), |other| *other == position);
        entry.expect("every slot is indexed").remove();
        self.index(position, hash, seed);
    }

    fn index(&mut self, position: u16, hash: u64, seed: Seed) {
        let slots = &self.slots;
        let rehash = |position: &u16| hash_of(slots[usize::from(*position)].topic.as_ref(), seed);
        self.table.insert_unique(hash, position, rehash);
    }

    /// Marks a slot as the most recently used.
    fn touch(&mut self, position: u16) {
        if self.newest == position {
            return;
        }
        let Slot { newer, older, .. } = self.slots[usize::from(position)];
        if self.oldest == position {
            self.oldest = newer;
        } else {
            self.slots[usize::from(older)].newer = newer;
        }
        self.slots[usize::from(newer)].older = older;
        self.link_newest(position);
    }

    fn link_newest(&mut self, position: u16) {
        self.slots[usize::from(self.newest)].newer = position;
        self.slots[usize::from(position)].older = self.newest;
        self.newest = position;
    }

    /// Records a topic hash, and returns whether it was seen recently.
    fn was_seen(&mut self, hash: u64) -> bool {
        // The top bits select the slot and others form the tag. Zero marks an empty slot.
        let position = (hash >> 60) as usize % SEEN;
        let mark = u32::try_from(hash >> 16 & 0xffff_ffff).expect("32 bits") | 1;
        core::mem::replace(&mut self.seen[position], mark) == mark
    }
}

fn hash_of(topic: TopicRef<'_>, seed: Seed) -> u64 {
    seed.hash(topic.as_str().as_bytes())
}
