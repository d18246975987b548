//! Disk failure after quiescence: writes are not acknowledged, and other traffic continues.

use core::time::Duration;

use store_model::StoreState;
use wire_message::Qos;

use super::World;
use crate::history::{ClientNumber, PublishId};
use crate::plan::End;
use crate::script::{Behavior, Kind, Script};
use crate::storage::Storage;
use crate::violation::{Checked, Violation, ensure};

/// Time per round.
const ROUND: Duration = Duration::from_millis(5);

/// Rounds allowed for operations that need no disk.
const ROUNDS_MAX: usize = 4_000;

/// Messages that need no disk.
const MESSAGES: usize = 8;

impl World {
    /// Checks that transient clients are unaffected, that nothing requiring the disk is
    /// acknowledged, and that earlier acknowledged messages survive the restart.
    ///
    /// Source: design/persistence.md, "Failure handling".
    pub(super) fn probe_disk_failure(&mut self) -> Checked {
        self.context.log(format_args!("the disk fails"));
        self.context.is_quiescent = false;
        if let Some(storage) = &mut self.context.storage {
            storage.fail();
        }
        for _ in 0..ROUNDS_MAX {
            let state = self.context.storage.as_ref().map(Storage::state);
            if state == Some(StoreState::Failed) {
                break;
            }
            self.clients[1].publish_to("room/0/0".into(), &mut self.context);
            self.round(ROUND, Behavior::Quiescing)?;
        }
        let first = PublishId(self.context.history.published.len());
        let first_transient = self.clients.len();
        for _ in 0..2 {
            let number = ClientNumber(self.clients.len());
            let client = Script::new(number, Kind::Transient, &mut self.context);
            self.clients.push(client);
        }
        let are_served = |world: &Self| {
            world.clients[first_transient..]
                .iter()
                .all(Script::is_served)
        };
        self.run_until("clients that need no disk are not served", are_served)?;
        for number in 0..MESSAGES {
            let (topic, context) = (format!("$passing/{number}"), &mut self.context);
            self.clients[first_transient].publish_to(topic, context);
            self.clients[1].publish_to(format!("room/0/{number}"), context);
            self.run_until("messages that need no disk are not taken", are_served)?;
        }
        self.run_until("messages that need no disk do not arrive", |world| {
            world.has_arrived(first, first_transient)
        })?;
        self.check_no_false_acks(first, first_transient)?;
        self.restart(End::PowerLost)?;
        self.quiesce()?;
        self.check_properties()
    }

    /// Whether the second transient client has every message of the first, from `first` on.
    fn has_arrived(&self, first: PublishId, first_transient: usize) -> bool {
        let history = &self.context.history;
        let is_own = |number: &usize| history.published[*number].publisher.0 == first_transient;
        let mut wanted = (first.0..history.published.len()).filter(is_own);
        wanted.all(|number| {
            let mut sessions = history.sessions.iter();
            let receiver = sessions.find(|session| session.client.0 == first_transient + 1);
            let mut all = receiver.iter().flat_map(|session| &session.deliveries);
            all.any(|delivery| delivery.message == Some(PublishId(number)))
        })
    }

    /// Checks that no message that needs the failed disk was acknowledged.
    fn check_no_false_acks(&mut self, first: PublishId, first_transient: usize) -> Checked {
        for message in &self.context.history.published[first.0..] {
            if message.publisher.0 >= first_transient {
                self.context.stats.without_disk += 1;
                continue;
            }
            let is_acknowledged = message.qos > Qos::AtMostOnce && message.acknowledged.is_some();
            ensure(!is_acknowledged, "acknowledged", || {
                format!("acknowledged after the disk failed: {message:?}")
            })?;
        }
        Ok(())
    }

    /// Runs rounds until `is_done`.
    fn run_until(&mut self, otherwise: &str, is_done: impl Fn(&Self) -> bool) -> Checked {
        for _ in 0..ROUNDS_MAX {
            if is_done(self) {
                return Ok(());
            }
            self.round(ROUND, Behavior::Quiescing)?;
        }
        Err(Violation::new("isolation", otherwise.to_owned()))
    }
}
