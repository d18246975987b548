//! `plugins` and `exhook`.

use crate::DocumentList;
use crate::field::section;

section! {
    /// WebAssembly plugins.
    pub struct PluginsConfig {
        /// An installed plugin; hooks are called in this order. `skein plugins` maintains the list. See [Plugins](plugins.md).
        installed: DocumentList,
    }
}

section! {
    /// gRPC hook servers.
    pub struct ExhookConfig {
        /// A server that implements `emqx.exhook.v2`; servers are called in this order. See [ExHook](exhook.md).
        servers: DocumentList,
    }
}
