//! Plugins and ExHook servers.

pub(crate) mod exhooks;
pub(crate) mod plugins;
