//! Certificates for the `MongoDB` driver, which reads them only from files.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;

use mongodb::options::TlsOptions;
use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::trust::Trust;

/// Anonymous files in memory, so that the private key is never copied to a disk.
pub(super) struct TlsFiles {
    authorities: Option<File>,
    /// The certificate chain and its key, which the driver expects in one file.
    identity: Option<File>,
}

impl TlsFiles {
    pub(super) fn new(trust: &Trust) -> io::Result<Self> {
        let authorities = (!trust.authorities.is_empty()).then(|| in_memory(&[&trust.pem()]));
        let identity = trust.identity.as_ref();
        let identity = identity.map(|it| in_memory(&[&it.chain, "\n", &it.key]));
        Ok(Self {
            authorities: authorities.transpose()?,
            identity: identity.transpose()?,
        })
    }

    /// Valid while `self` exists. The driver trusts the system's CAs in addition to these.
    pub(super) fn options(&self) -> TlsOptions {
        let path = |file: &File| PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        let mut options = TlsOptions::default();
        options.ca_file_path = self.authorities.as_ref().map(path);
        options.cert_key_file_path = self.identity.as_ref().map(path);
        options
    }
}

fn in_memory(parts: &[&str]) -> io::Result<File> {
    let mut file = File::from(memfd_create("mongodb-tls", MFdFlags::MFD_CLOEXEC)?);
    for part in parts {
        file.write_all(part.as_bytes())?;
    }
    Ok(file)
}
