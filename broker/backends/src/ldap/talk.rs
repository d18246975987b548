//! A connection to a directory, over which one thing is said at a time.

use bytes::BytesMut;
use ldap3_proto::LdapCodec;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindRequest, LdapExtendedRequest, LdapMsg, LdapOp, LdapResult, LdapResultCode,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;
use tokio_util::codec::{Decoder as _, Encoder as _};

use super::refusal;
use crate::failure::Failure;
use crate::service::{LdapServer, Secrecy};
use crate::stream::{Stream, broken, dial, secure, strange};

/// Largest message that is read, bytes. More: the connection ends.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// Parts of a message within each other. An entry has five.
const DEPTH_MAX: usize = 16;

/// Bytes for which there is room when more are read.
const READ_BYTES: usize = 4 << 10;

/// RFC 4511 section 4.14.1.
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";

/// A connection. After a failure nothing more can be said over it.
pub(super) struct Talk {
    stream: Box<dyn Stream>,
    codec: LdapCodec,
    unread: BytesMut,
    /// The number of what was said last.
    number: i32,
}

impl Talk {
    /// Connects, with TLS if the server is spoken with over that.
    pub(super) async fn open(
        server: &LdapServer,
        tls: Option<&TlsConnector>,
    ) -> Result<Self, Failure> {
        let mut talk = Self {
            stream: dial(&server.host, server.port).await?,
            codec: LdapCodec::new(Some(MESSAGE_BYTES_MAX), Some(DEPTH_MAX)),
            unread: BytesMut::new(),
            number: 0,
        };
        if matches!(server.secrecy, Secrecy::StartTls(_)) {
            talk.start_tls().await?;
        }
        if let Some(tls) = tls {
            talk.stream = secure(talk.stream, tls, &server.host).await?;
        }
        Ok(talk)
    }

    /// Has the server expect TLS from here on.
    async fn start_tls(&mut self) -> Result<(), Failure> {
        let wish = LdapExtendedRequest {
            name: START_TLS.to_owned(),
            value: None,
        };
        self.say(LdapOp::ExtendedRequest(wish)).await?;
        let LdapOp::ExtendedResponse(said) = self.hear().await? else {
            return Err(strange());
        };
        if said.res.code != LdapResultCode::Success {
            let why = format!("STARTTLS failed: {}", refusal(&said.res));
            return Err(Failure::Transport(why));
        }
        // Whoever stands between could have said it, and it would count as the server's word.
        if !self.unread.is_empty() {
            return Err(strange());
        }
        Ok(())
    }

    /// Logs in; what the server says to that.
    pub(super) async fn bind(&mut self, name: &str, password: &str) -> Result<LdapResult, Failure> {
        let wish = LdapBindRequest {
            version: 3,
            dn: name.to_owned(),
            cred: LdapBindCred::Simple(password.to_owned()),
        };
        self.say(LdapOp::BindRequest(wish)).await?;
        let LdapOp::BindResponse(said) = self.hear().await? else {
            return Err(strange());
        };
        Ok(said.res)
    }

    pub(super) async fn say(&mut self, what: LdapOp) -> Result<(), Failure> {
        // Zero is the server's own.
        self.number = self.number.checked_add(1).unwrap_or(1);
        let mut bytes = BytesMut::new();
        let message = LdapMsg::new(self.number, what);
        self.codec.encode(message, &mut bytes).map_err(broken)?;
        self.stream.write_all(&bytes).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)
    }

    /// The next answer to what was said last.
    pub(super) async fn hear(&mut self) -> Result<LdapOp, Failure> {
        loop {
            if let Some(message) = self.codec.decode(&mut self.unread).map_err(broken)? {
                // Without being asked it says only that it hangs up, RFC 4511 section 4.4.1.
                let is_answer = message.msgid == self.number;
                return is_answer.then_some(message.op).ok_or_else(strange);
            }
            self.unread.reserve(READ_BYTES);
            if self
                .stream
                .read_buf(&mut self.unread)
                .await
                .map_err(broken)?
                == 0
            {
                return Err(broken("the connection is closed"));
            }
        }
    }
}
