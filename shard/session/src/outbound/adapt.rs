//! Tells an adaptive window what happens to the messages in flight.

use wire_message::Instant;
use wire_mqtt::PacketId;

use super::Outbound;
use super::stage::Awaited;
use crate::window::Window;

impl Outbound {
    /// Sets whether the window follows the pace of acknowledgements, up to [`Self::window`]. [`Self::resume`] turns it off.
    pub fn set_adaptive(&mut self, is_adaptive: bool) {
        let max = self.window.max();
        self.window = if is_adaptive {
            Window::adaptive(max)
        } else {
            Window::fixed(max)
        };
        if let Some(flight) = &mut self.flight {
            flight.ack_rate = None;
        }
    }

    /// Adapts the window to a PUBACK or PUBREC. Call it before that is applied.
    pub fn measure_ack(&mut self, id: PacketId, now: Instant) {
        if self.is_measuring() {
            self.adapt(id, now);
        }
    }

    /// Whether [`Self::measure_ack`] has anything to do.
    #[must_use]
    pub fn is_measuring(&self) -> bool {
        self.window.is_distant() || self.flight.as_ref().is_some_and(|it| it.ack_rate.is_some())
    }

    /// Call it when a message could not be sent. If the adaptive window is the cause, returns when to call
    /// [`Self::handle_timeout`].
    pub fn watch(&mut self, now: Instant) -> Option<Instant> {
        let window = self.window;
        let flight = self.flight.as_mut()?;
        if !window.is_adaptive() || flight.open() < window.size() {
            return None;
        }
        window.next_timeout(
            flight
                .ack_rate
                .get_or_insert_with(|| Box::new(window.begin(now))),
        )
    }

    /// Widens a full window whose client is silent. An early call is harmless.
    pub fn handle_timeout(&mut self, now: Instant) {
        if let Some(flight) = &mut self.flight
            && flight.open() >= self.window.size()
            && let Some(rate) = &mut flight.ack_rate
        {
            self.window.handle_timeout(rate, now);
        }
    }

    /// Whether the client has been silent for long enough that [`Self::handle_timeout`] would widen a full window.
    #[must_use]
    pub fn is_growth_due(&self, now: Instant) -> bool {
        let rate = self.flight.as_ref().and_then(|it| it.ack_rate.as_ref());
        let due = rate.and_then(|rate| self.window.next_timeout(rate));
        due.is_some_and(|due| due <= now)
    }

    /// Keeps silence from widening the window for a second, because more messages would not end it.
    pub fn postpone_growth(&mut self, now: Instant) {
        if let Some(rate) = self.flight.as_mut().and_then(|it| it.ack_rate.as_mut()) {
            rate.postpone_growth(now);
        }
    }

    /// How many more messages an adaptive window would take at its maximum.
    #[must_use]
    pub fn reserve(&self) -> usize {
        if !self.window.is_adaptive() {
            return 0;
        }
        usize::from(self.window.max()).saturating_sub(self.len())
    }

    /// Makes room for one more message in a full window; false if it is not full or has no reserve.
    pub fn widen(&mut self) -> bool {
        let open = self.flight.as_ref().map_or(0, |flight| flight.open());
        let widens = open >= self.window.size() && self.reserve() > 0;
        if widens {
            self.window.resize(open + 1);
        }
        widens
    }

    fn adapt(&mut self, id: PacketId, now: Instant) {
        let Some(flight) = &mut self.flight else {
            return;
        };
        let Some(entry) = flight.entry(id).filter(|entry| entry.open) else {
            return;
        };
        let latency = match entry.stage.awaited() {
            Awaited::Puback => entry.sent.elapsed(now),
            // The message keeps its place for a second round trip.
            Awaited::Pubrec => entry.sent.elapsed(now) * 2,
            // Even a slow client answers PUBRELs in a burst.
            Awaited::Pubcomp => return,
        };
        self.window.measure_round_trip(latency);
        let in_flight = flight.open();
        if let Some(rate) = &mut flight.ack_rate {
            self.window.acknowledged(rate, latency, in_flight, now);
        }
        // A client that has the whole window and does not fill it need not be measured.
        if self.window.size() == usize::from(self.window.max())
            && in_flight < self.window.size() / 2
        {
            flight.ack_rate = None;
        }
    }
}
