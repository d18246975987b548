//! The PROXY protocol, by which a load balancer reports the client's address.

mod binary;
mod text;

use std::net::SocketAddr;

use crate::ProxyError;

/// A header of the PROXY protocol, version 1 or 2. Everything in it is a view of the input.
///
/// The header is not authenticated, so only the proxy should be able to reach the port.
///
/// # Specification
///
/// "The PROXY protocol", versions 1 and 2, as published with `HAProxy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProxyHeader<'a> {
    /// Source and destination addresses.
    pub addresses: ProxyAddresses<'a>,
    /// The protocol that the client negotiated by TLS.
    pub alpn: Option<&'a [u8]>,
    /// The host name that the client requested, usually by SNI.
    pub authority: Option<&'a str>,
    /// The proxy's ID for the connection, at most 128 bytes.
    pub unique_id: Option<&'a [u8]>,
    /// The TLS between client and proxy, if there was any.
    pub tls: Option<ProxyTls<'a>>,
}

/// The ends of the connection between the client and the proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProxyAddresses<'a> {
    /// The proxy's own connection, such as a health check: use the transport's addresses.
    #[default]
    Local,
    /// Not specified: use the transport's addresses.
    Unknown,
    /// Over TCP or UDP.
    Internet {
        /// The client.
        source: SocketAddr,
        /// Where it connected to.
        destination: SocketAddr,
    },
    /// Over Unix domain sockets. Paths end before their first NUL byte.
    Unix {
        /// The client's path, mostly empty.
        source: &'a [u8],
        /// The path it connected to.
        destination: &'a [u8],
    },
}

/// The TLS connection that the proxy terminated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProxyTls<'a> {
    /// Whether the client came with a certificate, over this connection or the session it resumes.
    pub certificate_presented: bool,
    /// Whether the proxy verified that certificate. `false` without one.
    pub certificate_verified: bool,
    /// The common name in the certificate.
    pub common_name: Option<&'a str>,
    /// The version, such as `TLSv1.3`.
    pub version: Option<&'a str>,
    /// The cipher, such as `TLS_AES_128_GCM_SHA256`.
    pub cipher: Option<&'a str>,
}

impl<'a> ProxyHeader<'a> {
    /// Decodes the header at the start of a connection.
    ///
    /// Returns it with the number of bytes it took, behind which the client's own bytes begin, or
    /// `None` if `input` ends before the header does; call again with the same bytes plus more.
    ///
    /// # Errors
    ///
    /// As soon as the bytes can't become a header; see [`ProxyError`].
    pub fn decode(input: &'a [u8]) -> Result<Option<(Self, usize)>, ProxyError> {
        if input.starts_with(text::SIGNATURE) {
            return text::decode(input);
        }
        if input.starts_with(binary::SIGNATURE) {
            return binary::decode(input);
        }
        let begins = |signature: &[u8]| signature.starts_with(input);
        if begins(text::SIGNATURE) || begins(binary::SIGNATURE) {
            return Ok(None);
        }
        Err(ProxyError::Missing)
    }
}
