//! A subscriber with permanent and transient subscriptions, which may go offline.

use std::rc::Rc;

use super::{Mode, StepContext};
use crate::device::{Device, FilterSpec};

/// When a subscriber is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Always,
    /// Until it has subscribed, and at the end.
    Offline,
    /// Connects and disconnects at random.
    Flapping,
}

pub(crate) struct Subscriber {
    pub(crate) presence: Presence,
    /// Permanent subscriptions.
    pub(crate) specs: Vec<FilterSpec>,
    /// Subscriptions that are added and removed repeatedly.
    pub(crate) transient: Vec<FilterSpec>,
    /// Whether it sometimes connects with a clean start.
    pub(crate) uses_clean_start: bool,
    /// Whether all permanent subscriptions are granted, so that it may go offline.
    pub(crate) settled: bool,
}

impl Subscriber {
    pub(super) fn act(&mut self, device: &mut Device, context: &mut StepContext<'_>) {
        let drains = context.mode == Mode::Drain;
        if !device.is_open() {
            if self.stays_offline(drains, context) {
                return;
            }
            if self.uses_clean_start && !drains && context.rng.once_in(3) {
                device.clean = true;
            }
            device.connect(context.address, context.log);
            return;
        }
        if !device.is_connected() || device.has_pending_request() {
            return;
        }
        if !self.subscribe(device, context) {
            return;
        }
        self.settled = true;
        if drains {
            return;
        }
        let leaves = match self.presence {
            Presence::Always => false,
            Presence::Offline => true,
            Presence::Flapping => context.rng.once_in(60),
        };
        if leaves {
            if context.rng.once_in(2) {
                device.disconnect();
            } else {
                device.close(context.log);
            }
        } else if context.rng.once_in(40) {
            self.toggle_subscription(device, context);
        }
    }

    fn stays_offline(&self, drains: bool, context: &mut StepContext<'_>) -> bool {
        match self.presence {
            _ if drains => false,
            Presence::Always => false,
            Presence::Offline => self.settled,
            Presence::Flapping => !context.rng.once_in(40),
        }
    }

    /// Requests missing subscriptions. Returns whether all are granted.
    fn subscribe(&self, device: &mut Device, context: &mut StepContext<'_>) -> bool {
        let mut are_granted = true;
        for spec in &self.specs {
            if !device.is_subscribed(&spec.filter) {
                device.subscribe(spec, context.log);
                are_granted = false;
            }
        }
        are_granted
    }

    /// Toggles one transient subscription.
    fn toggle_subscription(&self, device: &mut Device, context: &mut StepContext<'_>) {
        if self.transient.is_empty() {
            return;
        }
        let spec = context.rng.pick(&self.transient);
        if device.is_subscribed(&spec.filter) {
            device.unsubscribe(&Rc::clone(&spec.filter), context.log);
        } else {
            device.subscribe(spec, context.log);
        }
    }
}
