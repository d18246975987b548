//! Shared subscription members that go offline and keep their sessions.

use wire_mqtt::ReasonCode;

use super::{Kind, Script};
use crate::context::SimContext;
use crate::history::ClientNumber;

impl Script {
    /// The client's group, if it is connected and has a persistent session.
    pub(crate) fn membership(&self, context: &SimContext) -> Option<String> {
        let is_persistent = self.expiry_s > 1_000 && self.client.is_connected();
        let joined = self.subscriptions(context).find(|it| it.granted.is_some());
        joined
            .filter(|_| self.kind == Kind::Member && is_persistent)
            .and_then(|it| it.group.clone())
    }

    /// Disconnects and stays offline.
    pub(crate) fn go_offline(&mut self, context: &mut SimContext) -> ClientNumber {
        self.stays_offline = true;
        self.send_disconnect(false, ReasonCode::Success, context);
        self.client.number
    }

    /// Allows the client to reconnect.
    pub(crate) const fn allow_reconnect(&mut self) {
        self.stays_offline = false;
    }
}
