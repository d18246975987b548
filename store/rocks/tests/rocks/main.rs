//! The store on a real database: against the model, through kills, faults and damage.

#![allow(
    clippy::disallowed_methods,
    reason = "drives processes, files and threads"
)]

#[path = "../../../memory/tests/memory/answers.rs"]
mod answers;
mod archives;
mod backups;
mod buffers;
mod checkpoints;
mod checks;
mod damage;
mod faults;
mod file_locks;
mod groups;
mod kills;
mod kv_tables;
mod log;
#[path = "../../../memory/tests/memory/operations.rs"]
mod operations;
#[path = "../../../memory/tests/memory/oracle.rs"]
mod oracle;
mod partitions;
mod readers;
mod refusals;
mod repairs;
mod replicas;
#[path = "../../../memory/tests/memory/replication.rs"]
mod replication;
mod restarts;
mod rig;
mod samples;
#[path = "../../../memory/tests/memory/script.rs"]
mod script;
mod streams;
mod writers;
