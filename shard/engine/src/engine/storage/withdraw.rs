//! Withdrawing one message from a session's queue.
//!
//! An entry that is only on disk is read first, because removing an entry twice would free a message that other sessions refer to.
//! These reads count as a page read, which keeps everything else from loading or removing entries meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_session::Delivery;
use store_model::{Answer, EntryKey, FlightStage, Operation, Read};
use wire_message::{Instant, Message, Qos};

use crate::clients::order;
use crate::engine::Engine;
use crate::interface::{
    AdminReply, ControlOutput, ControlRequestId, Outputs, Receipt, Withdrawal, WithdrawalOutcome,
};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::persistence::{Reader, Withdrawing};

impl Engine {
    /// Removes a message unless it is in flight. Returns `None` if the reply follows later.
    pub(crate) fn withdraw_message(
        &mut self,
        request: ControlRequestId,
        wanted: &Withdrawal,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let reply = |outcome| Some(AdminReply::Withdrawn(outcome));
        let key = self.clients.find(&wanted.client);
        let Some((key, session)) =
            key.and_then(|it| Some((it, self.clients.sessions.get_mut(it)?)))
        else {
            return reply(WithdrawalOutcome::Missing);
        };
        let is_wanted = |it: &Delivery| match wanted.stored_as {
            Some((_, number)) => it.record().is_some_and(|record| record.number == number.0),
            None => Arc::ptr_eq(it.message(), &wanted.message),
        };
        if session.outbound.deliveries().any(is_wanted) {
            return reply(WithdrawalOutcome::InFlight);
        }
        let limits = &self.clients.settings.zone(session.zone).queue;
        let (number, taken) = (session.number, session.queue.take_all(limits, is_wanted));
        if let Some(first) = taken.first() {
            self.clients.queued -= taken.len() as u64;
            for delivery in &taken {
                self.clients.write_removal(number, delivery, None);
            }
            self.confirm_withdrawal(request, key, first.message(), first.qos(), out);
            return None;
        }
        let is_on_disk = session.never_loaded || session.disk.as_ref().is_some_and(|it| it.more);
        let Some((priority, entry)) = wanted.stored_as.filter(|_| is_on_disk) else {
            return reply(WithdrawalOutcome::Missing);
        };
        let entry = EntryKey {
            session: number,
            priority,
            number: entry,
        };
        let disk = session.disk_mut();
        if disk.is_reading_page || disk.is_reading_oldest || disk.is_measuring {
            return reply(WithdrawalOutcome::Busy);
        }
        if disk.after().is_some_and(|it| order(entry) <= order(it)) {
            return reply(WithdrawalOutcome::Missing);
        }
        disk.is_reading_page = true;
        let reader = Reader::Withdrawal(Withdrawing {
            request,
            key,
            generation: disk.generation,
            entry,
        });
        self.clients
            .store
            .queue_read(reader, Read::Flights { session: number });
        None
    }

    /// Continues a withdrawal with the session's in-flight records, and then with the entry.
    pub(super) fn continue_withdrawal(
        &mut self,
        state: Withdrawing,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Withdrawing {
            request,
            key,
            entry,
            ..
        } = state;
        let refuse = |outcome, out: &mut Outputs| {
            let reply = AdminReply::Withdrawn(outcome);
            out.control(ControlOutput::Reply { id: request, reply });
        };
        let disk = self.clients.sessions.disk_of(key);
        let Some(disk) = disk.filter(|it| it.is_reading_page && it.generation == state.generation)
        else {
            // The client has come or gone.
            return refuse(WithdrawalOutcome::Busy, out);
        };
        let after = disk.after();
        if let Answer::Flights(flights) = &answer {
            let mut stages = flights.iter().map(|it| &it.flight.stage);
            if !stages
                .any(|it| matches!(it, FlightStage::Sent { number, .. } if *number == entry.number))
            {
                let places = vec![entry];
                return self
                    .clients
                    .store
                    .queue_read(Reader::Withdrawal(state), Read::Entries { places });
            }
            refuse(WithdrawalOutcome::InFlight, out);
        } else if let Answer::Queue(chunk) = answer {
            match chunk.entries.first() {
                None => refuse(WithdrawalOutcome::Missing, out),
                Some(it) if it.queued.packet_id.is_some() => {
                    refuse(WithdrawalOutcome::InFlight, out);
                }
                Some(it) => {
                    self.clients.sessions.uncount_entry(
                        key,
                        it,
                        false,
                        &mut self.clients.store,
                        &mut self.clients.queued,
                    );
                    self.clients.store.journal_mut().begin();
                    self.clients.store.push(Operation::Remove(it.place()));
                    self.confirm_withdrawal(request, key, &it.message, it.queued.qos, out);
                }
            }
        } else {
            refuse(WithdrawalOutcome::Busy, out);
        }
        if after.is_some() {
            // Entries that arrived meanwhile and sort before the cursor will not be read again.
            self.add_page(key, &[], &mut BTreeSet::new(), after, None);
        } else if let Some(disk) = self.clients.sessions.disk_of(key) {
            disk.cancel_page_read();
        }
        self.clients.sessions.free_empty_stored_state(
            key,
            &mut self.clients.store,
            &mut self.clients.queued,
        );
        if self.clients.sessions.connection_of(key).is_some() {
            self.clients.prefetch_page(key);
            self.pump(key, now, out);
        }
    }

    /// Counts a removed message, and replies once that is durable.
    fn confirm_withdrawal(
        &mut self,
        request: ControlRequestId,
        key: SessionKey,
        message: &Message,
        qos: Qos,
        out: &mut Outputs,
    ) {
        self.clients
            .discard(key, Discard::Deleted, u64::from(qos != Qos::AtMostOnce));
        self.clients.backpressure.recheck(key);
        self.publish_receipt(key, message, Receipt::Withdrawn);
        let reply = AdminReply::Withdrawn(WithdrawalOutcome::Removed);
        let waits = self.clients.store.waits_written();
        self.clients.reply_when_durable(request, reply, waits, out);
    }
}
