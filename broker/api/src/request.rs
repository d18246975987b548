//! What all handlers use: errors, extractors, pagination, times and bounded log files.

pub(crate) mod error;
mod extract;
mod log_files;
mod pagination;
mod subjects;
pub(crate) mod time;

pub use self::error::ErrorCode;
pub(crate) use self::error::{Problem, work};
pub(crate) use self::extract::{BASE, Body, Named, Parameters, unread};
pub(crate) use self::log_files::{LogFiles, remove};
pub(crate) use self::pagination::{
    Cursor, NamesQuery, PageMeta, Span, done, gather, gather_if, page_by_name, page_of,
};
pub(crate) use self::subjects::{Audited, Names, Subjects};
