//! Tests of the map, the controller and the replicas.

mod controller;
mod map;
mod nodes;
mod replica;
mod simulation;
