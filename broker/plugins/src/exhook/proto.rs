//! The Protobuf messages of `emqx.exhook.v2`. Requests are written field by field; responses are decoded.

use std::collections::BTreeMap;

use prost::encoding::{WireType, encode_key, encode_varint};
use shard_rules::{Client, Connection};
use wire_message::Qos;

use crate::plugins::Node;

/// The broker's version in requests.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");
pub(super) const DESCRIPTION: &str = "Skein";

/// An encoded message.
#[derive(Clone, Debug, Default)]
pub(super) struct Fields(pub(super) Vec<u8>);

impl Fields {
    pub(super) fn bytes(mut self, number: u32, value: impl AsRef<[u8]>) -> Self {
        let value = value.as_ref();
        encode_key(number, WireType::LengthDelimited, &mut self.0);
        encode_varint(value.len() as u64, &mut self.0);
        self.0.extend_from_slice(value);
        self
    }

    pub(super) fn integer(mut self, number: u32, value: impl Into<u64>) -> Self {
        encode_key(number, WireType::Varint, &mut self.0);
        encode_varint(value.into(), &mut self.0);
        self
    }

    /// Adds `RequestMeta`.
    pub(super) fn meta(self, number: u32, node: &Node) -> Self {
        let meta = with_field_1(&node.name)
            .bytes(2, VERSION)
            .bytes(3, DESCRIPTION);
        self.bytes(number, meta.bytes(4, &node.cluster))
    }
}

impl AsRef<[u8]> for Fields {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// A message with `value` as its field 1.
pub(super) fn with_field_1(value: impl AsRef<[u8]>) -> Fields {
    Fields::default().bytes(1, value)
}

fn peer_host(client: &Client<'_>) -> String {
    let host = client.peer.map(|peer| peer.ip().to_canonical().to_string());
    host.unwrap_or_default()
}

fn identity_fields(node: &Node, client: &Client<'_>) -> Fields {
    let username = client.username.unwrap_or_default();
    with_field_1(&node.name)
        .bytes(2, client.id)
        .bytes(3, username)
}

/// `ClientInfo`. A field that is added again replaces the one here.
pub(super) fn client_info(node: &Node, client: &Client<'_>) -> Fields {
    identity_fields(node, client)
        .bytes(5, peer_host(client))
        .bytes(7, "mqtt")
        .integer(10, client.username.is_none())
        .integer(13, client.peer.map_or(0, |peer| peer.port()))
}

/// `ClientInfo` with the port, protocol and mount point.
pub(super) fn connected_info(node: &Node, connection: &Connection<'_>) -> Fields {
    client_info(node, connection.client)
        .integer(6, connection.local.map_or(0, |local| local.port()))
        .bytes(
            7,
            connection
                .protocol_name
                .to_lowercase()
                .replace("mqisdp", "mqtt"),
        )
        .bytes(8, connection.mountpoint.unwrap_or_default())
}

/// `ConnInfo`
pub(super) fn conn_info(node: &Node, connection: &Connection<'_>) -> Fields {
    identity_fields(node, connection.client)
        .bytes(4, peer_host(connection.client))
        .integer(5, connection.local.map_or(0, |local| local.port()))
        .bytes(6, connection.protocol_name)
        .bytes(7, connection.protocol_version.to_string())
        .integer(8, connection.keep_alive_s)
        .integer(9, connection.client.peer.map_or(0, |peer| peer.port()))
}

/// `SubOpts`
pub(super) fn options(qos: Qos) -> Fields {
    Fields::default().integer(1, qos.bits())
}

/// `TopicFilter`, with the QoS both where early and where late 5.x versions have it.
pub(super) fn topic_filter(name: &str, qos: Qos) -> Fields {
    with_field_1(name)
        .integer(2, qos.bits())
        .bytes(3, options(qos))
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Message {
    #[prost(string, tag = 1)]
    node: String,
    #[prost(string, tag = 2)]
    id: String,
    #[prost(uint32, tag = 3)]
    pub(super) qos: u32,
    #[prost(string, tag = 4)]
    from: String,
    #[prost(string, tag = 5)]
    pub(super) topic: String,
    #[prost(bytes = "vec", tag = 6)]
    pub(super) payload: Vec<u8>,
    #[prost(uint64, tag = 7)]
    timestamp: u64,
    #[prost(btree_map = "string, string", tag = 8)]
    pub(super) headers: BTreeMap<String, String>,
}

impl Message {
    pub(super) fn new(node: &Node, from: &Client<'_>, message: &shard_rules::Message<'_>) -> Self {
        let headers = [
            ("username", from.username.unwrap_or_default().to_owned()),
            ("protocol", "mqtt".to_owned()),
            ("peerhost", peer_host(from)),
            ("allow_publish", "true".to_owned()),
        ];
        let headers = headers.into_iter().filter(|(_, value)| !value.is_empty());
        Self {
            node: node.name.clone(),
            id: format!("{:032X}", message.id),
            qos: message.qos.bits().into(),
            from: from.id.to_owned(),
            topic: message.topic.to_owned(),
            payload: message.payload.to_vec(),
            timestamp: message.received_at_ms.cast_unsigned(),
            headers: headers
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LoadedResponse {
    #[prost(message, repeated, tag = 1)]
    pub(super) hooks: Vec<HookSpec>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct HookSpec {
    #[prost(string, tag = 1)]
    pub(super) name: String,
    #[prost(string, repeated, tag = 2)]
    pub(super) topics: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ValuedResponse {
    #[prost(int32, tag = 1)]
    pub(super) kind: i32,
    #[prost(bool, optional, tag = 3)]
    pub(super) bool_result: Option<bool>,
    #[prost(message, optional, tag = 4)]
    pub(super) message: Option<Message>,
}

impl ValuedResponse {
    pub(super) const CONTINUE: i32 = 0;
    pub(super) const IGNORE: i32 = 1;
    pub(super) const STOP_AND_RETURN: i32 = 2;
}
