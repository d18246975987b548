//! The store reads that load a session before CONNACK.

use store_model::Read;

use crate::clients::Clients;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{Loading, ReadKind};

impl Clients {
    /// Cancels a session's load, and returns the connection that waits for it.
    pub(crate) fn take_loading(&mut self, key: SessionKey) -> Option<ConnectionKey> {
        let disk = self.sessions.disk_of(key)?;
        Some(disk.take_loading()?.connection)
    }

    /// Starts a load, or transfers the running one to `connection`. Returns the connection that this displaces.
    pub(crate) fn begin_load(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
    ) -> Option<ConnectionKey> {
        let session = self.sessions.get_mut(key)?;
        let never_loaded = session.never_loaded;
        let disk = session.disk_mut();
        if let Some(loading) = disk.loading_mut() {
            let earlier = core::mem::replace(&mut loading.connection, connection);
            return (earlier != connection && self.connections.contains(earlier))
                .then_some(earlier);
        }
        disk.generation = disk.generation.wrapping_add(1);
        disk.stop_reading();
        disk.is_reading_page = true;
        let generation = disk.generation;
        disk.reading_mut().loading = Some(Box::new(Loading {
            connection,
            flights: None,
            receipts: (!never_loaded).then(Vec::new),
            entries: Vec::new(),
            after: None,
            awaits_page: true,
            unread_keys: None,
            read_ahead: Vec::new(),
        }));
        self.read_session(key, ReadKind::Flights(generation), |session| {
            Read::Flights { session }
        });
        if never_loaded {
            self.read_session(key, ReadKind::Receipts(generation), |origin| {
                Read::Receipts { origin }
            });
        }
        self.read_session(key, ReadKind::Page(generation), |session| Read::Queue {
            session,
            after: None,
        });
        None
    }

    /// Issues the next read of a load. Returns true once everything has been read.
    pub(crate) fn advance_load(&mut self, key: SessionKey) -> bool {
        let Some(disk) = self.sessions.disk_of(key) else {
            return false;
        };
        let (generation, Some(loading)) = (disk.generation, disk.loading_mut()) else {
            return false;
        };
        let (Some(flights), Some(_)) = (&loading.flights, &loading.receipts) else {
            return false;
        };
        if loading.awaits_page {
            return false;
        }
        // With a single priority, in-flight entries are at the front of the queue.
        if let Some(after) = loading.after
            && loading.unread_keys.is_none()
            && loading.ends_in_flight(flights)
        {
            loading.awaits_page = true;
            self.read_session(key, ReadKind::Page(generation), |session| Read::Queue {
                session,
                after: Some(after),
            });
            return false;
        }
        if loading.unread_keys.is_none() {
            loading.unread_keys = Some(loading.unseen(flights));
        }
        // Read the remaining in-flight entries by key, since the queue may be long.
        if let Some(unread_keys) = loading
            .unread_keys
            .as_ref()
            .filter(|unread_keys| !unread_keys.is_empty())
        {
            let places = unread_keys.clone();
            loading.awaits_page = true;
            self.read_session(key, ReadKind::InflightEntries(generation), |_| {
                Read::Entries { places }
            });
            return false;
        }
        true
    }

    /// The load in progress, unless the read `generation` is stale.
    pub(crate) fn loading(&mut self, key: SessionKey, generation: u16) -> Option<&mut Loading> {
        let disk = self.sessions.disk_of(key)?;
        if disk.generation == generation {
            disk.loading_mut()
        } else {
            None
        }
    }

    /// Removes loaded in-flight entries from the on-disk counts.
    pub(crate) fn uncount_loaded_inflight(&mut self, key: SessionKey, count: u64) {
        if let Some(session) = self.sessions.get_mut(key)
            && let Some(disk) = session.disk.as_mut()
        {
            let tenant = self.store.quota().tenant_of(&session.client);
            disk.loaded_inflight(count, self.store.account(tenant));
        }
    }
}
