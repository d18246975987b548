//! Publishing, retained and delayed messages, and topics.

pub(crate) mod delayed;
pub(crate) mod publish;
pub(crate) mod retained;
pub(crate) mod retained_tree;
pub(crate) mod topics;
