//! TLS for the API client. It connects by IP address, so it pins the certificate from the broker's
//! configuration instead of verifying a host name.

use core::fmt;
use core::net::IpAddr;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, SignatureScheme, StreamOwned,
};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport,
    TransportAdapter,
};

/// The certificate that the broker must present.
#[derive(Debug)]
pub(super) enum CertificatePin {
    /// Any certificate: loopback traffic cannot be intercepted from the network.
    Any,
    /// Exactly this one. `None` if the file is unreadable, which fails every handshake.
    Only(Option<CertificateDer<'static>>),
}

impl CertificatePin {
    /// The server's own certificate, which is the first in its file.
    pub(super) fn first_of(file: &Path) -> Self {
        let chain = shard_tls::read_certificates(file);
        Self::Only(chain.into_iter().flatten().next())
    }
}

/// A `ureq` connector that adds TLS for `https` URLs.
pub(super) struct BrokerTls {
    address: IpAddr,
    config: Arc<ClientConfig>,
}

impl BrokerTls {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; see ADR 17"
    )]
    pub(super) fn new(address: IpAddr, pin: CertificatePin) -> Self {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = Verifier(pin);
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider has what TLS 1.2 and 1.3 need")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        Self {
            address,
            config: Arc::new(config),
        }
    }
}

impl<In: Transport> Connector<In> for BrokerTls {
    type Out = Either<In, TlsTransport<In>>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(transport) = chained else {
            return Ok(None);
        };
        if !details.needs_tls() {
            return Ok(Some(Either::A(transport)));
        }
        let name = ServerName::from(self.address);
        let mut connection = ClientConnection::new(Arc::clone(&self.config), name)?;
        let mut socket = TransportAdapter::new(transport, Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        connection.complete_io(&mut socket)?;
        let (input, output) = (
            details.config.input_buffer_size(),
            details.config.output_buffer_size(),
        );
        Ok(Some(Either::B(TlsTransport {
            buffers: LazyBuffers::new(input, output),
            stream: StreamOwned::new(connection, socket),
        })))
    }
}

/// A connection with TLS.
pub(super) struct TlsTransport<T: Transport> {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter<T>>,
}

impl<T: Transport> Transport for TlsTransport<T> {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let output = self.buffers.output().get(..amount).unwrap_or_default();
        Ok(self.stream.write_all(output)?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

/// Checks the pin, and the handshake signature that proves possession of the key.
#[derive(Debug)]
struct Verifier(CertificatePin);

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let why = match &self.0 {
            CertificatePin::Any => return Ok(ServerCertVerified::assertion()),
            CertificatePin::Only(Some(pin)) if pin == certificate => {
                return Ok(ServerCertVerified::assertion());
            }
            CertificatePin::Only(Some(_)) => "presents a certificate that differs from",
            CertificatePin::Only(None) => "can't be verified without the certificate in",
        };
        let why = format!("the broker {why} `api.ssl_options.certfile`");
        Err(Error::General(why))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        shard_tls::verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        shard_tls::verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        shard_tls::signature_schemes()
    }
}

impl fmt::Debug for BrokerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BrokerTls").field(&self.address).finish()
    }
}

impl<T: Transport> fmt::Debug for TlsTransport<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = self.stream.sock.inner();
        f.debug_tuple("Secured").field(&inner).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::net::TcpListener;
    use std::thread;

    use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
    use rustls::{ServerConfig, ServerConnection};

    use super::*;
    use crate::broker::agent;

    #[test]
    #[expect(deprecated, reason = "as above")]
    #[expect(clippy::disallowed_methods, reason = "the test server needs a thread")]
    fn the_pinned_certificate_is_accepted_regardless_of_its_name() {
        let generate = || rcgen::generate_simple_self_signed(["broker.example.org".to_owned()]);
        let (own, other) = (generate().unwrap(), generate().unwrap());
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: String| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let chain = format!("{}{}", own.cert.pem(), other.cert.pem());
        let (chain, wrong) = (file("chain", chain), file("wrong", other.cert.pem()));
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], PrivateKeyDer::from(key));
        let config = Arc::new(config.unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for socket in listener.incoming() {
                let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
                let stream = StreamOwned::new(connection, socket.unwrap());
                let mut stream = BufReader::new(stream);
                // A client that rejected the certificate sends no request.
                let lines = stream.by_ref().lines().map_while(Result::ok);
                if lines.take_while(|line| !line.is_empty()).count() > 0 {
                    let reply = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi";
                    stream.get_mut().write_all(reply).unwrap();
                }
            }
        });
        let request = |pin: CertificatePin| {
            let agent = agent(BrokerTls::new(address.ip(), pin));
            let reply = agent.get(format!("https://{address}/")).call();
            let reply = reply.and_then(|mut reply| reply.body_mut().read_to_string());
            reply.map_err(|error| error.to_string())
        };
        assert_eq!(request(CertificatePin::Any).as_deref(), Ok("hi"));
        assert_eq!(
            request(CertificatePin::first_of(&chain)).as_deref(),
            Ok("hi")
        );
        let refused = request(CertificatePin::first_of(&wrong)).unwrap_err();
        assert!(refused.contains("a certificate that differs"), "{refused}");
        let refused = request(CertificatePin::first_of(&folder.path().join("none")));
        assert!(refused.unwrap_err().contains("can't be verified"));
    }
}
