//! Spares Mosquitto the listeners that the fleet does not use.

use anyhow::{Context, Result};

use crate::adapter::{self, Adapter, Transport};

pub(super) const NAME: &str = "mosquitto";

/// Its adapter without WebSocket listeners, which it polls in every iteration even if they are idle.
pub(super) fn without_websockets() -> Result<Adapter> {
    let mut adapter = adapter::load(NAME)?;
    let config = adapter.files.entry("mosquitto.conf".to_owned());
    let config = config.or_default();
    // They are its last listeners.
    let start = config.find("listener {port4}");
    config.truncate(start.context("Mosquitto has no WebSocket listener")?);
    adapter
        .start
        .transports
        .retain(|it, _| *it == Transport::Ssl);
    Ok(adapter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_websocket_listeners_are_removed() {
        let config = &without_websockets().unwrap().files["mosquitto.conf"];
        assert!(!config.contains("websockets"), "{config}");
        for kept in ["listener {port3}", "keyfile", "set_tcp_nodelay true"] {
            assert!(config.contains(kept), "{config}");
        }
    }
}
