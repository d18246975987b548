//! The settings that each connection was accepted with.
//!
//! A client relies on the limits in its CONNACK, and its names were checked against the rewrite rules and automatic
//! subscriptions of that time. A connection therefore keeps these when the settings change.

use std::sync::Arc;

use crate::settings::Settings;

/// Identifies one version of the settings on a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Generation(u16);

/// The current settings, and the earlier ones that connections still use.
#[derive(Debug)]
pub(crate) struct Generations {
    /// Slots without connections are reused. If all 65,536 have some, a change replaces the newest for its connections too.
    slots: Vec<Slot>,
    current: Generation,
    is_uniform: bool,
    has_rewrites: bool,
}

#[derive(Debug)]
struct Slot {
    settings: Arc<Settings>,
    connections: u32,
}

impl Generations {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        let mut generations = Self {
            slots: Vec::new(),
            current: Generation::default(),
            is_uniform: true,
            has_rewrites: false,
        };
        generations.push(settings);
        generations
    }

    /// Makes `settings` those of new connections.
    pub(crate) fn push(&mut self, settings: Arc<Settings>) {
        let free = self.slots.iter().position(|slot| slot.connections == 0);
        let number = u16::try_from(free.unwrap_or(self.slots.len()));
        self.current = number.map_or(self.current, Generation);
        match self.slots.get_mut(usize::from(self.current.0)) {
            Some(slot) => slot.settings = settings,
            None => self.slots.push(Slot {
                settings,
                connections: 0,
            }),
        }
        self.summarize();
    }

    /// Counts a new connection, and returns its generation.
    pub(crate) fn acquire(&mut self) -> Generation {
        self.slots[usize::from(self.current.0)].connections += 1;
        self.current
    }

    /// Counts a closed connection. Returns whether it was the last one of an earlier generation.
    pub(crate) fn release(&mut self, generation: Generation) -> bool {
        let slot = &mut self.slots[usize::from(generation.0)];
        slot.connections -= 1;
        let has_ended = slot.connections == 0 && generation != self.current;
        if has_ended {
            self.summarize();
        }
        has_ended
    }

    pub(crate) fn of(&self, generation: Generation) -> &Arc<Settings> {
        &self.slots[usize::from(generation.0)].settings
    }

    /// Whether every connection has the current settings, and there are no zones.
    pub(crate) const fn is_uniform(&self) -> bool {
        self.is_uniform
    }

    /// Whether any connection may have rewrite rules.
    pub(crate) const fn has_rewrites(&self) -> bool {
        self.has_rewrites
    }

    fn summarize(&mut self) {
        let current = &self.slots[usize::from(self.current.0)].settings;
        let used = self.slots.iter().filter(|slot| slot.connections > 0);
        let mut used = used.map(|slot| &slot.settings).chain([current]);
        self.is_uniform =
            current.zones.is_empty() && used.clone().all(|it| Arc::ptr_eq(it, current));
        self.has_rewrites = used.any(|it| !it.rewrite.is_empty());
    }
}
