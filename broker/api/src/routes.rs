//! The handlers, by subject, each with its `OpenAPI` description.

pub(crate) mod access;
pub(crate) mod accounts;
pub(crate) mod clients;
pub(crate) mod cluster;
mod context;
mod documents;
pub(crate) mod extensions;
pub(crate) mod gateways;
pub(crate) mod integration;
pub(crate) mod messages;
pub(crate) mod monitoring;
pub(crate) mod node;
pub(crate) mod streams;
