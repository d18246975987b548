//! Gives EMQX as many schedulers as Skein has shards.

use std::fmt::Write as _;

use anyhow::Result;

use crate::adapter::{self, Adapter};

pub(super) const NAME: &str = "emqx";

/// Its adapter with a fixed number of Erlang schedulers instead of one per core.
pub(super) fn with_schedulers(count: u32) -> Result<Adapter> {
    let mut adapter = adapter::load(NAME)?;
    let flags = adapter.start.environment.entry("ERL_FLAGS".to_owned());
    write!(flags.or_default(), " +S {count}:{count}")?;
    let plural = if count == 1 { "" } else { "s" };
    write!(adapter.title, ", {count} scheduler{plural}")?;
    Ok(adapter)
}
