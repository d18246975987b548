//! Interprets bytes as a script of packets, connection losses and elapsed time for one or two engines, and checks the
//! driver contract.
//!
//! The fuzz target `connection` and the test of its corpus share this code.

mod packets;
mod script;
mod world;

use script::Script;
use world::World;

/// Runs the script, and then closes all connections.
///
/// # Panics
///
/// If an engine panics or breaks its contract, see [`world`] for what is checked.
pub(crate) fn play(bytes: &[u8]) {
    let mut script = Script(bytes);
    let mut world = World::new(script.byte());
    while !script.is_over() {
        world.step(&mut script);
    }
    world.end();
}
