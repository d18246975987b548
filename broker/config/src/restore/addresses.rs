//! Tries whether this machine can listen on the addresses that a restore brings.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, UdpSocket};

use serde_json::Value;

use super::{is_enabled, names, value_at};
use crate::check::segment;
use crate::node::Scalar;
use crate::value::{Bind, Value as _};

/// An enabled listener with an IP address.
struct Socket {
    key: String,
    address: SocketAddr,
    is_udp: bool,
}

/// The listeners of MQTT and of the gateways. They are read without validation, which would need the broker's secrets.
fn sockets(values: &Value) -> Vec<Socket> {
    let gateways = names(&values["gateway"]).filter(|it| is_enabled(&values["gateway"][*it]));
    let mut sections = vec!["listeners".to_owned()];
    sections.extend(gateways.map(|name| format!("gateway.{name}.listeners")));
    let mut all = Vec::new();
    for section in sections {
        let kinds = value_at(values, &section);
        for kind in names(kinds) {
            for name in names(&kinds[kind]).filter(|it| is_enabled(&kinds[kind][*it])) {
                let text = kinds[kind][name]["bind"].to_string();
                let bind = Bind::parse(&Scalar::text(text.trim_matches('"')));
                all.extend(bind.map(|Bind(address)| Socket {
                    key: format!("{section}.{kind}.{}.bind", segment(name)),
                    address,
                    is_udp: ["dtls", "quic", "udp"].contains(&kind.as_str()),
                }));
            }
        }
    }
    all
}

/// Tries the addresses that only `after` has. A port in use counts only if the file `is_known`, and the broker does not hold it.
pub(super) fn unusable_addresses(before: &Value, after: &Value, is_known: bool) -> Vec<String> {
    let own = sockets(before);
    let problem = |socket: Socket| {
        let (key, address, mut tried) = (&socket.key, socket.address, socket.address);
        if own.iter().any(|it| it.address == address) {
            return None;
        }
        if !is_known || own.iter().any(|it| it.address.port() == address.port()) {
            tried.set_port(0);
        }
        let error = if socket.is_udp {
            UdpSocket::bind(tried).err()?
        } else {
            TcpListener::bind(tried).err()?
        };
        // The broker may have a capability for low ports that this process lacks.
        (error.kind() != ErrorKind::PermissionDenied).then(|| {
            format!(
                "this machine can't listen on the archive's {address}: {error}; write `{key} = \"ADDRESS:PORT\"` in the configuration file"
            )
        })
    };
    sockets(after).into_iter().filter_map(problem).collect()
}
