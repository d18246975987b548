//! A shard's port to the store.

use store_model::{Batch, Event, Read, RequestId, WallClock};
use store_rocks::Port;

use super::OfferSender;

/// A store port with one event of lookahead, so that the shard can check for input before it sleeps.
#[derive(Debug)]
pub(crate) struct StorePort {
    port: Port,
    peeked: Option<Event>,
    pub(crate) offers: OfferSender,
}

impl StorePort {
    pub(crate) const fn new(port: Port, offers: OfferSender) -> Self {
        Self {
            port,
            peeked: None,
            offers,
        }
    }

    /// The next event.
    pub(crate) fn poll(&mut self) -> Option<Event> {
        self.peeked.take().or_else(|| self.port.poll())
    }

    /// Whether no event or confirmation is pending.
    pub(crate) fn is_empty(&mut self) -> bool {
        self.peeked = self.poll();
        self.peeked.is_none() && !self.offers.has_confirmations()
    }

    pub(crate) fn set_clock(&self, clock: WallClock) {
        self.port.set_clock(clock);
    }

    pub(crate) fn submit(&mut self, batch: Batch) {
        let submitted = self.port.submit(batch);
        assert!(
            submitted.is_ok(),
            "the engine tracks the store ring's free slots"
        );
    }

    pub(crate) fn request_read(&mut self, request: RequestId, read: Read) {
        let submitted = self.port.ask(request, read);
        assert!(submitted.is_ok(), "the engine limits its pending reads");
    }
}
