//! The listeners of a shard, which can be added, changed and stopped at run time.

use crate::settings::{ListenerId, ListenerSettings, Zone};

/// All listeners of the shard by ID. None is removed, because it may still have connections.
#[derive(Debug)]
pub(crate) struct Listeners {
    all: Vec<Listener>,
    /// Zone names by index. Clients keep their zone when their listener's changes.
    zones: Vec<Box<str>>,
}

#[derive(Debug)]
struct Listener {
    settings: ListenerSettings,
    /// The progress of disconnecting a stopped listener's clients.
    drain: Option<Drain>,
    is_running: bool,
}

/// The progress of disconnecting a listener's clients: the next connection index, or finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Drain {
    From(u32),
    Over,
}

impl Listeners {
    pub(crate) fn new(settings: &[ListenerSettings]) -> Self {
        let mut listeners = Self {
            all: Vec::new(),
            zones: Vec::new(),
        };
        for (number, settings) in settings.iter().enumerate() {
            listeners.set(number, settings.clone());
        }
        listeners
    }

    /// A listener's current settings.
    ///
    /// # Panics
    ///
    /// If the listener does not exist. The driver accepts only on listeners that it has registered.
    pub(crate) fn of(&self, listener: ListenerId) -> &ListenerSettings {
        &self.all[usize::from(listener.0)].settings
    }

    /// The listener with this name, unless it is stopped.
    pub(crate) fn running(&self, name: &str) -> Option<ListenerId> {
        let is_it = |it: &Listener| it.is_running && *it.settings.name == *name;
        let number = self.all.iter().rposition(is_it)?;
        u16::try_from(number).ok().map(ListenerId)
    }

    pub(crate) const fn len(&self) -> usize {
        self.all.len()
    }

    /// Begins to disconnect the clients of a stopped listener; false if it is unknown or keeps them.
    pub(crate) fn start_drain(&mut self, listener: ListenerId) -> bool {
        let mut listener = self.all.get_mut(usize::from(listener.0));
        if let Some(listener) = &mut listener {
            listener.is_running = false;
        }
        let listener = listener.filter(|listener| !listener.settings.keeps_clients);
        let begun = listener.map(|it| it.drain = Some(Drain::From(0)));
        begun.is_some()
    }

    /// The progress of disconnecting a stopped listener's clients.
    pub(crate) fn drain_mut(&mut self, number: usize) -> &mut Option<Drain> {
        &mut self.all[number].drain
    }

    /// Whether the listener's clients are to be disconnected.
    pub(crate) fn is_draining(&self, listener: ListenerId) -> bool {
        self.all[usize::from(listener.0)].drain.is_some()
    }

    /// The name of a zone that connections have; empty: none.
    pub(crate) fn zone_name(&self, Zone(zone): Zone) -> &str {
        self.zones.get(usize::from(zone)).map_or("", |name| name)
    }

    /// The zone name to persist with a session, for restarts and other nodes. Empty for the default
    /// zone.
    pub(crate) fn stored_zone_name(&self, zone: Zone) -> &str {
        if zone == Zone::default() {
            return "";
        }
        self.zone_name(zone)
    }

    /// The zone with this name, or the default zone if no listener has it.
    pub(crate) fn zone_named(&self, name: &str) -> Zone {
        let mut zones = self.zones.iter().zip(0..=u8::MAX);
        let named = zones.find(|(zone, _)| !name.is_empty() && ***zone == *name);
        named.map_or(Zone::default(), |(_, number)| Zone(number))
    }

    /// Adds or updates a listener.
    pub(crate) fn set(&mut self, number: usize, settings: ListenerSettings) {
        assert!(number <= self.all.len(), "listener IDs are consecutive");
        let zone = usize::from(settings.zone.0);
        if self.zones.len() <= zone {
            self.zones.resize_with(zone + 1, Box::default);
        }
        self.zones[zone].clone_from(&settings.zone_name);
        let listener = Listener {
            settings,
            drain: None,
            is_running: true,
        };
        match self.all.get_mut(number) {
            Some(known) => *known = listener,
            None => self.all.push(listener),
        }
    }
}
