//! The fuzz target of gossip. It starts behind the encryption, which a fuzzer cannot pass.

#![allow(
    clippy::missing_panics_doc,
    reason = "a panic is how a target reports a defect"
)]

#[cfg(test)]
mod tests;

use std::sync::Arc;

use foca::{Codec as _, Header, Member};
use wire_message::Instant;

use super::codec::Codec;
use super::identity::Identity;
use super::seal::DatagramId;
use super::{ClusterKey, Keyring, Membership, Outputs, Profile, Settings};
use crate::NodeId;

const NOW: Instant = Instant::from_secs(1_000);

/// A header and members survive a round trip, and a node survives them in a datagram of any kind.
pub fn gossip(input: &[u8]) {
    // This codec writes every state as it is.
    let mut codec = Codec::new(identity(2), true);
    if let Ok(member) = codec.decode_member(input) {
        assert!(input.starts_with(&encode_member(&member)));
    }
    if let Ok(header) = codec.decode_header(input) {
        assert_eq!(codec.decode_header(&encode_header(&header)[..]), Ok(header));
    }
    let mut node = Membership::new(settings(2), NOW).expect("the profile is short");
    let (from, mut out) = (profile(1).address, Outputs::default());
    for kind in 0..4_u8 {
        let id = DatagramId {
            salt: [1; 16],
            number: kind.into(),
        };
        node.handle_content(from, id, &[&[kind], input].concat(), NOW, &mut out);
    }
}

fn profile(node: u8) -> Profile {
    Profile::new(&format!("north-{node}"), ([192, 0, 2, node], 7946).into())
}

fn identity(node: u8) -> Identity {
    Identity {
        node: NodeId([node; 16]),
        run: 5,
        renewal: 6,
        profile: Arc::new(profile(node)),
    }
}

fn settings(node: u8) -> Settings {
    Settings {
        cluster: "skein".into(),
        node: NodeId([node; 16]),
        run: 5,
        salt: [node; 16],
        keys: Keyring {
            sending: ClusterKey::new(&[7; 32]),
            accepted: None,
        },
        profile: profile(node),
        seeds: vec![profile(1).address],
        removed: Vec::new(),
    }
}

fn encode_header(header: &Header<Identity>) -> Vec<u8> {
    let mut bytes = Vec::new();
    Codec::new(identity(1), true)
        .encode_header(header, &mut bytes)
        .expect("a vector has room");
    bytes
}

fn encode_member(member: &Member<Identity>) -> Vec<u8> {
    let mut bytes = Vec::new();
    Codec::new(identity(1), true)
        .encode_member(member, &mut bytes)
        .expect("a vector has room");
    bytes
}
