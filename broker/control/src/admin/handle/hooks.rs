//! What plugins and ExHook servers need from the running broker.

use std::sync::Arc;

use wire_message::Message;

use super::BrokerHandle;
use crate::access::AccessHooks;

impl BrokerHandle {
    /// Installs the access hooks. Cached authorization results are dropped if they may have changed.
    pub async fn set_access_hooks(&self, hooks: Arc<dyn AccessHooks>) {
        self.0.access.set_access_hooks(hooks).await;
    }

    /// Publishes a message with the broker as its publisher.
    pub async fn publish(&self, message: Message) {
        self.0.dispatcher.publish(message).await;
    }
}
