//! Adding, changing and removing listeners at run time.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(clippy::disallowed_methods, reason = "tests drive real sockets")]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use super::harness::{Client, LOOPBACK, Running, runs_here, settings};
use shard_runtime::{
    AccessRule, AccessRules, ChangeError, ListenAddress, ListenerPlan, SocketSettings,
    TransportSettings, UnixSocketSettings,
};
use shard_uring::ListenerSettings;

fn plan(name: &str, socket: impl Into<SocketSettings>) -> ListenerPlan {
    let limits = shard_engine::ListenerSettings {
        name: name.into(),
        ..shard_engine::ListenerSettings::default()
    };
    ListenerPlan {
        limits,
        socket: Some(socket.into()),
        transport: TransportSettings::default(),
    }
}

fn on(name: &str, address: SocketAddr) -> ListenerPlan {
    plan(name, ListenerSettings::new(address))
}

/// The listener that the shards were started with.
fn first() -> ListenerPlan {
    on("tcp:default", LOOPBACK)
}

fn address_of(running: &Running, name: &str) -> SocketAddr {
    let bound = running.listeners.bound();
    let listener = bound.iter().find(|listener| &*listener.name == name);
    listener.unwrap().address.internet().unwrap()
}

#[test]
fn a_new_listener_serves_clients_of_all_shards_at_once() {
    if !runs_here() {
        return;
    }
    let mut running = Running::start(&settings(3)).unwrap();
    let mut existing = running.client();
    existing.connect(4, "stays");
    for round in 0..20 {
        let name = format!("tcp:{round}");
        let plans = vec![first(), on(&name, LOOPBACK)];
        running.listeners.change(plans).unwrap();
        // Most of these move to another shard with their first packet.
        let address = address_of(&running, &name);
        let mut clients: Vec<_> = (0..12).map(|_| Client::new(address)).collect();
        for (number, client) in clients.iter_mut().enumerate() {
            client.connect(4, &format!("{round}-{number}"));
        }
        running.listeners.change(vec![first()]).unwrap();
        assert!(TcpStream::connect(address).is_err(), "it is closed");
        // Its clients stay connected.
        for client in &mut clients {
            client.send(&[0xc0, 0]);
            client.expect(&[0xd0, 0]);
        }
    }
    existing.send(&[0xc0, 0]);
    existing.expect(&[0xd0, 0]);
    assert_eq!(address_of(&running, "tcp:default"), running.address);
    running.finish();
}

#[test]
fn a_failed_bind_changes_nothing() {
    if !runs_here() {
        return;
    }
    let mut running = Running::start(&settings(2)).unwrap();
    let address = scripts_testkit::Port::reserve().keep();
    let taken = TcpListener::bind(address).unwrap();
    let plans = vec![on("tcp:new", LOOPBACK), on("tcp:taken", address)];
    let error = running.listeners.change(plans).unwrap_err();
    let ChangeError::Listen { name, .. } = &error else {
        panic!("{error}")
    };
    assert_eq!(&**name, "tcp:taken");
    assert!(error.to_string().contains(&address.to_string()), "{error}");
    assert_eq!(running.listeners.bound().len(), 1);
    running.client().connect(4, "as before");
    drop(taken);
    let plans = vec![on("tcp:new", LOOPBACK), on("tcp:taken", address)];
    running.listeners.change(plans).unwrap();
    Client::new(address).connect(4, "now");
    assert!(TcpStream::connect(running.address).is_err());
    running.finish();
}

#[test]
fn two_listeners_swap_addresses() {
    if !runs_here() {
        return;
    }
    let mut running = Running::start(&settings(2)).unwrap();
    let plans = vec![first(), on("tcp:second", LOOPBACK)];
    running.listeners.change(plans).unwrap();
    let (one, other) = (running.address, address_of(&running, "tcp:second"));
    let mut second = on("tcp:second", one);
    second.transport.access = AccessRules(vec![AccessRule {
        allows: false,
        network: None,
    }]);
    let plans = vec![on("tcp:default", other), second];
    running.listeners.change(plans).unwrap();
    Client::new(other).connect(4, "client");
    assert_eq!(
        Client::new(one).read_until_closed(),
        b"",
        "all addresses are denied"
    );
    running.finish();
}

#[test]
fn a_unix_socket_is_a_listener() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let path: PathBuf = folder.path().join("mqtt.sock");
    let socket = SocketSettings::Unix(UnixSocketSettings {
        path: path.clone(),
        mode: 0o600,
        group: None,
        backlog: 16,
    });
    let mut running = Running::start(&settings(2)).unwrap();
    let plans = vec![first(), plan("tcp:local", socket)];
    running.listeners.change(plans).unwrap();
    let bound = running.listeners.bound();
    assert_eq!(bound[1].address, ListenAddress::Unix(path.clone()));
    for client in *b"abcd" {
        let mut stream = UnixStream::connect(&path).unwrap();
        let connect = [
            0x10, 13, 0, 4, b'M', b'Q', b'T', b'T', 4, 2, 0, 0, 0, 1, client,
        ];
        stream.write_all(&connect).unwrap();
        let mut connack = [0; 4];
        stream.read_exact(&mut connack).unwrap();
        assert_eq!(connack, [0x20, 2, 0, 0]);
    }
    // Move a listener from TCP to a Unix socket and back.
    let socket = |file: &str| {
        SocketSettings::Unix(UnixSocketSettings {
            path: folder.path().join(file),
            mode: 0o600,
            group: None,
            backlog: 16,
        })
    };
    let plans = vec![plan("tcp:default", socket("other"))];
    running.listeners.change(plans).unwrap();
    assert!(!path.exists());
    assert!(TcpStream::connect(running.address).is_err());
    UnixStream::connect(folder.path().join("other")).unwrap();
    running.listeners.change(vec![first()]).unwrap();
    assert!(!folder.path().join("other").exists());
    Client::new(address_of(&running, "tcp:default")).connect(4, "back");
    running.finish();
}
