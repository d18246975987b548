//! Migration from other brokers: their configuration files, and the data of a running EMQX.
//!
//! A translation fails closed. Every setting is either translated, dropped with a note because it is known not to restrict
//! access, or an error. Start with `table.rs`, then `emqx.rs` or `mosquitto.rs`.

mod api_import;
mod certificates;
mod ciphers;
mod draft;
mod emqx;
mod limits;
mod mosquitto;
mod print;
mod recognize;
mod section;
mod shape;
mod table;

pub use api_import::{ImportReport, Request, RequestError, Tally, emqx_rows, import_from_emqx};
pub use draft::{Migration, MigrationError, Note};
pub use emqx::{EmqxInput, from_emqx};
pub use mosquitto::from_mosquitto;
pub use recognize::{emqx_variables, migration_hint};
pub use shape::{ShapeError, add_entry_defaults, flat_entry, nested_entry};
