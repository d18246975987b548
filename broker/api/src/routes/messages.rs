//! Publishing, requests, subscribing, retained and delayed messages, and topics.

pub(crate) mod delayed;
mod payloads;
pub(crate) mod publish;
pub(crate) mod request_reply;
pub(crate) mod retained;
pub(crate) mod retained_import;
pub(crate) mod retained_tree;
mod subscriber;
pub(crate) mod subscription;
pub(crate) mod topics;
