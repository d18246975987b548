//! Tests of the map, the controller and the replicas.

mod balancer;
mod controller;
mod map;
mod nodes;
mod replica;
mod simulation;
