//! The bounds of packages, plugins and ExHook servers.

use core::time::Duration;

/// Bytes of a package. Full: it is refused.
pub const PACKAGE_BYTES_MAX: usize = 8 << 20;

/// Bytes of a package without its compression. Full: it is refused.
pub const UNPACKED_BYTES_MAX: u64 = 16 << 20;

/// Bytes of a package's manifest, README or schema. Full: it is refused.
pub const TEXT_BYTES_MAX: usize = 256 << 10;

/// Files and folders in a package. Full: it is refused.
pub const ENTRIES_MAX: usize = 64;

/// Topic filters, functions or counters of a plugin, and topic filters of an ExHook hook. Full: it is refused.
pub const NAMES_MAX: usize = 64;

/// Installed plugins, and ExHook servers. Full: the configuration is refused.
pub const EXTENSIONS_MAX: usize = 32;

/// The fuel of one call. Full: the configuration is refused.
pub const FUEL_MAX: u64 = 100_000_000;

/// The memory limit of one instance. Full: the configuration is refused.
pub const MEMORY_BYTES_MAX: u64 = 256 << 20;

/// How long an upload stays allowed.
pub const ALLOWANCE_TIME: Duration = Duration::from_mins(5);

/// How long an access check may wait for its plugins. After that it fails.
pub const ACCESS_WAIT: Duration = Duration::from_secs(5);

/// Bytes of the events that wait for one ExHook server. Full: more are dropped and counted as failed.
pub const EVENT_BYTES_MAX: usize = 32 << 20;

/// Bytes of an ExHook server's response. Full: the call fails.
pub const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// Attempts at an ExHook call that the server has not processed. Full: the call fails.
pub const ATTEMPTS_MAX: u32 = 4;
