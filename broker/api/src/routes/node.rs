//! One node: its configuration, listeners, archives and maintenance.

pub(crate) mod archives;
pub(crate) mod configs;
pub(crate) mod listeners;
pub(crate) mod maintenance;
