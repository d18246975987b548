//! A client with a will, active during one broker run.

use std::rc::Rc;
use std::time::Duration;

use super::{Mode, StepContext};
use crate::device::{Device, MessageSpec};
use crate::history::{Event, Kind, MessageId};
use crate::log::Log;

/// A delay longer than any round, so the will must not be published.
pub(crate) const NEVER: Duration = Duration::from_mins(50);

/// How its connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Departure {
    /// The broker exits: the will must be published.
    Killed,
    /// A normal DISCONNECT: the will must not be published after a reconnect without one.
    Graceful,
}

/// Registers one will.
pub(crate) struct WillClient {
    pub(crate) will: MessageSpec,
    pub(crate) departure: Departure,
    /// The broker run in which it connects.
    pub(crate) run_number: usize,
    pub(crate) progress: Progress,
}

/// The state of the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Progress {
    #[default]
    Fresh,
    /// CONNECT with the will was written.
    Armed,
    /// It sent DISCONNECT and waits for the broker to close.
    Leaving(MessageId),
    /// It reconnects without a will.
    Returning(MessageId),
    Over,
}

impl WillClient {
    pub(super) fn act(&mut self, device: &mut Device, context: &mut StepContext<'_>) {
        if context.run_number != self.run_number || context.mode != Mode::Load {
            // If its broker run ended first, the outcome of the will is unknown.
            if context.run_number > self.run_number {
                self.progress = Progress::Over;
            }
            return;
        }
        match self.progress {
            Progress::Fresh => {
                let MessageSpec {
                    ref topic,
                    qos,
                    kind,
                    padding,
                } = self.will;
                device.will = Some(MessageSpec {
                    topic: Rc::clone(topic),
                    qos,
                    kind,
                    padding,
                });
                device.connect(context.address, context.log);
                if device.is_open() {
                    self.progress = Progress::Armed;
                }
            }
            Progress::Armed if !device.is_open() => self.progress = Progress::Over,
            Progress::Armed => self.depart(device),
            Progress::Leaving(will) => {
                // A new connection could overtake the DISCONNECT.
                if !device.is_open() {
                    device.connect(context.address, context.log);
                    self.progress = Progress::Returning(will);
                }
            }
            Progress::Returning(will) => {
                if device.is_connected() {
                    context.log.record(Event::Withdrawn(will));
                    self.progress = Progress::Over;
                } else if !device.is_open() {
                    self.progress = Progress::Over;
                }
            }
            Progress::Over => {}
        }
    }

    fn depart(&mut self, device: &mut Device) {
        if self.departure == Departure::Killed || !device.is_connected() {
            return;
        }
        device.disconnect();
        let will = device.last_will.take();
        device.will = None;
        self.progress = will.map_or(Progress::Over, Progress::Leaving);
    }

    /// If the client is connected, its connection is about to be lost, and the will is due.
    pub(crate) fn record_due_will(&mut self, device: &Device, log: &mut Log) {
        let has_will = self.progress == Progress::Armed && device.is_connected();
        let is_due_in_round = self.will.kind != Kind::Will(NEVER);
        if let Some(will) = device.last_will.filter(|_| has_will && is_due_in_round) {
            log.record(Event::Acknowledged(will));
        }
    }
}
