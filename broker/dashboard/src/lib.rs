//! The web dashboard, embedded in the broker.
