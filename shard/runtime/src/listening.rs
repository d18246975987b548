//! The sockets that shards listen on.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use shard_engine::ListenerId;
use shard_uring::{DatagramSettings, ListenerSettings};

use crate::clock::Clock;
use crate::quic::{QuicGroup, QuicListener, QuicListenerSettings, quic_tls};
use crate::start_error::StartError;
use crate::transport::TransportSettings;
use crate::unix_socket::{SocketFile, UnixSocketSettings};

/// How long a port may be taken: the kernel ends the ring of a process that was killed, and with it
/// its listening sockets, a moment after the process.
const PATIENCE: Duration = Duration::from_secs(1);

/// When to look again.
const AGAIN: Duration = Duration::from_millis(20);

/// Where a listener listens, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketSettings {
    /// On a UDP address for a gateway, with a socket for each shard.
    Datagram(DatagramSettings),
    /// On an address, with a socket for each shard.
    Internet(ListenerSettings),
    /// On an address for QUIC, with a socket for each shard that all its clients share.
    Quic(Box<QuicListenerSettings>),
    /// On a Unix socket. One shard accepts; connections then live where their sessions do.
    Unix(UnixSocketSettings),
}

/// A place to listen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    /// An address with a port.
    Internet(SocketAddr),
    /// The path of a Unix socket.
    Unix(PathBuf),
}

/// For whom sockets are opened.
#[derive(Clone, Copy)]
pub(crate) struct Site<'a> {
    pub(crate) id: ListenerId,
    pub(crate) shards: usize,
    /// What the listener's clients speak below MQTT.
    pub(crate) transport: &'a Arc<TransportSettings>,
    pub(crate) clock: Clock,
    /// The number of its group, if it is for QUIC.
    pub(crate) group: usize,
}

/// A listener's sockets, and with which shard each is to go.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) address: ListenAddress,
    pub(crate) sockets: Vec<(usize, OwnedFd)>,
    pub(crate) file: Option<SocketFile>,
    /// The group of a listener for QUIC.
    pub(crate) group: Option<QuicGroup>,
    /// Its parts for the shards, in their order, with their sockets.
    pub(crate) parts: Vec<QuicListener>,
}

impl From<ListenerSettings> for SocketSettings {
    fn from(settings: ListenerSettings) -> Self {
        Self::Internet(settings)
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Internet(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

impl ListenAddress {
    /// The address, if it is one of the internet.
    #[must_use]
    pub const fn internet(&self) -> Option<SocketAddr> {
        match self {
            Self::Internet(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }
}

impl SocketSettings {
    /// The place that is asked for; port 0 is any.
    #[must_use]
    pub fn address(&self) -> ListenAddress {
        match self {
            Self::Datagram(settings) => ListenAddress::Internet(settings.address),
            Self::Internet(settings) => ListenAddress::Internet(settings.address),
            Self::Quic(settings) => ListenAddress::Internet(settings.socket.address),
            Self::Unix(settings) => ListenAddress::Unix(settings.path.clone()),
        }
    }

    /// Sees whether the listener could be opened, without letting anybody in.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let checked = patiently(|| match self {
            Self::Datagram(settings) => settings.open().map(drop),
            Self::Internet(settings) => settings.check(),
            Self::Quic(settings) => settings.socket.open().map(drop),
            Self::Unix(settings) => settings.check(),
        });
        checked.map_err(|source| self.refused(source))
    }

    /// Sees whether a listener that is open can follow changed settings, and has its file follow them.
    pub(crate) fn permit(&self, transport: &TransportSettings) -> Result<(), StartError> {
        let permitted = match self {
            Self::Datagram(_) | Self::Internet(_) => Ok(()),
            Self::Quic(settings) => {
                let address = settings.socket.address;
                return quic_tls(transport, address).map(drop);
            }
            Self::Unix(settings) => settings.permit(),
        };
        permitted.map_err(|source| self.refused(source))
    }

    /// Opens the sockets of a listener. Addresses in `leaving` are those of sockets of this
    /// process that are about to be closed: what they overlap with can be had already.
    pub(crate) fn open(
        &self,
        site: &Site<'_>,
        leaving: &[SocketAddr],
    ) -> Result<Opened, StartError> {
        let opened = match self {
            Self::Datagram(settings) => {
                let group = patiently(|| settings.open_group(site.shards, &[]));
                group.map(|(sockets, address)| Opened {
                    sockets: sockets.into_iter().enumerate().collect(),
                    ..Opened::new(ListenAddress::Internet(address))
                })
            }
            Self::Internet(settings) => open_all(settings, site.shards, leaving),
            Self::Quic(settings) => {
                let (group, address, parts) = QuicGroup::open(settings, site)?;
                return Ok(Opened {
                    group: Some(group),
                    parts,
                    ..Opened::new(ListenAddress::Internet(address))
                });
            }
            Self::Unix(settings) => patiently(|| settings.open()).map(|(socket, file)| Opened {
                sockets: vec![(usize::from(site.id.0) % site.shards, socket)],
                file: Some(file),
                ..Opened::new(self.address())
            }),
        };
        opened.map_err(|source| self.refused(source))
    }

    fn refused(&self, source: io::Error) -> StartError {
        let address = self.address();
        StartError::Listen { address, source }
    }
}

/// What one shard listens with at the start.
#[derive(Debug, Default)]
pub(crate) struct Share {
    /// Sockets to accept from.
    pub(crate) sockets: Vec<(ListenerId, OwnedFd)>,
    /// Its parts of QUIC listeners, and where those listen.
    pub(crate) quic: Vec<(ListenAddress, QuicListener)>,
}

/// Opens all listeners for so many shards.
pub(crate) fn open_listeners(
    listeners: &[SocketSettings],
    transports: &[Arc<TransportSettings>],
    shards: usize,
    clock: Clock,
) -> Result<Vec<Opened>, StartError> {
    let listeners = listeners.iter().zip(transports).enumerate();
    let open = |(group, (listener, transport)): (usize, (&SocketSettings, _))| {
        let site = Site {
            id: ListenerId(u16::try_from(group).expect("listeners are few")),
            shards,
            transport,
            clock,
            group,
        };
        listener.open(&site, &[])
    };
    listeners.map(open).collect()
}

/// For each shard what it is to listen with.
pub(crate) fn share(opened: &mut [Opened], shards: usize) -> Vec<Share> {
    let mut parts: Vec<_> = (0..shards).map(|_| Share::default()).collect();
    for (id, opened) in (0..=u16::MAX).map(ListenerId).zip(opened) {
        for (shard, socket) in opened.sockets.drain(..) {
            parts[shard].sockets.push((id, socket));
        }
        for (share, part) in parts.iter_mut().zip(opened.parts.drain(..)) {
            share.quic.push((opened.address.clone(), part));
        }
    }
    parts
}

impl Opened {
    /// Nothing yet.
    pub(crate) const fn new(address: ListenAddress) -> Self {
        Self {
            address,
            sockets: Vec::new(),
            file: None,
            group: None,
            parts: Vec::new(),
        }
    }
}

/// One socket for each shard on the same address.
fn open_all(
    settings: &ListenerSettings,
    shards: usize,
    leaving: &[SocketAddr],
) -> io::Result<Opened> {
    let is_ours = leaving
        .iter()
        .any(|leaving| overlap(*leaving, settings.address));
    let address = if is_ours {
        settings.address
    } else {
        probe(settings)?
    };
    let shared = ListenerSettings {
        address,
        reuse_port: true,
        ..settings.clone()
    };
    let open = |shard| Ok((shard, shared.open()?.0));
    Ok(Opened {
        sockets: (0..shards).map(open).collect::<io::Result<_>>()?,
        ..Opened::new(ListenAddress::Internet(address))
    })
}

/// Whether the kernel gives two addresses only to sockets that share.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let any = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && (any || one.ip() == other.ip())
}

/// The address of a listener that nobody has. A shared port can be taken twice by the same user without
/// anybody noticing; an unshared one can't.
fn probe(settings: &ListenerSettings) -> io::Result<SocketAddr> {
    let alone = ListenerSettings {
        reuse_port: false,
        ..settings.clone()
    };
    patiently(|| alone.open()).map(|(_socket, address)| address)
}

/// Tries again while the address is taken, for a while.
pub(crate) fn patiently<T>(mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(error) if is_taken(&error) && begun.elapsed() < PATIENCE => thread::sleep(AGAIN),
            outcome => return outcome,
        }
    }
}

fn is_taken(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrInUse
}
