//! `name-version.tar.gz`: reading and writing a package.

use core::fmt;
use std::collections::BTreeMap;
use std::io::{self, Read};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use ring::digest::{SHA256, digest};
use serde_json::Value;
use shard_plugins::{ABI_VERSION, Plugin};
use tar::{Archive, Builder, EntryType, Header};
use thiserror::Error;

use crate::Manifest;
use crate::limits::{ENTRIES_MAX, PACKAGE_BYTES_MAX, TEXT_BYTES_MAX, UNPACKED_BYTES_MAX};
use crate::schema::ConfigSchema;

const MANIFEST: &str = "plugin.json";
const MODULE: &str = "plugin.wasm";
const README: &str = "README.md";
const SCHEMA: &str = "config.schema.json";

/// The files that every package has in its folder. Others are ignored.
pub const FILES: [&str; 4] = [MANIFEST, MODULE, README, SCHEMA];

/// Why a package is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PackageError {
    /// It is built for another version of the ABI.
    #[error("the plugin is built for ABI version {0}, and this broker has version {ABI_VERSION}")]
    Abi(u64),
    /// It is not a gzip-compressed tar archive.
    #[error("the package is not a valid .tar.gz archive: {0}")]
    Archive(String),
    /// One of its [`FILES`] is invalid.
    #[error("{0}: {1}")]
    File(&'static str, String),
    /// It exceeds a limit.
    #[error("the package has more than {0} {1}")]
    Limit(u64, &'static str),
    /// One of its [`FILES`] is not there.
    #[error("the package has no {0}; packages for EMQX can't be installed")]
    Missing(&'static str),
    /// An entry is not acceptable.
    #[error("the package's entry `{0}` {1}")]
    Path(String, &'static str),
}

/// A valid package.
pub struct Package {
    /// Its manifest.
    pub manifest: Manifest,
    /// Its README, in Markdown.
    pub readme: String,
    /// The [`checksum`] of the archive.
    pub sha256: String,
    pub(crate) module: Vec<u8>,
    pub(crate) schema: ConfigSchema,
}

impl fmt::Debug for Package {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.manifest.id())
    }
}

/// The SHA-256 digest of `bytes` in lower-case hexadecimal.
#[must_use]
pub fn checksum(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

impl Package {
    /// Reads and validates an archive. None of its code runs.
    ///
    /// # Errors
    ///
    /// The first reason to refuse it.
    pub fn read(archive: &[u8]) -> Result<Self, PackageError> {
        if archive.len() > PACKAGE_BYTES_MAX {
            return Err(PackageError::Limit(PACKAGE_BYTES_MAX as u64, "bytes"));
        }
        let mut unpacked = GzDecoder::new(archive).take(UNPACKED_BYTES_MAX + 1);
        let entries = entries(&mut unpacked).and_then(|entries| {
            // To the end, where gzip has its checksum.
            io::copy(&mut unpacked, &mut io::sink()).map_err(|error| damaged(&error))?;
            Ok(entries)
        });
        if unpacked.limit() == 0 {
            return Err(TOO_LARGE);
        }
        let (folder, mut files) = entries?;
        let mut take = |name: &'static str| {
            let content = files.remove(name).ok_or(PackageError::Missing(name))?;
            if name != MODULE && content.len() > TEXT_BYTES_MAX {
                let reason = format!("it has more than {TEXT_BYTES_MAX} bytes");
                return Err(PackageError::File(name, reason));
            }
            Ok(content)
        };
        let manifest = Manifest::parse(&take(MANIFEST)?)?;
        if folder != manifest.id() {
            let reason = "must be called `name-version`, as the manifest has them";
            return Err(PackageError::Path(folder, reason));
        }
        let (module, readme, schema) = (take(MODULE)?, take(README)?, take(SCHEMA)?);
        let settings = manifest.settings().map_err(invalid(MANIFEST))?;
        Plugin::check(&module, settings).map_err(invalid(MODULE))?;
        Ok(Self {
            manifest,
            readme: String::from_utf8(readme).map_err(invalid(README))?,
            sha256: checksum(archive),
            module,
            schema: ConfigSchema::compile(&schema).map_err(invalid(SCHEMA))?,
        })
    }

    /// Makes an archive of the contents of [`FILES`], in that order. The same files give the same archive.
    ///
    /// # Errors
    ///
    /// Why [`Package::read`] would refuse it.
    pub fn pack(contents: &[Vec<u8>; 4]) -> Result<(Self, Vec<u8>), PackageError> {
        let folder = Manifest::parse(&contents[0])?.id();
        let write = || {
            let mut builder = Builder::new(GzEncoder::new(Vec::new(), Compression::best()));
            for (name, content) in FILES.iter().zip(contents) {
                let mut header = Header::new_ustar();
                header.set_size(content.len() as u64);
                header.set_mode(0o644);
                header.set_uid(0);
                header.set_gid(0);
                builder.append_data(&mut header, format!("{folder}/{name}"), &content[..])?;
            }
            builder.into_inner()?.finish()
        };
        let archive = write().map_err(|error| damaged(&error))?;
        Ok((Self::read(&archive)?, archive))
    }

    /// The JSON Schema of its configuration.
    #[must_use]
    pub const fn schema(&self) -> &Value {
        &self.schema.source
    }

    /// `config` with the schema's defaults.
    ///
    /// # Errors
    ///
    /// The first value that violates the schema.
    pub fn complete(&self, config: &Value) -> Result<Value, String> {
        self.schema.complete(config)
    }
}

const TOO_LARGE: PackageError = PackageError::Limit(UNPACKED_BYTES_MAX, "bytes when unpacked");

fn invalid<E: fmt::Display>(file: &'static str) -> impl Fn(E) -> PackageError {
    move |error| PackageError::File(file, error.to_string())
}

fn damaged(error: &io::Error) -> PackageError {
    // The library quotes the bytes of a header.
    let text = error.to_string().replace(char::is_control, "");
    PackageError::Archive(text[..text.floor_char_boundary(200)].to_owned())
}

/// The name of an archive's one folder, and the files below it.
fn entries(tar: impl Read) -> Result<(String, BTreeMap<String, Vec<u8>>), PackageError> {
    let (mut folder, mut files) = (None::<String>, BTreeMap::new());
    let mut archive = Archive::new(tar);
    let entries = archive.entries().map_err(|error| damaged(&error))?;
    for (count, entry) in entries.enumerate() {
        let mut entry = entry.map_err(|error| damaged(&error))?;
        if count >= ENTRIES_MAX {
            return Err(PackageError::Limit(ENTRIES_MAX as u64, "entries"));
        }
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let shown = &path[..path.floor_char_boundary(200)];
        let refuse = |reason| Err(PackageError::Path(shown.to_owned(), reason));
        let kind = entry.header().entry_type();
        let parts: Vec<_> = path
            .split('/')
            .filter(|it| !["", "."].contains(it))
            .collect();
        if path.starts_with('/') || path.contains('\\') || parts.contains(&"..") {
            return refuse("leaves the package's folder");
        }
        if kind == EntryType::XGlobalHeader || kind.is_dir() && parts.is_empty() {
            continue;
        }
        if !kind.is_dir() && !kind.is_file() {
            return refuse("is a link or a special file");
        }
        let is_inside = |(top, rest): &(&&str, &[&str])| {
            (kind.is_dir() || !rest.is_empty()) && folder.as_deref().is_none_or(|it| it == **top)
        };
        let Some((top, rest)) = parts.split_first().filter(is_inside) else {
            return refuse("is outside the package's folder");
        };
        folder = Some((*top).to_owned());
        if entry.size() > UNPACKED_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let mut content = Vec::new();
        let read = entry.read_to_end(&mut content);
        read.map_err(|error| damaged(&error))?;
        if kind.is_file() && files.insert(rest.join("/"), content).is_some() {
            return refuse("is there twice");
        }
    }
    Ok((folder.unwrap_or_default(), files))
}
