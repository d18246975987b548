//! What a `ClientHello` asks for that rustls does not report.

use std::borrow::Cow;
use std::iter;

use rustls::pki_types::ServerName;

use crate::TlsError;
use crate::direction::HEADER_BYTES;
use crate::reader::Reader;
use crate::record_limit::RecordLimit;

const SERVER_NAME: usize = 0;
const MAX_FRAGMENT_LENGTH: usize = 1;
const EC_POINT_FORMATS: usize = 11;
const SIGNATURE_ALGORITHMS: usize = 13;
const RECORD_SIZE_LIMIT: usize = 28;
const SUPPORTED_VERSIONS: usize = 43;
const PSK_KEY_EXCHANGE_MODES: usize = 45;

/// The cipher suite value that stands for an empty `renegotiation_info` (RFC 5746).
const RENEGOTIATION_SIGNAL: u16 = 0x00FF;

/// An unvalidated `ClientHello`. Malformed parts read as absent: the TLS library rejects them.
pub(crate) struct Offer<'a>(Cow<'a, [u8]>);

impl<'a> Offer<'a> {
    /// Reads the hello at the start of `records`. Allocates only if there are several records.
    pub(crate) fn new(records: &'a [u8]) -> Self {
        let mut reader = Reader(records);
        let mut bodies = iter::from_fn(|| {
            reader.array::<{ HEADER_BYTES - 2 }>()?;
            reader.vector::<2>()
        });
        let mut message = Cow::Borrowed(bodies.next().unwrap_or_default());
        for body in bodies {
            message.to_mut().extend_from_slice(body);
        }
        Self(message)
    }

    /// The cipher suites, in the client's order.
    pub(crate) fn suites(&self) -> impl Iterator<Item = u16> {
        let (suites, _) = self.lists().unwrap_or_default();
        suites.as_chunks().0.iter().copied().map(u16::from_be_bytes)
    }

    /// The smaller of `max_fragment_length` (RFC 6066) and `record_size_limit` (RFC 8449).
    pub(crate) fn record_limit(&self) -> RecordLimit {
        let requests = self.extensions().filter_map(|extension| match extension {
            (MAX_FRAGMENT_LENGTH, &[code @ 1..=4]) => Some(256_u16 << code),
            // In TLS 1.3 this limit includes the content type.
            (RECORD_SIZE_LIMIT, &[high, low]) => {
                Some(u16::from_be_bytes([high, low]).saturating_sub(1))
            }
            _ => None,
        });
        requests.min().map_or(RecordLimit::NONE, |bytes| {
            RecordLimit::new(bytes, !self.is_from_mbed_tls())
        })
    }

    /// The requested server name in lower case. An IP address counts as none, as in rustls.
    pub(crate) fn server_name(&self) -> Result<Option<Box<str>>, TlsError> {
        let Some((_, list)) = self.extensions().find(|(kind, _)| *kind == SERVER_NAME) else {
            return Ok(None);
        };
        // The name follows the length of the list and the name's type.
        let name = Reader(list.get(3..).unwrap_or_default()).vector::<2>();
        match ServerName::try_from(name.unwrap_or_default()) {
            Ok(ServerName::DnsName(name)) => Ok(Some(name.as_ref().to_ascii_lowercase().into())),
            Ok(_) => Ok(None),
            Err(_) => Err(TlsError::Protocol("the server name is invalid".to_owned())),
        }
    }

    /// Whether this is a TLS 1.3 hello of wolfSSL: it lists `psk_ke` before `psk_dhe_ke`, and
    /// both before its versions.
    pub(crate) fn is_from_wolfssl(&self) -> bool {
        self.extensions()
            .take_while(|(kind, _)| *kind != SUPPORTED_VERSIONS)
            .any(|extension| matches!(extension, (PSK_KEY_EXCHANGE_MODES, [2, 0, 1])))
    }

    /// Whether the request for a fragment length stands where Mbed TLS puts it.
    fn is_from_mbed_tls(&self) -> bool {
        let kinds = || self.extensions().map(|(kind, _)| kind);
        let mut neighbours = kinds().zip(kinds().skip(1));
        self.suites().last() == Some(RENEGOTIATION_SIGNAL)
            && neighbours.any(|pair| {
                matches!(
                    pair,
                    (EC_POINT_FORMATS | SIGNATURE_ALGORITHMS, MAX_FRAGMENT_LENGTH)
                )
            })
    }

    fn extensions(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let (_, extensions) = self.lists().unwrap_or_default();
        let mut reader = Reader(extensions);
        iter::from_fn(move || Some((reader.length::<2>()?, reader.vector::<2>()?)))
    }

    /// The encoded cipher suites and extensions.
    fn lists(&self) -> Option<(&[u8], &[u8])> {
        let mut reader = Reader(Reader(self.0.get(1..)?).vector::<3>()?);
        let _version_and_random = reader.array::<34>()?;
        let _session_id = reader.vector::<1>()?;
        let suites = reader.vector::<2>()?;
        let _compression_methods = reader.vector::<1>()?;
        Some((suites, reader.vector::<2>().unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hello in records of seven bytes.
    fn hello(extensions: &[u8]) -> Vec<u8> {
        let length = |bytes: &[u8]| u8::try_from(bytes.len()).unwrap();
        let fields = [0, 0, 2, 0, 0x2F, 1, 0, 0, length(extensions)];
        let body = [&[3; 34][..], &fields, extensions].concat();
        let message = [&[1, 0, 0, length(&body)], &body[..]].concat();
        let record = |piece: &[u8]| [&[22, 3, 3, 0, length(piece)], piece].concat();
        message.chunks(7).flat_map(record).collect()
    }

    #[test]
    fn the_smallest_valid_request_limits_records() {
        for (extensions, bytes) in [
            (&[][..], 16384),
            (&[0, 1, 0, 1, 1], 512),
            (&[0, 1, 0, 1, 4], 4096),
            (&[0, 1, 0, 1, 200], 16384),
            (&[0, 28, 0, 2, 0, 0], 63),
            (&[0, 28, 0, 2, 255, 255], 16384),
            (&[0, 1, 0, 1, 4, 0, 28, 0, 2, 2, 1], 512),
            (&[0, 28, 0, 9, 2], 16384),
        ] {
            let limit = Offer::new(&hello(extensions)).record_limit();
            assert_eq!(limit.bytes(), bytes, "{extensions:?}");
        }
    }

    #[test]
    fn a_truncated_hello_offers_nothing() {
        let hello = hello(&[0, 1, 0, 1, 1]);
        assert!(Offer::new(&hello).suites().eq([0x2F]));
        for size in 0..hello.len() {
            assert_eq!(Offer::new(&hello[..size]).suites().count(), 0);
        }
    }
}
