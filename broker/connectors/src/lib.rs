//! Data bridges: connectors, actions and sources.
