//! The integration tests of this crate, linked into one program.

#[path = "runs/seeds.rs"]
mod seeds;

mod balance;
mod defects;
mod known_faults;
mod replicated;
mod replicated_defects;
mod sim;
mod tenancy;
