//! Connections from inside the process: the dashboard's MQTT client, the API's requests and subscriptions, and the demo's devices.

use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

use shard_engine::ListenerId;

use crate::listener_commands::{CommandSender, ListenerCommand, LocalConnection};

/// Connects clients to a listener over socket pairs, which no other process can reach.
///
/// They speak plain MQTT whatever the listener's transport is, and skip its address rules. Its zone, limits and mount point
/// apply, and so do bans and the ACL.
#[derive(Clone, Debug)]
pub struct LocalConnector {
    pub(crate) listener: ListenerId,
    pub(crate) shard: CommandSender,
}

impl LocalConnector {
    /// Opens a non-blocking connection for a client at `peer`. A `username` counts as authenticated, like one from a
    /// certificate. With `superuser_mountpoint`, the client bypasses the ACL, and has that mount point instead of the listener's.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::WouldBlock`] until the shard has applied its previous command, or the cause of a missing socket.
    pub fn connect(
        &self,
        peer: SocketAddr,
        username: Option<&str>,
        superuser_mountpoint: Option<&str>,
    ) -> io::Result<UnixStream> {
        // This leaves room in the queue for a change of listeners.
        if !self.shard.is_done() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let (client, server) = UnixStream::pair()?;
        client.set_nonblocking(true)?;
        let command = ListenerCommand {
            local: Some(LocalConnection {
                listener: self.listener,
                socket: server.into(),
                peer,
                username: username.map(Box::from),
                superuser_mountpoint: superuser_mountpoint.map(Box::from),
            }),
            ..ListenerCommand::default()
        };
        if !self.shard.send(Box::new(command)) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(client)
    }
}
