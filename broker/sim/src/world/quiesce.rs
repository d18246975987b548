//! The phases after the faults: reconnection, quiescence and shutdown.

use core::time::Duration;
use std::collections::BTreeSet;

use shard_engine::{DeliveryRates, Input};
use store_model::StoreState;

use super::World;
use crate::driver::Driver;
use crate::history::{ClientNumber, Delivery, PublishId};
use crate::plan::End;
use crate::script::{Behavior, Kind, Script};
use crate::storage::Storage;
use crate::violation::{Checked, Violation, ensure};

/// Rounds allowed to reach quiescence before liveness is violated.
const ROUNDS_MAX: usize = 60_000;

/// Maximum store steps per round.
const STORE_STEPS_PER_ROUND: usize = 64;

/// Time per round.
const ROUND: Duration = Duration::from_millis(5);

impl World {
    /// Ends the faults of the shards, the store and the faulty clients.
    pub(super) fn end_faults(&mut self) -> Checked {
        self.context.plan.stall = 0;
        // Rate-limited deliveries would look like quiescence.
        let listener = &mut self.context.plan.settings.listeners[0];
        listener.delivery_rates = DeliveryRates::default();
        for driver in &mut self.drivers {
            driver.listen(listener.clone());
        }
        let storage = self.context.storage.as_ref();
        if storage.is_some_and(|storage| storage.state() == StoreState::Failed) {
            self.restart(End::Killed)?;
        }
        if let Some(storage) = &mut self.context.storage {
            storage.quiesce();
        }
        for client in &mut self.faulty_clients {
            client.disconnect(&mut self.context);
        }
        self.context.log(format_args!("calm"));
        Ok(())
    }

    /// Ends the faults and runs until all clients are connected and all messages delivered.
    pub(super) fn quiesce(&mut self) -> Checked {
        self.end_faults()?;
        self.settle(Behavior::Quiescing, Script::is_settled)?;
        // Let will delays and short sessions expire.
        self.advance_time(Duration::from_secs(10), Behavior::Quiescing)?;
        self.settle(Behavior::Quiescing, Script::is_settled)?;
        // A group's backlog moves page by page, after a delay.
        let mut delivered = 0;
        while self.context.plan.members + self.context.plan.pods > 0
            && core::mem::replace(&mut delivered, self.context.stats.delivered)
                != self.context.stats.delivered
        {
            self.advance_time(Duration::from_secs(4), Behavior::Quiescing)?;
            self.settle(Behavior::Quiescing, Script::is_settled)?;
        }
        self.context.is_quiescent = true;
        Ok(())
    }

    /// Checks that a group's offline members get nothing while one member is online.
    ///
    /// Source: what shard/README.md says of groups.
    pub(super) fn probe_offline_members(&mut self) -> Checked {
        let mut present = BTreeSet::new();
        let mut offline = Vec::new();
        for client in &mut self.clients {
            let Some(group) = client.membership(&self.context) else {
                continue;
            };
            if !present.insert(group) {
                offline.push(client.go_offline(&mut self.context));
            }
        }
        if offline.is_empty() {
            return Ok(());
        }
        self.settle(Behavior::Quiescing, Script::is_settled)?;
        let first = PublishId(self.context.history.published.len());
        for number in 0..8 {
            self.clients[1].publish_to(format!("work/{number}"), &mut self.context);
        }
        self.settle(Behavior::Quiescing, Script::is_settled)?;
        self.clients.iter_mut().for_each(Script::allow_reconnect);
        self.settle(Behavior::Quiescing, Script::is_settled)?;
        self.advance_time(Duration::from_secs(4), Behavior::Quiescing)?;
        for session in &self.context.history.sessions {
            let is_late = |one: &&Delivery| {
                one.message.is_some_and(|id| id >= first) && !self.is_delayed(one)
            };
            let found = session.deliveries.iter().find(is_late);
            let found = found.filter(|_| offline.contains(&session.client));
            ensure(found.is_none(), "shared", || {
                format!("{:?} was away and got {found:?}", session.client)
            })?;
        }
        Ok(())
    }

    /// Whether the message was delayed, and so published after all members had returned.
    fn is_delayed(&self, delivery: &Delivery) -> bool {
        let history = &self.context.history;
        delivery
            .message
            .is_some_and(|id| history.message(id).delay_s.is_some())
    }

    /// Checks the retained messages with a new subscriber.
    pub(super) fn probe_retained(&mut self) -> Checked {
        let number = ClientNumber(self.clients.len());
        let probe = Script::new(number, Kind::Observer, &mut self.context);
        self.clients.push(probe);
        self.settle(Behavior::Quiescing, Script::is_settled)?;
        let history = &self.context.history;
        let probe = history.sessions.last().expect("the probe has connected");
        crate::property::check_retained(history, probe)
    }

    /// Shuts down gracefully, and checks that no connection remains.
    pub(super) fn stop(&mut self) -> Checked {
        self.context.is_stopping = true;
        let stall = core::mem::take(&mut self.context.plan.stall);
        for driver in &mut self.drivers {
            driver.input(Input::Stop, &mut self.context)?;
        }
        for _ in 0..ROUNDS_MAX {
            self.round(ROUND, Behavior::Quiescing)?;
            let are_gone = self.clients.iter().all(Script::is_gone);
            if are_gone && self.drivers.iter().all(Driver::has_stopped) {
                break;
            }
        }
        for driver in &self.drivers {
            ensure(driver.has_stopped(), "stop", || {
                format!("has not stopped: {}", driver.state())
            })?;
        }
        for (_, gauges) in self.reports()? {
            let left = gauges.connections + gauges.live_connections;
            ensure(left == 0, "stop", || format!("{gauges:?}"))?;
        }
        // Flush the last writes to the store.
        self.round(ROUND, Behavior::Quiescing)?;
        self.context.plan.stall = stall;
        Ok(())
    }

    /// Ends all sessions and checks for leaks.
    pub(super) fn end_all_sessions(&mut self) -> Checked {
        self.settle(Behavior::Leaving, Script::has_left)?;
        self.advance_time(Duration::from_secs(1), Behavior::Leaving)?;
        for (index, (_, gauges)) in self.reports()?.into_iter().enumerate() {
            let left = gauges.connections
                + gauges.live_connections
                + gauges.sessions
                + gauges.subscriptions
                + gauges.topics
                + gauges.queued_messages
                + gauges.waiting_bytes;
            ensure(left == 0, "leaks", || {
                format!("shard {index} keeps {gauges:?}")
            })?;
        }
        Ok(())
    }

    /// Runs until the system is quiescent and every client `is_done`.
    fn settle(&mut self, behavior: Behavior, is_done: fn(&Script) -> bool) -> Checked {
        let mut idle_rounds = 0;
        let idle_rounds_min = 3 + 2 * self.context.plan.pipe_delay.as_micros() / ROUND.as_micros();
        for _ in 0..ROUNDS_MAX {
            let before = self.context.progress;
            self.round(ROUND, behavior)?;
            let has_no_work = self
                .clients
                .iter()
                .all(|client| is_done(client) && client.has_no_work())
                && self.drivers.iter().all(Driver::has_no_work)
                && self.context.rings.is_empty()
                && self
                    .context
                    .storage
                    .as_ref()
                    .is_none_or(Storage::has_no_work);
            let is_idle = has_no_work && self.context.progress == before;
            idle_rounds = if is_idle { idle_rounds + 1 } else { 0 };
            if idle_rounds > idle_rounds_min {
                return Ok(());
            }
        }
        let waiting: Vec<String> = self
            .clients
            .iter()
            .filter(|client| !client.has_no_work())
            .map(Script::state)
            .collect();
        let drivers: Vec<String> = self.drivers.iter().map(Driver::state).collect();
        Err(Violation::new(
            "liveness",
            format!("no quiescence: {waiting:#?} {drivers:#?}"),
        ))
    }

    /// Runs all actors for `time`.
    fn advance_time(&mut self, time: Duration, behavior: Behavior) -> Checked {
        for _ in 0..time.as_millis() / 100 {
            self.round(Duration::from_millis(100), behavior)?;
        }
        Ok(())
    }

    /// Advances the clock by `time`, and runs every client, every shard and the store once.
    pub(super) fn round(&mut self, time: Duration, behavior: Behavior) -> Checked {
        self.round_without_store(time, behavior)?;
        if let Some(storage) = &mut self.context.storage {
            for _ in 0..STORE_STEPS_PER_ROUND {
                if !storage.step() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Like [`Self::round`], while the disk is busy.
    pub(super) fn round_without_store(&mut self, time: Duration, behavior: Behavior) -> Checked {
        self.context.now = self.context.now + time;
        for index in 0..self.clients.len() {
            self.step_client(index, behavior)?;
        }
        for driver in &mut self.drivers {
            driver.turn(&mut self.context)?;
        }
        Ok(())
    }
}
