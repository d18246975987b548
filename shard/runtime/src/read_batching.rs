//! Decides whose input waits for the next tick, and when that is.
//!
//! A wake-up costs more than a message. Reading many slow clients together shares it, and also everything that follows:
//! wake-ups of other threads, sends, syncs and frames. See "Batching across clients" in `design/data-plane.md`.

mod client_rates;
mod input;
mod ticks;

pub(crate) use client_rates::{ClientRates, Pace};
pub(crate) use input::InputKind;
pub(crate) use ticks::Ticks;
