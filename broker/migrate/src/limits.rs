//! Bounds on what is read from other brokers.

/// Bytes of all configuration files of a broker, with what their substitutions copy. Full: the migration fails.
pub(crate) const INPUT_BYTES_MAX: usize = 4 << 20;

/// Bytes of the result, which is what Skein reads of a configuration. Full: the migration fails.
pub(crate) const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// Nesting of keys, lists, includes and expressions. Full: the migration fails.
pub(crate) const DEPTH_MAX: usize = 32;

/// Files of one configuration. Full: the migration fails.
pub(crate) const FILES_MAX: usize = 1000;

/// Rows requested from EMQX at once. Full: the next page is requested.
pub(crate) const PAGE_ROWS: usize = 1000;

/// Passes over a list of EMQX that keeps changing. Full: the import fails if rows are missing.
pub(crate) const PASSES_MAX: usize = 10;

/// Rows of one list of EMQX. Full: the import fails.
pub(crate) const ROWS_MAX: usize = 5_000_000;

/// Problems that an import reports one by one. Full: further ones are only counted.
pub(crate) const PROBLEMS_MAX: usize = 100;
