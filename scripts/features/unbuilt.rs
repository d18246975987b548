//! The target that Cargo requires of every package. See the README.

fn main() {}
