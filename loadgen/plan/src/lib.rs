//! Describes and validates a load generator run.
//!
//! A [`Plan`] consists of client groups and stages. [`scenario`] builds plans from parameters, and
//! [`mod@file`] parses them from TOML. [`Audience`] computes the expected deliveries without
//! enumerating client pairs, and [`Worker`] assigns clients to threads. [`search`] varies the rate
//! of a plan to find a broker's capacity.
//!
//! The crate does no I/O and reads no clock. The same plan and seed give the same topics, sizes and
//! audiences in every process.
//!
//! Start with [`Plan`], then [`Audience`].

mod audience;
mod check;
mod credentials;
mod duration;
pub mod file;
mod group;
mod limits;
mod load;
mod options;
mod payload;
mod plan;
mod protocol;
pub mod random;
mod run_id;
pub mod scenario;
pub mod search;
mod size;
mod source_range;
mod template;
mod transport;
mod worker;

pub use audience::{Audience, Entry, EntryId, RangeSet, topic_hash};
pub use check::PlanError;
pub use credentials::{Credential, CredentialsError};
pub use duration::{DurationError, parse_duration};
pub use group::{
    Churn, Connect, Group, Login, Publishing, Reading, Responding, Subscription, Will,
};
pub use limits::{
    CLIENTS_MAX, CREDENTIALS_BYTES_MAX, PAIRS_MAX, PAYLOAD_BYTES_MAX, PAYLOAD_BYTES_MIN,
    PAYLOAD_TEMPLATE_BYTES_MAX,
};
pub use load::{Load, Schedule};
pub use options::Options;
pub use payload::{PayloadError, PayloadTemplate, STAMP_MEMBER};
pub use plan::{Action, Allow, Plan, Stage, Target, Until, Verb};
pub use run_id::RunId;
pub use size::{Size, SizeError};
pub use source_range::{SourceRange, SourceRangeError};
pub use template::{Template, TemplateContext, TemplateError};
pub use transport::{Identity, Tls, TlsVersion, Transport, TransportChoices, TransportError};
pub use worker::{Partition, Worker};
