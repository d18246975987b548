//! The handlers, by subject, each with its `OpenAPI` description.

pub(crate) mod access;
pub(crate) mod accounts;
pub(crate) mod clients;
pub(crate) mod cluster;
mod context;
pub(crate) mod demo;
mod documents;
pub(crate) mod extensions;
pub(crate) mod gateways;
pub(crate) mod integration;
mod local_client;
pub(crate) mod messages;
pub(crate) mod monitoring;
pub(crate) mod mqtt_client;
pub(crate) mod node;
pub(crate) mod streams;
pub(crate) mod tenants;
