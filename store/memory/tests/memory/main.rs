//! The store against a naive model of what sessions have, through crashes and faults.

mod answers;
mod crashes;
mod cross_shard;
mod damage;
mod faults;
mod operations;
mod oracle;
mod partitions;
mod pool;
mod purge;
mod replication;
mod retransmission;
mod rig;
mod script;
mod steps;
mod topic_index;
