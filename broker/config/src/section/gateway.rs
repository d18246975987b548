//! `gateway`: protocols other than MQTT, each with its own listeners and authenticators.

mod coap;
mod lwm2m;
mod mqtt_sn;
mod stomp;

use std::collections::BTreeMap;

pub use coap::{BlockwiseConfig, CoapConfig};
pub use lwm2m::{
    BootstrapConfig, Lwm2mBlockwiseConfig, Lwm2mCommandsConfig, Lwm2mConfig, Lwm2mReportsConfig,
    Lwm2mTopicsConfig,
};
pub use mqtt_sn::{MqttSnConfig, PredefinedTopicConfig};
pub use stomp::{StompConfig, StompFrameConfig};

use super::listeners::section as read_section;
use super::{AuthenticationConfig, Listener, ListenerKind};
use crate::decoder::Decoder;
use crate::field::{Field, Section, declaration, join, section};
use crate::key::Declaration;
use crate::node::{Content, Node, Scalar};
use crate::value::{Auto, ByteCount, Interval, WhenStopped};
use crate::{Config, Key, Origin};

type Fields = BTreeMap<String, Node>;

/// The settings of one protocol.
#[derive(Clone, Debug, PartialEq)]
pub enum ProtocolConfig {
    /// STOMP.
    Stomp(StompConfig),
    /// MQTT-SN.
    MqttSn(MqttSnConfig),
    /// CoAP.
    Coap(CoapConfig),
    /// `LwM2M`.
    Lwm2m(Box<Lwm2mConfig>),
}

/// All gateways. A gateway's index here is its number, which also indexes the shards' counters.
pub const GATEWAYS: &[GatewayKind] = &[
    GatewayKind {
        name: "stomp",
        protocol_name: "STOMP",
        is_datagram: false,
        port: 61613,
        mountpoint: "",
        keys: <StompConfig as Section>::keys,
        read: |fields, decoder| ProtocolConfig::Stomp(Section::read(fields, decoder)),
    },
    GatewayKind {
        name: "mqttsn",
        protocol_name: "MQTT-SN",
        is_datagram: true,
        port: 1884,
        mountpoint: "",
        keys: <MqttSnConfig as Section>::keys,
        read: |fields, decoder| ProtocolConfig::MqttSn(Section::read(fields, decoder)),
    },
    GatewayKind {
        name: "coap",
        protocol_name: "CoAP",
        is_datagram: true,
        port: 5683,
        mountpoint: "",
        keys: <CoapConfig as Section>::keys,
        read: |fields, decoder| ProtocolConfig::Coap(Section::read(fields, decoder)),
    },
    GatewayKind {
        name: "lwm2m",
        protocol_name: "LwM2M",
        is_datagram: true,
        port: 5783,
        mountpoint: "lwm2m/${endpoint_name}/",
        keys: <Lwm2mConfig as Section>::keys,
        read: |fields, decoder| ProtocolConfig::Lwm2m(Box::new(Section::read(fields, decoder))),
    },
];

/// A protocol for which there is a gateway.
#[derive(Debug)]
pub struct GatewayKind {
    /// Its name in keys, routes and listener IDs.
    pub name: &'static str,
    /// The `proto_name` of its clients.
    pub protocol_name: &'static str,
    /// Whether its listeners are `udp` and `dtls`; otherwise they are `tcp`, `ssl`, `ws` and `wss`.
    pub is_datagram: bool,
    /// The default port of its first kind of listener. Each further kind has the next.
    port: u16,
    /// Its default mount point.
    mountpoint: &'static str,
    keys: fn(&str, &mut Vec<Key>),
    read: fn(Fields, &mut Decoder) -> ProtocolConfig,
}

section! {
    /// Settings common to all gateways.
    pub struct GatewaySettings {
        /// Enable the gateway. Its `listeners.<kind>.<name>` take the keys of MQTT listeners, and its `authentication` takes those of
        /// MQTT's authenticator chain: see [Gateways](gateways.md).
        enable: bool = "true",
        /// Mount point for those of its listeners that have none. `${endpoint_name}` is another name for `${clientid}`. The default for
        /// `lwm2m` is `lwm2m/${endpoint_name}/`.
        mountpoint: String = "",
        /// How long the state of a UDP or DTLS peer is kept while it is not connected, and the time limit for its DTLS handshake.
        idle_timeout: Interval = "30s"; in "1s..1h",
        /// Accepted for compatibility with EMQX. Gateways always count.
        enable_stats: bool = "true",
    }
}

section! {
    /// The sockets of a `udp` or `dtls` listener.
    pub struct UdpOptionsConfig {
        /// Kernel receive buffer of each shard's socket; `auto`: 8 MiB, as far as the system allows.
        recbuf: Auto<ByteCount> = "auto"; in "4KB..1GB",
        /// Kernel send buffer; `auto`: the system's default.
        sndbuf: Auto<ByteCount> = "auto"; in "4KB..1GB",
    }
}

/// One configured gateway.
#[derive(Clone, Debug, PartialEq)]
pub struct GatewayConfig {
    /// Its index in [`GATEWAYS`].
    pub number: usize,
    /// Settings common to all gateways.
    pub common: GatewaySettings,
    /// Its own authenticator chain. Each entry names the listeners that it is for.
    pub authentication: Vec<AuthenticationConfig>,
    /// Its listeners, which [`Config::listeners`] has too.
    listeners: Vec<Listener>,
}

/// The gateway settings that a listener needs.
#[derive(Clone, Debug, PartialEq)]
pub struct ListenerGateway {
    /// The gateway's index in [`GATEWAYS`].
    pub number: usize,
    /// The protocol's settings.
    pub protocol: ProtocolConfig,
    /// [`GatewaySettings::idle_timeout`].
    pub idle_timeout: Interval,
    /// For the kinds `udp` and `dtls`.
    pub udp_options: Option<UdpOptionsConfig>,
}

/// The gateways that are configured, enabled or not.
#[derive(Clone, Debug, PartialEq)]
pub struct GatewaysConfig(pub Vec<GatewayConfig>);

impl GatewayKind {
    /// The gateway of the listener with this ID, such as `stomp:tcp:default`.
    #[must_use]
    pub fn of_listener(id: &str) -> Option<&'static Self> {
        let (name, _) = id.split_once(':')?;
        GATEWAYS.iter().find(|kind| kind.name == name)
    }

    const fn listener_kinds(&self) -> &'static [ListenerKind] {
        use ListenerKind::{Dtls, Ssl, Tcp, Udp, Ws, Wss};
        if self.is_datagram {
            &[Udp, Dtls]
        } else {
            &[Tcp, Ssl, Ws, Wss]
        }
    }

    /// Adds the defaults in which a gateway's listener differs from one for MQTT.
    fn add_listener_defaults(&self, kind: ListenerKind, port: u16, fields: &mut Fields) {
        set_default(fields, "bind", &format!("127.0.0.1:{port}"));
        set_default(fields, "when_stopped", "disconnect");
        if kind.has_web_socket() {
            let empty = || Node::object(Fields::new(), Origin::Default);
            let options = fields.entry("websocket".to_owned()).or_insert_with(empty);
            if let Content::Object(options) = &mut options.content {
                let subprotocols = ["v12", "v11", "v10"].map(|it| format!("{it}.{}", self.name));
                set_default(options, "mqtt_path", &format!("/{}", self.name));
                set_default(options, "supported_subprotocols", &subprotocols.join(", "));
                set_default(options, "fail_if_no_subprotocol", "false");
            }
        }
    }
}

impl Config {
    /// Appends the gateways' listeners to the MQTT listeners.
    pub(crate) fn gather_listeners(&mut self) {
        let all = self.gateway.0.iter().flat_map(|gateway| &gateway.listeners);
        self.listeners.0.extend(all.cloned());
    }

    /// All authenticators with their keys: MQTT's, then those of gateways that have an enabled listener.
    pub fn authenticators(&self) -> impl Iterator<Item = (String, &AuthenticationConfig)> {
        let own = self.authentication.iter().enumerate();
        let own = own.map(|(index, entry)| (format!("authentication[{index}]"), entry));
        let gateways = self.gateway.0.iter();
        let gateways = gateways.filter(|it| it.listeners.iter().any(|it| it.config.enable));
        own.chain(gateways.flat_map(|gateway| {
            let name = GATEWAYS[gateway.number].name;
            let chain = gateway.authentication.iter().enumerate();
            chain.map(move |(index, entry)| {
                (format!("gateway.{name}.authentication[{index}]"), entry)
            })
        }))
    }

    /// The listeners whose clients are authenticated by their gateway's own chain.
    pub fn listeners_with_own_chain(&self) -> impl Iterator<Item = &str> {
        let entries = self.gateway.0.iter().flat_map(|it| &it.authentication);
        let names = entries.flat_map(|it| &it.listeners.0);
        names.map(String::as_str)
    }
}

impl Field for GatewaysConfig {
    /// Listener and authenticator keys are documented in their MQTT sections.
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        let path = join(path, declaration.name);
        <GatewaySettings as Section>::keys(&format!("{path}.<gateway>"), keys);
        for kind in GATEWAYS {
            (kind.keys)(&join(&path, kind.name), keys);
        }
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let (mut fields, mut gateways) = (decoder.fields(node), Vec::new());
            for (number, kind) in GATEWAYS.iter().enumerate() {
                if let Some(node) = fields.remove(kind.name) {
                    gateways.push(decoder.at(kind.name, |decoder| gateway(number, node, decoder)));
                }
            }
            let names: Vec<_> = GATEWAYS.iter().map(|kind| kind.name).collect();
            decoder.refuse_unknown(fields, &names);
            Self(gateways)
        })
    }
}

fn gateway(number: usize, node: Node, decoder: &mut Decoder) -> GatewayConfig {
    let (kind, mut fields) = (&GATEWAYS[number], decoder.fields(Some(node)));
    set_default(&mut fields, "mountpoint", kind.mountpoint);
    let common = ["enable", "enable_stats", "idle_timeout", "mountpoint"];
    let common = common.iter().filter_map(|name| fields.remove_entry(*name));
    let common: GatewaySettings = Section::read(common.collect(), decoder);
    let (named, mut chain) = (fields.remove("listeners"), fields.remove("authentication"));
    // EMQX has a single authenticator here.
    if let Some(node) = chain
        .as_mut()
        .filter(|it| matches!(it.content, Content::Object(_)))
    {
        node.content = Content::List(vec![node.clone()]);
    }
    let declared = declaration!(authentication, [], [], [], []);
    let mut authentication: Vec<AuthenticationConfig> = Field::read(&declared, chain, decoder);
    let shared = ListenerGateway {
        number,
        protocol: (kind.read)(fields, decoder),
        idle_timeout: common.idle_timeout,
        udp_options: None,
    };
    let mut listeners = decoder.at("listeners", |decoder| listeners(&shared, named, decoder));
    for Listener { config, .. } in &mut listeners {
        config.enable &= common.enable;
        let own = Some(&config.mountpoint).filter(|own| !own.is_empty());
        let mountpoint = own.unwrap_or(&common.mountpoint);
        config.mountpoint = mountpoint.replace("${endpoint_name}", "${clientid}");
        if kind.is_datagram {
            // Its clients have no sockets of their own.
            config.when_stopped = WhenStopped::Disconnect;
        }
    }
    for entry in authentication
        .iter_mut()
        .filter(|it| it.listeners.0.is_empty())
    {
        entry.listeners.0 = listeners.iter().map(ToString::to_string).collect();
    }
    GatewayConfig {
        number,
        common,
        authentication,
        listeners,
    }
}

fn listeners(
    gateway: &ListenerGateway,
    node: Option<Node>,
    decoder: &mut Decoder,
) -> Vec<Listener> {
    let (own, mut kinds, mut listeners) =
        (&GATEWAYS[gateway.number], decoder.fields(node), Vec::new());
    for (&kind, port) in own.listener_kinds().iter().zip(own.port..) {
        let read = |name: &str, node: Node, decoder: &mut Decoder| {
            let mut fields = decoder.fields(Some(node));
            own.add_listener_defaults(kind, port, &mut fields);
            let udp_options = own.is_datagram.then(|| fields.remove("udp_options"));
            let udp_options = udp_options.map(|node| read_section("udp_options", node, decoder));
            Listener {
                gateway: Some(ListenerGateway {
                    udp_options,
                    ..gateway.clone()
                }),
                ..Listener::read(kind, name, fields, decoder)
            }
        };
        decoder.at(kind.word(), |decoder| {
            for (name, node) in decoder.fields(kinds.remove(kind.word())) {
                listeners.push(decoder.at(&name, |decoder| read(&name, node, decoder)));
            }
        });
    }
    let words: Vec<_> = own
        .listener_kinds()
        .iter()
        .map(|kind| kind.word())
        .collect();
    decoder.refuse_unknown(kinds, &words);
    listeners
}

pub(super) fn set_default(fields: &mut Fields, name: &str, text: &str) {
    fields.entry(name.to_owned()).or_insert_with(|| Node {
        content: Content::Scalar(Scalar::text(text)),
        origin: Origin::Default,
    });
}
