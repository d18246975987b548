//! Files: the only place of this crate that reads them.
#![allow(
    clippy::disallowed_methods,
    reason = "the one place that reads configuration files"
)]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::document::{self, Source};
use crate::node::Node;
use crate::{
    CHANGES_FILE, Changes, Finding, LoadError, Loaded, Origin, PROTECTION_FILE, Protection, limits,
};

/// Bytes of a text file other than the configuration itself. More: refused.
const TEXT_BYTES_MAX: usize = 1 << 30;

/// Reads a text file of up to 1 GiB, in any encoding and with any line ends that
/// [`wire_text::decode`] accepts.
///
/// # Errors
///
/// If it can't be read. If it is too large or not text, the kind is [`ErrorKind::InvalidData`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    text_of(File::open(path)?, TEXT_BYTES_MAX)
}

/// The same for a file that a setting names, which must be a regular file.
///
/// # Errors
///
/// As [`read_text`] and [`open_regular`].
pub fn read_regular_text(path: impl AsRef<Path>) -> io::Result<String> {
    text_of(open_regular(path.as_ref())?, TEXT_BYTES_MAX)
}

/// Reads a text file of up to 1 GiB without decoding it.
///
/// # Errors
///
/// If it can't be read. If it is too large, the kind is [`ErrorKind::InvalidData`].
pub fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    bytes_of(File::open(path)?, TEXT_BYTES_MAX)
}

/// Opens a regular file. Opening a FIFO would block, and a device may have no end.
///
/// # Errors
///
/// If it is something else, or can't be opened.
pub fn open_regular(path: &Path) -> io::Result<File> {
    if !std::fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path)
}

/// As [`read_text`], for a stream of up to `bytes_max` bytes.
///
/// # Errors
///
/// As [`read_text`].
pub fn text_of(input: impl Read, bytes_max: usize) -> io::Result<String> {
    let text = wire_text::decode(&bytes_of(input, bytes_max)?);
    text.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

fn bytes_of(input: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let message = format!("it is larger than {bytes_max} bytes");
        return Err(io::Error::new(ErrorKind::InvalidData, message));
    }
    Ok(bytes)
}

impl Changes {
    /// Reads the run-time changes of a data directory; `None` if it has no such file.
    ///
    /// # Errors
    ///
    /// If the file can't be read, or is malformed. The error names it.
    pub fn read(data_dir: impl AsRef<Path>) -> Result<Option<Self>, LoadError> {
        let path = data_dir.as_ref().join(CHANGES_FILE);
        let message = match std::fs::read(&path).map(Self::parse) {
            Ok(Some(changes)) => return Ok(Some(changes)),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Ok(None) => "does not have the format that the broker writes".to_owned(),
            Err(error) => format!("the file can't be read: {error}"),
        };
        let origin = Origin::File {
            path: Arc::new(path),
            line: None,
        };
        let findings = vec![Finding::new(&origin, message)];
        Err(LoadError { findings })
    }
}

impl Protection {
    /// Reads the protection that the broker of a data directory has last had; empty if that is not known.
    #[must_use]
    pub fn read(data_dir: impl AsRef<Path>) -> Self {
        let content = std::fs::read(data_dir.as_ref().join(PROTECTION_FILE));
        Self::parse(&content.unwrap_or_default()).unwrap_or_default()
    }
}

impl Loaded {
    /// Checks that a start with this configuration ends none of the broker's last protection by omission.
    ///
    /// # Errors
    ///
    /// See [`Protection::check_written_out`].
    pub fn check_protection_kept(&self) -> Result<(), String> {
        let last = Protection::read(&self.config.node.data_dir);
        last.check_written_out(&self.config, &self.values)
    }
}

/// The tree of the file at `path` and of what it includes.
pub(crate) fn file(
    path: &Path,
    environment: &BTreeMap<String, String>,
) -> Result<Node, Vec<Finding>> {
    let (main, _) = source(path).map_err(|finding| vec![finding])?;
    tree_of(&main, environment)
}

/// Like [`file()`], for one that has been read.
pub(crate) fn tree_of(
    main: &Source,
    environment: &BTreeMap<String, String>,
) -> Result<Node, Vec<Finding>> {
    document::parse(main, environment, &|path| {
        source(path).ok().map(|(included, _)| included.text)
    })
}

/// One configuration file, and whether the HOCON parser could read it without decoding.
pub(crate) fn source(path: &Path) -> Result<(Source, bool), Finding> {
    let origin = Origin::File {
        path: Arc::new(path.to_owned()),
        line: None,
    };
    let bytes = File::open(path).and_then(|file| bytes_of(file, limits::BYTES_MAX));
    let bytes =
        bytes.map_err(|error| Finding::new(&origin, format!("the file can't be read: {error}")))?;
    let text = wire_text::decode(&bytes);
    let text = text.map_err(|error| Finding::new(&origin.at_line(error.line()), error.cause()))?;
    let raw = core::str::from_utf8(&bytes);
    let is_plain = raw.is_ok_and(|raw| !raw.replace("\r\n", "").contains('\r'));
    let path = path.to_owned();
    Ok((Source { path, text }, is_plain))
}

/// The existing files that an `include` stands for, in the order in which they are merged.
pub(crate) fn included(named: &Path) -> Vec<PathBuf> {
    let mut files = if named.extension().is_some() {
        vec![named.to_owned()]
    } else {
        let extensions = ["properties", "json", "conf"];
        extensions.map(|it| named.with_extension(it)).to_vec()
    };
    files.retain(|file| file.exists());
    files
}
