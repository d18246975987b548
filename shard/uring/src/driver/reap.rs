//! Converts completions into events.

use super::Driver;
use crate::Event;
use crate::backend::Backend;
use crate::ring::Completion;
use crate::token::{Operation, Token};

impl Driver {
    /// Appends all new events to `events`, in order for each socket.
    pub fn reap(&mut self, events: &mut Vec<Event>) {
        if let Backend::Ring(ring) = &mut self.backend {
            let mut completions = core::mem::take(&mut self.completions);
            ring.reap(&mut completions);
            for completion in completions.drain(..) {
                self.complete(&completion);
            }
            self.completions = completions;
        } else {
            self.reap_readiness();
        }
        events.append(&mut self.events);
    }

    /// Moves events that needed no completion, such as the direct sends of [`Self::flush`], to
    /// `events`. Makes no system call. [`Self::reap`] would otherwise report them.
    pub fn take_events(&mut self, events: &mut Vec<Event>) {
        events.append(&mut self.events);
    }

    fn complete(&mut self, completion: &Completion) {
        let Some(token) = Token::decode(completion.user_data) else {
            return;
        };
        let Token {
            operation,
            generation,
            index,
        } = token;
        match operation {
            Operation::Accept => self.accept_completed(index, completion),
            // The target operation posts its own completion, or has already done so.
            Operation::Cancel => {}
            Operation::Close => self.close_completed(index, generation),
            Operation::Connect => self.connect_completed(index, generation, completion.result),
            Operation::Poll => self.poll_completed(index, generation, completion),
            Operation::PollOverflowSet => self.overflow_set_ready(),
            Operation::ReceiveDatagrams => self.datagrams_received(index, completion),
            Operation::Send => self.send_completed(index, generation, completion.result),
            Operation::SendDatagrams => self.datagrams_sent(index, completion.result),
            Operation::WakePeer => self.wake_completed(index, completion.result),
            Operation::WokenByDescriptor => {
                self.woken();
                if !completion.more {
                    self.arm_waker();
                }
            }
            Operation::WokenByRing => self.woken(),
        }
    }
}
