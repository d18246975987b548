//! The steps of a turn that involve the store.

use shard_engine::Input;

use super::Shard;
use crate::clock::WALL_CLOCK_CHECK_INTERVAL;
use crate::limits::STORE_EVENTS_PER_TURN_MAX;
use crate::store::StorePort;

impl Shard {
    /// Notifies the engine and the store if the wall clock has jumped. At the same interval, all rings are polled,
    /// and connections are checked against the CRLs.
    pub(super) fn check_wall_clock(&mut self) {
        let (known, due) = self.state.wall;
        if self.state.now < due {
            return;
        }
        self.rings.activate_all();
        self.begin_revocation_pass();
        let update = self.clock.wall_update(known);
        self.state.wall = (update.or(known), self.state.now + WALL_CLOCK_CHECK_INTERVAL);
        if let Some(clock) = update {
            self.engine.set_clock(clock);
            if let Some(port) = &self.port {
                port.set_clock(clock);
            }
        }
        if let Some(error_ms) = update.or(known).and_then(|it| self.clock.wall_error_ms(it)) {
            self.engine.set_clock_error(error_ms);
        }
    }

    /// Passes the confirmations of bridges and the store's events to the engine.
    pub(super) fn poll_store(&mut self) {
        if self
            .port
            .as_ref()
            .is_some_and(|it| it.offers.take_confirmations())
        {
            self.engine.handle_confirmations(self.state.now);
        }
        for _ in 0..STORE_EVENTS_PER_TURN_MAX {
            let Some(event) = self.port.as_mut().and_then(StorePort::poll) else {
                return;
            };
            self.handle_input(Input::Store(event));
        }
        self.state.unfinished = true;
    }

    /// Submits the turn's batch to the store, offers its buffer entries to the bridges, and sends durability watermarks to other shards.
    pub(super) fn end_turn(&mut self) {
        self.engine.end_turn(self.state.now, &mut self.state.out);
        // Before the store's writer is woken, because the bridge has the longer way to go.
        if self.engine.has_offers()
            && let Some(port) = &mut self.port
        {
            port.offers.send(&mut self.engine);
        }
        self.perform();
        for index in self.rings.active() {
            self.state.unfinished |= self.rings[index].flush_pending();
        }
    }

    /// Submits the turn's I/O without sleeping. If no input has arrived, the next turn submits the open batch.
    pub(super) fn commit_if_idle(&mut self) -> std::io::Result<()> {
        self.driver.submit()?;
        if !self.driver.has_events() {
            self.engine.handle_idle();
        }
        Ok(())
    }

    /// The port to the store. Panics if persistence is disabled.
    pub(super) fn port(&mut self) -> &mut StorePort {
        self.port
            .as_mut()
            .expect("only an engine with a store issues store requests")
    }
}
