//! Clusters of engines, driven by hand. The simulator covers replication under random faults.

mod absence;
mod barriers;
mod disks;
mod evacuation;
mod failover;
mod frames;
mod idle;
mod leaderless;
mod links;
mod nodes;
mod partition_count;
mod partitions;
mod read_through;
mod retained;
mod sessions;
mod shared;
mod suspension;
mod unloading;
mod wills;
