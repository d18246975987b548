//! What all handlers use: errors, extractors, pagination, times and bounded log files.

mod entity_tag;
pub(crate) mod error;
mod extract;
pub(crate) mod import_file;
pub(crate) mod lenient;
mod log_files;
mod pagination;
mod subjects;
pub(crate) mod time;

pub(crate) use self::entity_tag::{EntityTag, IfMatch};
pub use self::error::ErrorCode;
pub(crate) use self::error::{Problem, run_blocking};
pub(crate) use self::extract::{
    BASE, Body, IDEMPOTENCY_KEY, IMPORT_BYTES_MAX, Parameters, PathParams, PatternBody, body_error,
    unescape,
};
pub use self::extract::{CONFIRM, OPEN_ACCESS};
pub(crate) use self::log_files::{LogFiles, remove};
pub(crate) use self::pagination::{
    Cursor, NamesQuery, PageMeta, PageSpec, apply_on_owner, gather, gather_counted, gather_if,
    page_by_name, page_of, rows_after, search_by_name,
};
pub(crate) use self::subjects::{AuditNames, Audited, Subjects};
