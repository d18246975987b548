//! An LDAP connection with one outstanding request at a time.

use std::sync::Arc;

use broker_net::dial;
use bytes::BytesMut;
use ldap3_proto::LdapCodec;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindRequest, LdapExtendedRequest, LdapMsg, LdapOp, LdapResult, LdapResultCode,
};
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_util::codec::{Decoder as _, Encoder as _};

use super::describe_result;
use crate::failure::{Failure, transport_failure, unexpected_response};
use crate::service::{LdapServer, TlsMode};

/// Maximum size of a received message, in bytes. A larger one ends the connection.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// Maximum BER nesting depth. A search result entry needs five levels.
const DEPTH_MAX: usize = 16;

/// Buffer space reserved before each read, in bytes.
const READ_BYTES: usize = 4 << 10;

/// RFC 4511 section 4.14.1.
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";

/// A TCP or TLS stream.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An LDAP connection. It must not be used after a failure.
pub(super) struct LdapConnection {
    stream: Box<dyn Stream>,
    codec: LdapCodec,
    unread: BytesMut,
    /// The message ID of the last request.
    message_id: i32,
}

impl LdapConnection {
    /// Connects, and sets up TLS if it is configured.
    pub(super) async fn open(
        server: &LdapServer,
        tls: Option<Arc<ClientConfig>>,
    ) -> Result<Self, Failure> {
        let stream = dial::tcp(&server.host, server.port).await;
        let mut connection = Self {
            stream: Box::new(stream.map_err(Failure::Transport)?),
            codec: LdapCodec::new(Some(MESSAGE_BYTES_MAX), Some(DEPTH_MAX)),
            unread: BytesMut::new(),
            message_id: 0,
        };
        if matches!(server.tls_mode, TlsMode::StartTls(_)) {
            connection.start_tls().await?;
        }
        if let Some(tls) = tls {
            let stream = dial::tls(connection.stream, tls, &server.host).await;
            connection.stream = Box::new(stream.map_err(Failure::Transport)?);
        }
        Ok(connection)
    }

    /// Performs the STARTTLS exchange that precedes the TLS handshake.
    async fn start_tls(&mut self) -> Result<(), Failure> {
        let request = LdapExtendedRequest {
            name: START_TLS.to_owned(),
            value: None,
        };
        self.send(LdapOp::ExtendedRequest(request)).await?;
        let LdapOp::ExtendedResponse(response) = self.receive().await? else {
            return Err(unexpected_response());
        };
        if response.res.code != LdapResultCode::Success {
            let reason = format!("STARTTLS failed: {}", describe_result(&response.res));
            return Err(Failure::Transport(reason));
        }
        // A man in the middle could inject plaintext here, which would later be read as if it had come over TLS.
        if !self.unread.is_empty() {
            return Err(unexpected_response());
        }
        Ok(())
    }

    /// Performs a simple bind and returns the server's result.
    pub(super) async fn bind(&mut self, name: &str, password: &str) -> Result<LdapResult, Failure> {
        let request = LdapBindRequest {
            version: 3,
            dn: name.to_owned(),
            cred: LdapBindCred::Simple(password.to_owned()),
        };
        self.send(LdapOp::BindRequest(request)).await?;
        let LdapOp::BindResponse(response) = self.receive().await? else {
            return Err(unexpected_response());
        };
        Ok(response.res)
    }

    pub(super) async fn send(&mut self, operation: LdapOp) -> Result<(), Failure> {
        // ID 0 is reserved for unsolicited notifications.
        self.message_id = self.message_id.checked_add(1).unwrap_or(1);
        let mut bytes = BytesMut::new();
        let message = LdapMsg::new(self.message_id, operation);
        self.codec
            .encode(message, &mut bytes)
            .map_err(transport_failure)?;
        self.stream
            .write_all(&bytes)
            .await
            .map_err(transport_failure)?;
        self.stream.flush().await.map_err(transport_failure)
    }

    /// Reads the next response to the last request.
    pub(super) async fn receive(&mut self) -> Result<LdapOp, Failure> {
        loop {
            if let Some(message) = self
                .codec
                .decode(&mut self.unread)
                .map_err(transport_failure)?
            {
                // The only unsolicited notification is the Notice of Disconnection (RFC 4511 section 4.4.1).
                let is_expected = message.msgid == self.message_id;
                return is_expected
                    .then_some(message.op)
                    .ok_or_else(unexpected_response);
            }
            self.unread.reserve(READ_BYTES);
            if self
                .stream
                .read_buf(&mut self.unread)
                .await
                .map_err(transport_failure)?
                == 0
            {
                return Err(transport_failure("the connection is closed"));
            }
        }
    }
}
