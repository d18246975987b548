//! Loads and validates the broker's configuration from HOCON files and environment variables.
//!
//! Each key of [`Config`] is declared once, in `section/`, with its type, default, range and
//! description. The decoder, typo suggestions, [`Loaded::values`] and [`reference_page`] derive
//! from that declaration. [`load`] parses and validates; `settings.rs` converts the result for the
//! engine.
//!
//! Only `read.rs` reads files, and the environment is an argument. All errors are reported
//! together, each with its file and line. Start with `config.rs`.

mod access_lists;
mod apply;
mod changes;
mod check;
mod config;
mod decoder;
mod document;
mod documents;
mod effective;
mod environment;
mod export;
mod field;
mod files;
mod finding;
mod grouping;
mod incremental;
mod json;
mod key;
mod limits;
mod locations;
mod node;
mod origin;
mod overrides;
mod owner;
mod protection;
mod read;
mod reference;
mod removed;
mod restore;
mod secrets;
mod section;
mod settings;
mod snapshot;
mod streams;
mod suggest;
mod tls;
mod unset;
pub mod value;
mod warnings;

pub use access_lists::AccessLists;
pub use apply::{ApplyFile, ApplyPlan, NoSettings};
pub use changes::{CHANGES_FILE, Change, Changes, Scope, is_account_key, is_at_or_below};
pub use check::has_port;
pub use config::{
    API_ADDRESS_FILE, API_KEY_FILE, Config, EXAMPLE, Loaded, keys, load, load_changed,
    load_effective, load_lenient, load_partial, load_snapshot, written_values,
};
pub use documents::{Document, DocumentList, Documents, TypedDocuments, check_document_name};
pub use effective::Effective;
pub use export::Export;
pub use files::{takes_file, takes_pem};
pub use finding::{Finding, LoadError};
pub use incremental::load_incremental;
pub use json::json_of;
pub use key::{Key, is_for_new_connections, is_reloadable, restart_reason};
pub use limits::KEYS_MAX;
pub use origin::Origin;
pub use overrides::Override;
pub use owner::Owner;
pub use protection::{Affected, Loss, PROTECTION_FILE, Protection, ended_protection};
pub use read::{open_regular, read_bytes, read_regular_text, read_text, text_of};
pub use reference::reference_page;
pub use restore::{ArchivedAccess, RestoreMode, RestorePlan, access_files};
pub use secrets::{REDACTED, for_viewer, is_masked, redacted, restore_secrets, scrubbed};
pub use section::*;
pub use snapshot::FileSnapshot;
pub use streams::{check_stream_name, key_expression, stream_key};
