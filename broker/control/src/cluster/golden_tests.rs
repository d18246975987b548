//! The handshake against a peer that sends the bytes of 0.7.0, in both roles.
//!
//! The keys are ephemeral, so the samples are the plaintext. This version may append fields, which 0.7.0 ignores.

use std::sync::Arc;

use cluster_link::link::{End, Exchange, LinkIdentity, SealedStream};
use cluster_link::membership::ClusterKey;
use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::rand::SystemRandom;
use scripts_golden::assert_every_variant;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use wire_message::ShardId;

use super::handshake::{Purpose, identify, initiate, respond};
use super::nodes::tests::{nodes, other};

/// Each purpose with its magic, and with the bytes between the responder's ID and the initiator's identity.
const PURPOSES: [(Purpose, &[u8], &[u8]); 4] = [
    (Purpose::Link, b"skein \x00\x03", b""),
    (Purpose::AccessRecords, b"skein \x01\x03", b""),
    (Purpose::Requests, b"skein \x03\x03", b""),
    (Purpose::Channel(ShardId(5)), b"skein \x04\x03", b"\x05"),
];

const INTRODUCTION: &[u8] = b"skein \x02\x01";

/// The supported and the active feature level, of this version (node 1) and of 0.7.0 (node 2).
const LEVELS: &[u8] = b"\0\x04\0\x04";

/// Shard 1 of 2, in the first run of a node at feature level 4.
fn identity(node: u8) -> Vec<u8> {
    [&[node; 16][..], b"\0\0\0\0\0\0\0\x01\x01\0\x02", LEVELS].concat()
}

/// The node `n` of the cluster `c`, with link version 3 and feature level 4.
fn introduction(node: u8) -> Vec<u8> {
    [&[node; 16][..], b"\0\0\x01c\0\x01n\0\x03", LEVELS].concat()
}

async fn connected() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    (socket, listener.accept().await.unwrap().0)
}

/// Exchanges keys, sends `plain` in a record, and returns the content of the other side's record.
async fn released_peer(mut socket: TcpStream, end: End, magic: &[u8], plain: Vec<u8>) -> Vec<u8> {
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).unwrap();
    let own: [u8; 32] = private
        .compute_public_key()
        .unwrap()
        .as_ref()
        .try_into()
        .unwrap();
    socket.write_all(&[magic, &own].concat()).await.unwrap();
    let (mut announced, mut other) = ([0_u8; 8], [0_u8; 32]);
    socket.read_exact(&mut announced).await.unwrap();
    assert_eq!(announced, magic);
    socket.read_exact(&mut other).await.unwrap();
    let secret = agree_ephemeral(
        private,
        &UnparsedPublicKey::new(&X25519, other),
        <[u8]>::to_vec,
    )
    .unwrap();
    let exchange = Exchange {
        cluster: if magic == INTRODUCTION { "" } else { "c" },
        offers: match end {
            End::Connected => [&own, &other],
            End::Accepted => [&other, &own],
        },
        secret: &secret,
    };
    let mut stream = SealedStream::new(&ClusterKey::new(&[7; 32]), &exchange, end);
    let (mut sealed, mut received) = (Vec::new(), Vec::new());
    stream.seal(&plain, &mut sealed);
    socket.write_all(&sealed).await.unwrap();
    while received.is_empty() {
        let byte = socket.read_u8().await.unwrap();
        stream.open(&[byte], &mut received).unwrap();
    }
    received
}

#[tokio::test]
async fn the_handshake_of_each_purpose_matches_its_sample() {
    assert_every_variant!(
        PURPOSES
            .iter()
            .map(|it| it.0)
            .chain([Purpose::Introduction]),
        Purpose::Link,
        Purpose::AccessRecords,
        Purpose::Requests,
        Purpose::Channel(_),
        Purpose::Introduction
    );
    let (nodes, _commands) = nodes();
    let (own, other) = (
        nodes.identity(ShardId(1)),
        LinkIdentity::read(&identity(2)).unwrap(),
    );
    for (purpose, magic, shard) in PURPOSES {
        let request = |from, to: u8| [&[to; 16][..], shard, &identity(from)].concat();
        let (near, far) = connected().await;
        let peer = tokio::spawn(released_peer(far, End::Accepted, magic, identity(2)));
        let connection = initiate(near, &nodes.own, other.node, own, purpose)
            .await
            .unwrap();
        assert_eq!(connection.identity, other);
        assert!(
            peer.await.unwrap().starts_with(&request(1, 2)),
            "{purpose:?}"
        );

        let (near, far) = connected().await;
        let peer = tokio::spawn(released_peer(far, End::Connected, magic, request(2, 1)));
        let connection = respond(near, &nodes.own, false, |_, _| Some(own))
            .await
            .unwrap()
            .unwrap();
        assert_eq!((connection.identity, connection.purpose), (other, purpose));
        assert!(peer.await.unwrap().starts_with(&identity(1)), "{purpose:?}");
    }
}

#[tokio::test]
async fn a_node_of_a_refused_release_gets_no_reply() {
    let (nodes, _commands) = nodes();
    let mut old = other(1, 100);
    Arc::make_mut(&mut old.profile).tags = ["version=0.6.0".into(), "level=3".into()].into();
    nodes.up(&old);
    let (near, far) = connected().await;
    let request = [&[1; 16][..], &identity(2)].concat();
    let peer = tokio::spawn(released_peer(far, End::Connected, PURPOSES[0].1, request));
    let reply = |_: &_, _| panic!("the node is answered");
    let error = respond(near, &nodes.own, false, reply).await.unwrap_err();
    assert!(
        error.to_string().starts_with("it runs Skein 0.6.0"),
        "{error}"
    );
    peer.await
        .expect_err("the connection ends without a record");
}

#[tokio::test]
async fn an_introduction_matches_its_sample() {
    let (nodes, _commands) = nodes();
    let own = &nodes.own;
    let (near, far) = connected().await;
    let peer = tokio::spawn(released_peer(
        far,
        End::Accepted,
        INTRODUCTION,
        introduction(2),
    ));
    let other = identify(
        near,
        &own.tls,
        (&own.introduction(false), &own.keys.sending),
    )
    .await
    .unwrap()
    .unwrap();
    assert_eq!(
        (other.node.0, &*other.cluster, &*other.name, other.version),
        ([2; 16], "c", "n", 3)
    );
    assert!(peer.await.unwrap().starts_with(&introduction(1)));

    let (near, far) = connected().await;
    let peer = tokio::spawn(released_peer(
        far,
        End::Connected,
        INTRODUCTION,
        introduction(2),
    ));
    assert!(
        respond(near, own, false, |_, _| None)
            .await
            .unwrap()
            .is_none()
    );
    assert!(peer.await.unwrap().starts_with(&introduction(1)));
}
