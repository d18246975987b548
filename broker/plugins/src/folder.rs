//! The files of plugins in a data directory: packages by their checksum, and one-time upload permissions (*allowances*).

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use broker_control::write_private;

use crate::limits::{ALLOWANCE_TIME, PACKAGE_BYTES_MAX};
use crate::{Package, checksum};

/// A data directory. All methods block.
#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

impl Folder {
    /// Uses the directory `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self(data_dir.into())
    }

    /// Allows one upload of the package with this checksum, for [`ALLOWANCE_TIME`].
    ///
    /// It is a file, so that an API key alone can't install code.
    ///
    /// # Errors
    ///
    /// The checksum is malformed, or the directory can't be written.
    pub fn allow(&self, sha256: &str) -> io::Result<()> {
        check_checksum(sha256).map_err(io::Error::other)?;
        fs::write(self.allowance(sha256), sha256)
    }

    /// Uses up the allowance for a package; false if there is none.
    #[must_use]
    pub fn take_allowance(&self, archive: &[u8]) -> bool {
        let path = self.allowance(&checksum(archive));
        let made = fs::metadata(&path).and_then(|metadata| metadata.modified());
        let is_fresh = made.is_ok_and(|made| made.elapsed().unwrap_or_default() < ALLOWANCE_TIME);
        fs::remove_file(path).is_ok() && is_fresh
    }

    /// The file is in the data directory itself, so that a command run as root creates no folder that the broker can't
    /// write to. Backups skip it.
    fn allowance(&self, sha256: &str) -> PathBuf {
        self.0.join(format!(".allow-plugin-{sha256}"))
    }

    /// Stores a package durably.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn store(&self, archive: &[u8]) -> io::Result<()> {
        self.write(&format!("{}.tar.gz", checksum(archive)), archive)
    }

    /// The package with this checksum.
    ///
    /// # Errors
    ///
    /// The file is missing or corrupt.
    pub fn archive(&self, sha256: &str) -> io::Result<Vec<u8>> {
        check_checksum(sha256).map_err(io::Error::other)?;
        let (file, mut archive) = (File::open(self.package_path(sha256))?, Vec::new());
        file.take(PACKAGE_BYTES_MAX as u64)
            .read_to_end(&mut archive)?;
        if checksum(&archive) != sha256 {
            return Err(io::Error::other("its content has another checksum"));
        }
        Ok(archive)
    }

    /// Deletes the package with this checksum, if it is there.
    pub fn discard(&self, sha256: &str) {
        // A leftover file only wastes space.
        _ = fs::remove_file(self.package_path(sha256));
    }

    pub(crate) fn package(&self, sha256: &str) -> Result<Package, String> {
        let path = self.package_path(sha256);
        let unread = |error| format!("can't read its package {}: {error}", path.display());
        Package::read(&self.archive(sha256).map_err(unread)?).map_err(|error| error.to_string())
    }

    fn package_path(&self, sha256: &str) -> PathBuf {
        self.path(&format!("{sha256}.tar.gz"))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join("plugins").join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(self.path(""))?;
        write_private(&self.path(name), content)
    }
}

pub(crate) fn check_checksum(text: &str) -> Result<(), &'static str> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_valid = text.len() == 64 && text.bytes().all(is_digit);
    let reason = "expected a SHA-256 checksum: 64 lower-case hexadecimal digits";
    is_valid.then_some(()).ok_or(reason)
}
