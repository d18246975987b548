//! The bounds of schemas, of the data that they describe, and of jq.
//!
//! "Full:" says what happens when a limit is exceeded. A *trial* is a test compilation of a schema
//! in a child process with resource limits.

use core::time::Duration;

/// Bytes of the source of a schema.
///
/// Full: the schema is refused.
pub const SOURCE_BYTES_MAX: usize = 256 * 1024;

/// The further files of a schema, with the schemas that it imports.
///
/// Full: the schema is refused.
pub const FILES_MAX: usize = 256;

/// Bytes of those files together.
///
/// Full: the schema is refused.
pub const FILES_BYTES_MAX: usize = 1024 * 1024;

/// Levels of arrays and objects in the source of an Avro or JSON schema.
///
/// Full: the schema is refused.
pub const SOURCE_DEPTH_MAX: usize = 48;

/// Bytes of the stack on which a schema is compiled.
///
/// Full: the child process that test-compiles it ends, and the schema is refused.
pub const COMPILER_STACK_BYTES: usize = 32 * 1024 * 1024;

/// The same for the trial of a changed schema. It is smaller, so that the broker has a margin.
///
/// Full: the process ends, and the schema is refused.
pub const TRIAL_STACK_BYTES: usize = COMPILER_STACK_BYTES / 2;

/// Bytes of memory that the process that test-compiles a schema can allocate, including its stack.
///
/// Full: the process ends, and the schema is refused.
pub const TRIAL_MEMORY_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// How long a trial may last on a machine that gives it little CPU time.
pub const TRIAL_TIME_MAX: Duration = Duration::from_mins(1);

/// CPU time for compiling a schema that is added through the schema registry's API.
///
/// Full: the schema is refused.
pub const NEW_CPU_SECONDS_MAX: u64 = 3;

/// CPU time for compiling a schema that comes with another change, or from another node.
///
/// Full: the change is refused.
pub const CHANGE_CPU_SECONDS_MAX: u64 = 10;

/// Bytes of resident memory that compiling a schema takes, which bounds its compiled size.
///
/// Full: the schema is refused.
pub const COMPILED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Bytes of all compiled schemas, as far as they can be estimated.
///
/// Full: the schema registry's API refuses a further one.
pub const REGISTRY_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Levels of Protobuf messages, or of Avro records, arrays and maps.
///
/// Full: the rule fails for this message.
pub const DATA_DEPTH_MAX: usize = 60;

/// Subschemas and references of a JSON schema that are applied within each other.
///
/// Full: the rule fails for this message.
pub const APPLICATION_DEPTH_MAX: usize = 128;

/// The share of the memory that the machine or cgroup has left which busy jq and trial processes may reserve together. The rest is
/// for the kernel and the broker's growth.
///
/// Full: a call waits for another. One always runs, and compiling a program or a schema does not wait.
pub const WORKER_MEMORY_PERCENT_MAX: u64 = 75;

/// Retries of a call whose process was killed, as by the OOM killer.
///
/// Full: the rule fails for this message, or the schema is refused.
pub const WORKER_RETRIES_MAX: u32 = 7;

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

/// Bytes of resident memory of an idle jq process, for which nothing is reserved.
///
/// Full: a process ends after its call.
pub const JQ_IDLE_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Compiled programs that one jq process caches.
///
/// Full: the cache is emptied.
pub const JQ_PROGRAMS_MAX: usize = 256;

/// Compiled regular expressions that a jq process keeps.
///
/// Full: the cache is emptied.
pub const JQ_REGEXES_MAX: usize = 32;

/// Characters of a library's error message, which can quote data.
///
/// Full: the rest is left out.
pub const MESSAGE_CHARACTERS_MAX: usize = 400;
