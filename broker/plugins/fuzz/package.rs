//! The package reader never panics, and what it accepts has a name that is safe to use.

use std::io::Write as _;

use broker_plugins::{Package, PackageError};
use flate2::Compression;
use flate2::write::GzEncoder;

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.expect("memory can be written")
}

/// Reads `bytes` as a package and as an uncompressed archive. Returns the result of the second.
///
/// Checksums would stop nearly every mutation, so those of gzip and of what looks like a tar header are made to fit.
pub(crate) fn read(bytes: &[u8]) -> Result<Package, PackageError> {
    _ = Package::read(bytes);
    let mut tar = bytes.to_vec();
    for block in tar.as_chunks_mut::<512>().0 {
        if block[257..262] == *b"ustar" {
            block[148..156].fill(b' ');
            let sum: u32 = block.iter().copied().map(u32::from).sum();
            block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
        }
    }
    let package = Package::read(&gzip(&tar))?;
    let id = package.manifest.id();
    assert!(!id.contains(['/', '\\', '\0']) && !id.starts_with('.'));
    Ok(package)
}
