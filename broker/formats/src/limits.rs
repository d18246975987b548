//! The bounds of schemas, of the data that they describe, and of jq.

use core::time::Duration;

/// Bytes of the source of a schema.
///
/// Full: the schema is refused.
pub const SOURCE_BYTES_MAX: usize = 256 * 1024;

/// Levels of arrays and objects in the source of an Avro or JSON schema.
///
/// Full: the schema is refused.
pub const SOURCE_DEPTH_MAX: usize = 48;

/// Bytes of the stack on which a schema is compiled.
///
/// Full: it cannot be, given [`SOURCE_DEPTH_MAX`].
pub const COMPILER_STACK_BYTES: usize = 32 * 1024 * 1024;

/// Levels of Protobuf messages, or of Avro records, arrays and maps.
///
/// Full: the rule fails for this message.
pub const DATA_DEPTH_MAX: usize = 60;

/// Subschemas and references of a JSON schema that are applied within each other.
///
/// Full: the rule fails for this message.
pub const APPLICATION_DEPTH_MAX: usize = 128;

/// Bytes of memory of one jq process, including its stack.
///
/// Full: the process ends, and the rule fails for this message.
pub const JQ_MEMORY_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Bytes of the stack on which a jq program runs.
///
/// Full: the process ends, and the rule fails for this message.
pub const JQ_STACK_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The longest time limit that a call of jq can ask for, unless the default is longer.
///
/// Full: this limit applies instead.
pub const JQ_TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// The time for starting a jq process and compiling a program, which the time limit excludes.
///
/// Full: the process is killed, and the rule fails for this message.
pub const JQ_START_MAX: Duration = Duration::from_secs(10);

/// Idle jq processes. There is at most one busy process per calling thread.
///
/// Full: a process ends after its call.
pub const JQ_IDLE_MAX: usize = 8;

/// Compiled programs that one jq process caches.
///
/// Full: the cache is emptied.
pub const JQ_PROGRAMS_MAX: usize = 256;

/// Characters of a library's error message, which can quote data.
///
/// Full: the rest is left out.
pub const MESSAGE_CHARACTERS_MAX: usize = 400;
