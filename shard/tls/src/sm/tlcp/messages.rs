//! The encoding of TLCP handshake messages, GB/T 38636 section 6.4.5.

use gmcrypto_core::tlcp::record::TLCP_RECORD_VERSION;
use rustls::pki_types::{CertificateDer, DnsName};
use rustls::{AlertDescription, DistinguishedName};

use crate::direction::ContentType;
use crate::limits::RECORD_PLAIN_MAX;
pub(super) use crate::reader::Reader;
use crate::sm::direction::header;

pub(super) const CLIENT_HELLO: u8 = 1;
pub(super) const SERVER_HELLO: u8 = 2;
pub(super) const CERTIFICATE: u8 = 11;
pub(super) const SERVER_KEY_EXCHANGE: u8 = 12;
pub(super) const CERTIFICATE_REQUEST: u8 = 13;
pub(super) const SERVER_HELLO_DONE: u8 = 14;
pub(super) const CERTIFICATE_VERIFY: u8 = 15;
pub(super) const CLIENT_KEY_EXCHANGE: u8 = 16;
pub(super) const FINISHED: u8 = 20;

const SERVER_NAME: [u8; 2] = [0, 0];
const ALPN: [u8; 2] = [0, 16];
const RENEGOTIATION_INFO: [u8; 2] = [0xFF, 1];

/// The cipher suite value that stands for an empty `renegotiation_info`, RFC 5746.
const RENEGOTIATION_SIGNAL: u16 = 0x00FF;

/// The content of the vector that fills `bytes`.
pub(super) fn sole_vector<const BYTES: usize>(bytes: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader(bytes);
    reader.vector::<BYTES>().filter(|_| reader.0.is_empty())
}

/// `content` after its length in `BYTES` bytes, into which the length must fit.
pub(super) fn vector<const BYTES: usize>(content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    [&length[length.len() - BYTES..], content].concat()
}

/// A message with its header.
pub(super) fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [vec![kind], vector::<3>(body)].concat()
}

/// Appends `message` as unencrypted records. Some clients need each message to begin a record.
pub(super) fn write_records(message: &[u8], wire: &mut Vec<u8>) {
    for piece in message.chunks(RECORD_PLAIN_MAX) {
        let content = ContentType::Handshake as u8;
        wire.extend(header(content, TLCP_RECORD_VERSION, piece.len()));
        wire.extend_from_slice(piece);
    }
}

/// Appends an unencrypted fatal alert.
pub(in crate::sm) fn alert(version: [u8; 2], description: AlertDescription, wire: &mut Vec<u8>) {
    wire.extend(header(ContentType::Alert as u8, version, 2));
    wire.extend([2, description.into()]);
}

/// A `ClientHello` of TLCP or TLS.
pub(in crate::sm) struct ClientHello<'a> {
    pub(super) version: [u8; 2],
    pub(super) random: [u8; 32],
    suites: &'a [[u8; 2]],
    pub(super) compressions: &'a [u8],
    /// What follows the fixed fields.
    rest: &'a [u8],
}

/// The extensions of a `ClientHello` that TLCP uses.
#[derive(Default)]
pub(super) struct Extensions<'a> {
    pub(super) server_name: Option<&'a str>,
    /// The protocols offered by ALPN.
    pub(super) protocols: Vec<&'a [u8]>,
    /// Whether the client expects the secure renegotiation extension. The server never renegotiates.
    pub(super) has_renegotiation_info: bool,
}

impl<'a> ClientHello<'a> {
    pub(in crate::sm) fn decode(body: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(body);
        let (version, random) = (reader.array()?, reader.array()?);
        reader.vector::<1>().filter(|session| session.len() <= 32)?;
        let (suites @ [_, ..], []) = reader.vector::<2>()?.as_chunks() else {
            return None;
        };
        Some(Self {
            version,
            random,
            suites,
            compressions: reader.vector::<1>().filter(|list| !list.is_empty())?,
            rest: reader.0,
        })
    }

    pub(in crate::sm) fn suites(&self) -> impl Iterator<Item = u16> {
        self.suites.iter().copied().map(u16::from_be_bytes)
    }

    /// `None` if they are malformed.
    pub(super) fn extensions(&self) -> Option<Extensions<'a>> {
        let mut found = Extensions {
            has_renegotiation_info: self.suites().any(|suite| suite == RENEGOTIATION_SIGNAL),
            ..Extensions::default()
        };
        if self.rest.is_empty() {
            return Some(found);
        }
        let mut reader = Reader(sole_vector::<2>(self.rest)?);
        while !reader.0.is_empty() {
            match (reader.array()?, reader.vector::<2>()?) {
                (SERVER_NAME, data) => {
                    let name = sole_vector::<2>(sole_vector::<2>(data)?.strip_prefix(&[0])?)?;
                    let name = str::from_utf8(name).ok();
                    found.server_name = name.filter(|name| DnsName::try_from(*name).is_ok());
                }
                (ALPN, data) => {
                    let mut names = Reader(sole_vector::<2>(data)?);
                    while !names.0.is_empty() {
                        found.protocols.push(names.vector::<1>()?);
                    }
                }
                (RENEGOTIATION_INFO, [0]) => found.has_renegotiation_info = true,
                (RENEGOTIATION_INFO, _) => return None,
                _ => {}
            }
        }
        Some(found)
    }
}

/// The body of a `ServerHello`. Its session ID is empty: sessions are not resumed.
pub(super) fn server_hello(
    random: &[u8; 32],
    suite: u16,
    protocol: Option<&str>,
    has_renegotiation_info: bool,
) -> Vec<u8> {
    let mut extensions = Vec::new();
    if has_renegotiation_info {
        extensions.extend(RENEGOTIATION_INFO);
        extensions.extend(vector::<2>(&[0]));
    }
    if let Some(protocol) = protocol {
        extensions.extend(ALPN);
        extensions.extend(vector::<2>(&vector::<2>(&vector::<1>(protocol.as_bytes()))));
    }
    let suite = suite.to_be_bytes();
    let mut body = [&TLCP_RECORD_VERSION[..], random, &[0], &suite, &[0]].concat();
    if !extensions.is_empty() {
        body.extend(vector::<2>(&extensions));
    }
    body
}

/// The server's certificates in the order of TLCP: for signing, for encryption, then their CAs.
pub(in crate::sm) fn certificate_list(
    signing: &[CertificateDer<'static>],
    encryption: &[CertificateDer<'static>],
) -> Vec<Vec<u8>> {
    let mut list = vec![vector::<3>(&signing[0]), vector::<3>(&encryption[0])];
    for authority in signing[1..].iter().chain(&encryption[1..]) {
        let entry = vector::<3>(authority);
        if !list.contains(&entry) {
            list.push(entry);
        }
    }
    list
}

/// The body of a `CertificateRequest`. It names no CAs if their names do not fit.
pub(super) fn certificate_request(authorities: &[DistinguishedName]) -> Vec<u8> {
    const ECDSA_SIGN: u8 = 64;
    let names = authorities.iter().flat_map(|it| vector::<2>(it.as_ref()));
    let mut names: Vec<u8> = names.collect();
    if names.len() > u16::MAX.into() {
        names.clear();
    }
    [vector::<1>(&[ECDSA_SIGN]), vector::<2>(&names)].concat()
}

/// The certificates in the body of a `Certificate` message.
pub(super) fn certificates(body: &[u8]) -> Option<Vec<CertificateDer<'_>>> {
    let (mut reader, mut found) = (Reader(sole_vector::<3>(body)?), Vec::new());
    while !reader.0.is_empty() {
        found.push(reader.vector::<3>()?.into());
    }
    Some(found)
}
