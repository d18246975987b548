//! Version 2: a block of addresses and fields.

use std::net::{IpAddr, SocketAddr};

use super::{ProxyAddresses, ProxyHeader, ProxyTls};
use crate::ProxyError;
use crate::limits::{PROXY_BLOCK_BYTES_MAX, PROXY_UNIQUE_ID_BYTES_MAX};

pub(super) const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// The bytes before the addresses: signature, version and command, family and transport, length.
const START_BYTES: usize = 16;

/// The types of fields that are read; all others are skipped.
mod field {
    pub(super) const ALPN: u8 = 0x01;
    pub(super) const AUTHORITY: u8 = 0x02;
    pub(super) const CRC32C: u8 = 0x03;
    pub(super) const UNIQUE_ID: u8 = 0x05;
    pub(super) const TLS: u8 = 0x20;
    pub(super) const TLS_VERSION: u8 = 0x21;
    pub(super) const TLS_COMMON_NAME: u8 = 0x22;
    pub(super) const TLS_CIPHER: u8 = 0x23;
}

/// Decodes `input`, which begins with the signature.
///
/// # Specification
///
/// The PROXY protocol, section 2.2.
pub(super) fn decode(input: &[u8]) -> Result<Option<(ProxyHeader<'_>, usize)>, ProxyError> {
    let Some(&[version_and_command, kind, high, low]) = input
        .get(SIGNATURE.len()..START_BYTES)
        .and_then(|start| start.first_chunk())
    else {
        return Ok(None);
    };
    let version = version_and_command >> 4;
    if version != 2 {
        return Err(ProxyError::Version { version });
    }
    let size = START_BYTES + usize::from(u16::from_be_bytes([high, low]));
    if size > PROXY_BLOCK_BYTES_MAX {
        return Err(ProxyError::TooLarge);
    }
    let Some(block) = input.get(..size) else {
        return Ok(None);
    };
    let header = match version_and_command & 0x0f {
        // Whatever follows is to be ignored.
        0 => ProxyHeader::default(),
        1 => proxied(block, kind)?,
        _ => return Err(ProxyError::Kind),
    };
    Ok(Some((header, size)))
}

/// Reads the addresses and fields of a connection that the proxy passes on.
fn proxied(block: &[u8], kind: u8) -> Result<ProxyHeader<'_>, ProxyError> {
    let rest = block.get(START_BYTES..).unwrap_or_default();
    let (family, transport) = (kind >> 4, kind & 0x0f);
    if family > 3 || transport > 2 {
        return Err(ProxyError::Kind);
    }
    let unspecified = family == 0 || transport == 0;
    let (addresses, fields) = match family {
        // The address length is unknown, so the fields cannot be located.
        _ if unspecified => (ProxyAddresses::Unknown, &[][..]),
        1 => internet::<4>(rest).ok_or(ProxyError::Address)?,
        2 => internet::<16>(rest).ok_or(ProxyError::Address)?,
        _ => unix(rest).ok_or(ProxyError::Address)?,
    };
    let mut header = ProxyHeader {
        addresses,
        ..ProxyHeader::default()
    };
    let mut rest = fields;
    while let Some((kind, value)) = take_field(&mut rest)? {
        match kind {
            field::ALPN => header.alpn = Some(value),
            field::AUTHORITY => header.authority = Some(text(value)?),
            field::CRC32C => verify_checksum(block, value, rest)?,
            field::UNIQUE_ID if value.len() > PROXY_UNIQUE_ID_BYTES_MAX => {
                return Err(ProxyError::Field);
            }
            field::UNIQUE_ID => header.unique_id = Some(value),
            field::TLS => header.tls = tls(value)?,
            _ => {}
        }
    }
    Ok(header)
}

/// Two addresses of `SIZE` bytes, then two ports.
fn internet<const SIZE: usize>(block: &[u8]) -> Option<(ProxyAddresses<'_>, &[u8])>
where
    IpAddr: From<[u8; SIZE]>,
{
    let (source, rest) = block.split_first_chunk::<SIZE>()?;
    let (destination, rest) = rest.split_first_chunk::<SIZE>()?;
    let (source_port, rest) = rest.split_first_chunk()?;
    let (destination_port, rest) = rest.split_first_chunk()?;
    let socket = |address: &[u8; SIZE], port: &[u8; 2]| {
        SocketAddr::new(IpAddr::from(*address), u16::from_be_bytes(*port))
    };
    let addresses = ProxyAddresses::Internet {
        source: socket(source, source_port),
        destination: socket(destination, destination_port),
    };
    Some((addresses, rest))
}

/// Two paths of 108 bytes, filled up with zeros.
fn unix(block: &[u8]) -> Option<(ProxyAddresses<'_>, &[u8])> {
    let (source, rest) = block.split_first_chunk::<108>()?;
    let (destination, rest) = rest.split_first_chunk::<108>()?;
    let path = |bytes| {
        <[u8]>::split(bytes, |byte| *byte == 0)
            .next()
            .unwrap_or_default()
    };
    let addresses = ProxyAddresses::Unix {
        source: path(source),
        destination: path(destination),
    };
    Some((addresses, rest))
}

/// Takes a field off `rest`: its type, its length in two bytes, its value.
fn take_field<'a>(rest: &mut &'a [u8]) -> Result<Option<(u8, &'a [u8])>, ProxyError> {
    if rest.is_empty() {
        return Ok(None);
    }
    let (&[kind, high, low], after) = rest.split_first_chunk().ok_or(ProxyError::Field)?;
    let size = usize::from(u16::from_be_bytes([high, low]));
    let (value, after) = after.split_at_checked(size).ok_or(ProxyError::Field)?;
    *rest = after;
    Ok(Some((kind, value)))
}

fn text(value: &[u8]) -> Result<&str, ProxyError> {
    str::from_utf8(value).map_err(|_| ProxyError::Field)
}

/// Verifies the CRC32C of `block`, with its checksum field, which precedes `after`, zeroed.
fn verify_checksum(block: &[u8], checksum: &[u8], after: &[u8]) -> Result<(), ProxyError> {
    let checksum = checksum.try_into().map_err(|_| ProxyError::Field)?;
    let before = block.len() - after.len() - size_of::<u32>();
    let found = crc32c::crc32c(block.get(..before).unwrap_or_default());
    let found = crc32c::crc32c_append(found, &[0; size_of::<u32>()]);
    if crc32c::crc32c_append(found, after) != u32::from_be_bytes(checksum) {
        return Err(ProxyError::Checksum);
    }
    Ok(())
}

/// Decodes the TLS field. `None` if the client did not use TLS.
fn tls(value: &[u8]) -> Result<Option<ProxyTls<'_>>, ProxyError> {
    const TLS: u8 = 0x01;
    const CERTIFICATE: u8 = 0x02 | 0x04;
    let (&[client, verify @ ..], mut rest) =
        value.split_first_chunk::<5>().ok_or(ProxyError::Field)?;
    let certificate_presented = client & CERTIFICATE != 0;
    let mut tls = ProxyTls {
        certificate_presented,
        certificate_verified: certificate_presented && verify == [0; 4],
        ..ProxyTls::default()
    };
    while let Some((kind, value)) = take_field(&mut rest)? {
        match kind {
            field::TLS_VERSION => tls.version = Some(text(value)?),
            field::TLS_COMMON_NAME => tls.common_name = Some(text(value)?),
            field::TLS_CIPHER => tls.cipher = Some(text(value)?),
            _ => {}
        }
    }
    Ok((client & TLS != 0).then_some(tls))
}
