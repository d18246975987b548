//! Removing from CONNECT what common clients send unintentionally.

use wire_mqtt::Connect;

/// Where a Mosquitto bridge reports its state, with a will, whatever its protocol level says.
const BRIDGE_STATE: &str = "$SYS/broker/connection/";

/// `connect` without blank credentials, and without a bridge's will below `$SYS/`: only the broker
/// publishes there, but the bridge must still be able to connect.
pub(super) fn normalized<'a>(connect: &Connect<'a>) -> Connect<'a> {
    let mut connect = *connect;
    connect.username.take_if(|name| name.is_empty());
    if connect.username.is_none() {
        connect.password.take_if(|password| password.is_empty());
    }
    let ignored = if connect.is_bridge {
        "$SYS/"
    } else {
        BRIDGE_STATE
    };
    connect
        .will
        .take_if(|will| will.topic.as_str().starts_with(ignored));
    connect
}
