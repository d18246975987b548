//! The bounds of rules, of their input and of their evaluation.

/// Bytes of a statement or a template.
///
/// Full: it does not compile.
pub const SOURCE_BYTES_MAX: usize = 64 * 1024;

/// Levels of parentheses, brackets, calls, `CASE` and unary operators in a statement.
///
/// Full: the statement does not compile.
pub const NESTING_MAX: usize = 32;

/// Keys and indexes in one path.
///
/// Full: the statement or template does not compile; `mget` and `mput` fail.
pub const PATH_STEPS_MAX: usize = 32;

/// Fields of a statement, where `*` counts as the columns it stands for.
///
/// Full: the statement does not compile.
pub const FIELDS_MAX: usize = 4096;

/// Constant regular expressions in a statement.
///
/// Full: the statement does not compile.
pub const PATTERNS_MAX: usize = 64;

/// Bytes of a compiled regular expression.
///
/// Full: a constant pattern does not compile; a computed one fails the rule.
pub const PATTERN_BYTES_MAX: usize = 128 * 1024;

/// Warnings about one statement.
///
/// Full: further warnings are dropped.
pub const WARNINGS_MAX: usize = 16;

/// Bytes of a payload or another string that is read as JSON.
///
/// Full: the rule fails for this message.
pub const JSON_BYTES_MAX: usize = 1024 * 1024;

/// Levels of arrays and objects in JSON input.
///
/// Full: the rule fails for this message.
pub const JSON_DEPTH_MAX: usize = 64;

/// Levels of arrays and maps in a value that is compared or encoded.
///
/// Full: the rule fails for this message.
pub const VALUE_DEPTH_MAX: usize = 128;

/// The default budget of steps. A step is one operator, one element or 16 bytes read.
///
/// Full: the rule fails for this message.
pub const STEPS_DEFAULT: usize = 500_000;

/// The default budget of bytes for all values and rendered outputs of one run of a rule.
///
/// Full: the rule fails for this message.
pub const BYTES_DEFAULT: usize = 16 * 1024 * 1024;

/// Bytes of the Sparkplug B aliases that one shard remembers.
///
/// Full: the aliases of the least recently used edge node or device are forgotten.
pub const ALIAS_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Bytes that each of the three buffers of a shard's scratch state retains between uses.
///
/// Full: the buffer is freed before its next use.
pub const RETAINED_BYTES_MAX: usize = 1024 * 1024;
