//! Shared subscription members that go offline and keep their sessions.

use wire_mqtt::ReasonCode;

use super::{Client, Kind};
use crate::history::{ClientNumber, Subscription};
use crate::outside::SimContext;
use crate::violation::Violation;

impl Client {
    /// The client's group, if it is connected and has a persistent session.
    pub(crate) fn membership(&self, context: &SimContext) -> Option<String> {
        let is_lasting = self.memory.expiry_s > 1_000 && self.is_connected();
        let session = self
            .memory
            .session
            .filter(|_| self.kind == Kind::Member && is_lasting)?;
        let mut subscriptions = context.history.sessions[session.0].subscriptions.iter();
        let is_member = |one: &&Subscription| one.is_wanted() && one.granted.is_some();
        subscriptions
            .find(is_member)
            .and_then(|one| one.group.clone())
    }

    /// Disconnects and stays offline.
    pub(crate) fn stay_away(
        &mut self,
        context: &mut SimContext,
    ) -> Result<ClientNumber, Violation> {
        self.is_away = true;
        self.send_disconnect(false, ReasonCode::Success, context)?;
        Ok(self.number)
    }

    /// Allows the client to reconnect.
    pub(crate) const fn come_back(&mut self) {
        self.is_away = false;
    }
}
