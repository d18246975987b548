//! Translators between other protocols and MQTT 5.
//!
//! A [`Gateway`] is one protocol with its settings. It makes a [`Translator`] for each device, which
//! acts as an MQTT 5 client of the engine. Sessions, authentication, ACL and storage are the engine's.
//! Translators do no I/O: they get the time and randomness from a [`Context`] and write to it.

pub mod coap;
mod context;
mod counter;
pub mod lwm2m;
pub mod mqtt_sn;
pub mod stomp;
mod translator;
mod upstream;

pub use context::{Context, Effects};
pub use counter::Counter;
pub use translator::{CommandError, Gateway, Route, Translator};
pub use upstream::AddressValidation;
