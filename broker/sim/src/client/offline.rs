//! Shared subscription members that go offline and keep their sessions.

use wire_mqtt::ReasonCode;

use super::{Client, Kind};
use crate::context::SimContext;
use crate::history::{ClientNumber, Subscription};
use crate::violation::Violation;

impl Client {
    /// The client's group, if it is connected and has a persistent session.
    pub(crate) fn membership(&self, context: &SimContext) -> Option<String> {
        let is_persistent = self.session_state.expiry_s > 1_000 && self.is_connected();
        let session = self
            .session_state
            .session
            .filter(|_| self.kind == Kind::Member && is_persistent)?;
        let mut subscriptions = context.history.sessions[session.0].subscriptions.iter();
        let is_member = |one: &&Subscription| one.is_current() && one.granted.is_some();
        subscriptions
            .find(is_member)
            .and_then(|one| one.group.clone())
    }

    /// Disconnects and stays offline.
    pub(crate) fn go_offline(
        &mut self,
        context: &mut SimContext,
    ) -> Result<ClientNumber, Violation> {
        self.stays_offline = true;
        self.send_disconnect(false, ReasonCode::Success, context)?;
        Ok(self.number)
    }

    /// Allows the client to reconnect.
    pub(crate) const fn allow_reconnect(&mut self) {
        self.stays_offline = false;
    }
}
