//! Tests of the map, the controller and the replicas.

mod balancer;
mod controller;
mod delta;
mod golden_maps;
mod health;
mod map;
mod map_invariants;
mod nodes;
mod replica;
mod shards;
mod simulation;
