//! The configuration of the broker: HOCON files and environment variables into checked values.
//!
//! Two steps. The *file form* ([`Config`]) is what an operator wrote over the built-in defaults:
//! every key is declared once, in `section/`, with its type, default, range and description, and
//! from that one declaration come the reader, the names proposed for mistyped keys, the list of
//! values in force with their origins ([`Loaded::values`]) and the reference page
//! ([`reference_page`]). [`load`] applies units and ranges and checks what must hold between keys;
//! the *checked form* is what the engine takes, made from an accepted [`Config`] in `settings.rs`.
//!
//! Files are read in `read.rs` and nowhere else; the environment is an argument. All mistakes are
//! reported at once, each with file and line. Start with `config.rs`.

mod access_lists;
mod changes;
mod check;
mod config;
mod document;
mod documents;
mod effective;
mod environment;
mod field;
mod files;
mod finding;
mod incremental;
mod json;
mod key;
mod limits;
mod node;
mod origin;
mod places;
mod read;
mod reading;
mod reference;
mod secrets;
mod section;
mod settings;
mod streams;
mod suggest;
pub mod value;
mod written;

pub use access_lists::AccessLists;
pub use changes::{CHANGES_FILE, Change, Changes, Scope, is_account_key, is_node_key, is_part};
pub use check::has_port;
pub use config::{
    API_ADDRESS_FILE, API_KEY_FILE, Config, EXAMPLE, Loaded, keys, load, load_changed,
    load_in_force, load_roughly, load_written,
};
pub use documents::{Document, DocumentList, Documents, TypedDocuments, check_document_name};
pub use effective::Effective;
pub use files::{takes_file, takes_pem};
pub use finding::{Finding, LoadError};
pub use incremental::load_incremental;
pub use json::json_of;
pub use key::{Applies, Key, is_reloadable};
pub use limits::KEYS_MAX;
pub use origin::Origin;
pub use read::{open_regular, read_regular_text, read_text, text_of};
pub use reference::reference_page;
pub use secrets::{REDACTED, for_viewer, redacted, restore_secrets, scrubbed};
pub use section::*;
pub use streams::{check_stream_name, key_expression, stream_key};
pub use written::Written;
