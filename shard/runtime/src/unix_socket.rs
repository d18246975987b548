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
    /// Its file. One that a dead process left behind is replaced.
    pub path: PathBuf,
    /// The file's permissions: who may write to it may connect.
    pub mode: u32,
    /// The file's group; none: the process's own.
    pub group: Option<u32>,
    /// Connections that wait to be accepted. Full: clients wait.
    pub backlog: u32,
}

/// The file of a socket of this process; removed with this value, unless another one took its place.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    identity: (u64, u64),
}

impl UnixSocketSettings {
    /// Begins to listen. Nobody can connect before the file has its permissions.
    pub(crate) fn open(&self) -> io::Result<(OwnedFd, SocketFile)> {
        self.check()?;
        self.remove_stale()?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM.cloexec(), None)?;
        socket.bind(&SockAddr::unix(&self.path)?)?;
        let file = SocketFile::new(&self.path)?;
        self.permit()?;
        socket.listen(i32::try_from(self.backlog).unwrap_or(i32::MAX))?;
        Ok((socket.into(), file))
    }

    /// Gives the file its permissions and group.
    pub(crate) fn permit(&self) -> io::Result<()> {
        if let Some(group) = self.group {
            chown(&self.path, None, Some(group))?;
        }
        fs::set_permissions(&self.path, fs::Permissions::from_mode(self.mode))
    }

    /// Sees whether the place is free: nobody listens there, and no other file is there.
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
            // So many wait there that there is no room for another.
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
            identity: identity(path)?,
        })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if identity(&self.path).is_ok_and(|identity| identity == self.identity) {
            // Somebody else's turn to complain, at the next start.
            _ = fs::remove_file(&self.path);
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    let file = fs::symlink_metadata(path)?;
    Ok((file.dev(), file.ino()))
}

/// The process that connected, if the kernel tells.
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
    fn a_file_is_there_with_its_permissions_as_long_as_it_is_wanted() {
        let folder = tempfile::tempdir().expect("there is room");
        let settings = settings(folder.path().join("s"));
        let (socket, file) = settings.open().expect("the place is free");
        let mode = fs::metadata(&settings.path).expect("it is there").mode();
        assert_eq!(mode & 0o777, 0o640);
        let client = UnixStream::connect(&settings.path).expect("somebody listens");
        let peer = peer_process(&client.into()).expect("the kernel knows");
        assert_eq!(peer.pid, std::process::id());
        drop((socket, file));
        assert!(!settings.path.exists());
    }

    #[test]
    fn what_a_dead_process_left_is_replaced_and_nothing_else() {
        let folder = tempfile::tempdir().expect("there is room");
        let settings = settings(folder.path().join("s"));
        let living = UnixListener::bind(&settings.path).expect("the place is free");
        let error = settings.open().expect_err("somebody listens");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        drop(living);
        let (_socket, file) = settings.open().expect("nobody listens any more");
        // Somebody else takes the place.
        fs::remove_file(&settings.path).expect("it is there");
        fs::write(&settings.path, "text").expect("there is room");
        drop(file);
        assert!(settings.path.exists());
        let error = settings.open().expect_err("that is no socket");
        assert_eq!(error.to_string(), "the path exists and is not a socket");
    }
}
