//! The readiness probe: a successful MQTT handshake.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use wire_mqtt::{Connect, Packet, Version};

use crate::adapter::StartSettings;
use crate::client::DISCONNECT;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Connects, waits for a successful CONNACK and disconnects.
pub(super) fn handshake(
    address: SocketAddr,
    version: Version,
    settings: &StartSettings,
    attempt: u32,
) -> Result<()> {
    // Use a new ID each time, because some brokers fail on the previous attempt's session.
    let client_id = format!("perf-{version:?}-{attempt}");
    let (mut connect, mut bytes) = (Connect::new(version, &client_id), Vec::new());
    connect.keep_alive_s = 60;
    if let Some((username, password)) = &settings.login {
        (connect.username, connect.password) = (Some(username.as_str()), Some(password.as_bytes()));
    }
    Packet::Connect(connect).encode(version, &mut bytes)?;
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).context("connect")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&bytes).context("send CONNECT")?;
    let mut connack = [0; 4];
    stream.read_exact(&mut connack).context("read CONNACK")?;
    ensure!(matches!(connack, [0x20, .., 0]), "refused: {connack:02x?}");
    _ = stream.write_all(&DISCONNECT);
    Ok(())
}
