//! Unix sockets to listen on, and their files.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use shard_engine::PeerProcess;
use socket2::{Domain, SockAddr, Socket, Type};

/// A Unix socket to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnixSocketSettings {
    /// The socket's path. A stale socket file is replaced.
    pub path: PathBuf,
    /// The file mode. Connecting requires write permission.
    pub mode: u32,
    /// The file's group ID. `None` keeps that of the process.
    pub group: Option<u32>,
    /// Connections that wait to be accepted. Full: clients wait.
    pub backlog: u32,
}

/// Removes the socket file on drop, unless another file has replaced it.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    file_id: (u64, u64),
}

impl UnixSocketSettings {
    /// Binds the socket, and sets its permissions before it starts listening.
    pub(crate) fn open(&self) -> io::Result<(OwnedFd, SocketFile)> {
        self.check()?;
        self.remove_stale()?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM.cloexec(), None)?;
        socket.bind(&SockAddr::unix(&self.path)?)?;
        let file = SocketFile::new(&self.path)?;
        self.set_permissions()?;
        socket.listen(i32::try_from(self.backlog).unwrap_or(i32::MAX))?;
        Ok((socket.into(), file))
    }

    /// Sets the file's group and mode.
    pub(crate) fn set_permissions(&self) -> io::Result<()> {
        if let Some(group) = self.group {
            chown(&self.path, None, Some(group))?;
        }
        fs::set_permissions(&self.path, fs::Permissions::from_mode(self.mode))
    }

    /// Checks that the path is unused or holds a stale socket.
    pub(crate) fn check(&self) -> io::Result<()> {
        let is_socket = match fs::symlink_metadata(&self.path) {
            Ok(file) => file.file_type().is_socket(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        if !is_socket {
            let reason = "the path exists and is not a socket";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, reason));
        }
        let socket = Socket::new(Domain::UNIX, Type::STREAM.cloexec().nonblocking(), None)?;
        match socket.connect(&SockAddr::unix(&self.path)?) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
            // A listener exists, and its backlog is full.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(Errno::EADDRINUSE.into())
            }
            Err(error) => Err(error),
            Ok(()) => Err(Errno::EADDRINUSE.into()),
        }
    }

    fn remove_stale(&self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl SocketFile {
    fn new(path: &Path) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            file_id: file_id(path)?,
        })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if file_id(&self.path).is_ok_and(|file_id| file_id == self.file_id) {
            // The next start reports a file that cannot be removed.
            _ = fs::remove_file(&self.path);
        }
    }
}

/// The device and inode numbers of the file at `path`.
fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    let file = fs::symlink_metadata(path)?;
    Ok((file.dev(), file.ino()))
}

/// The peer's credentials, if they are available.
pub(crate) fn peer_process(socket: &OwnedFd) -> Option<PeerProcess> {
    let peer = getsockopt(socket, PeerCredentials).ok()?;
    Some(PeerProcess {
        pid: u32::try_from(peer.pid()).ok()?,
        uid: peer.uid(),
        gid: peer.gid(),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixListener, UnixStream};

    use super::*;

    fn settings(path: PathBuf) -> UnixSocketSettings {
        UnixSocketSettings {
            path,
            mode: 0o640,
            group: None,
            backlog: 16,
        }
    }

    #[test]
    fn the_socket_file_has_its_mode_and_is_removed_on_drop() {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let settings = settings(folder.path().join("s"));
        let (socket, file) = settings.open().expect("the path is free");
        let mode = fs::metadata(&settings.path)
            .expect("the file exists")
            .mode();
        assert_eq!(mode & 0o777, 0o640);
        let client = UnixStream::connect(&settings.path).expect("the socket is listening");
        let peer = peer_process(&client.into()).expect("peer credentials are available");
        assert_eq!(peer.pid, std::process::id());
        drop((socket, file));
        assert!(!settings.path.exists());
    }

    #[test]
    fn only_a_stale_socket_file_is_replaced() {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let settings = settings(folder.path().join("s"));
        let active = UnixListener::bind(&settings.path).expect("the path is free");
        let error = settings.open().expect_err("the socket is listening");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        drop(active);
        let (_socket, file) = settings.open().expect("the socket file is stale");
        // Another file replaces the socket.
        fs::remove_file(&settings.path).expect("the file exists");
        fs::write(&settings.path, "text").expect("the disk is writable");
        drop(file);
        assert!(settings.path.exists());
        let error = settings.open().expect_err("the file is not a socket");
        assert_eq!(error.to_string(), "the path exists and is not a socket");
    }
}
