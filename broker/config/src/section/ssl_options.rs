//! `ssl_options`: the TLS of a listener.

use crate::field::section;
use crate::value::{Interval, List, PskFormat, TicketKeys, TlsVersion, Verify};

section! {
    /// TLS, for listeners of the kinds `ssl`, `wss` and `quic`. Files are PEM, and read again when they change, for
    /// new connections.
    pub struct SslOptionsConfig {
        /// The server's certificate, then those that lead from it to a root.
        certfile: String = "",
        /// Its private key.
        keyfile: String = "",
        /// Holds the passwords of private keys that have any, those in `sni` included: one in a line, tried in turn.
        password_file: String = "",
        /// A response of the issuer's OCSP responder (DER), given to clients with the certificate.
        ocsp_file: String = "",
        /// Where the broker fetches such responses by itself, before each ends: `auto` for the responder that the
        /// certificate names, or its address (`http://...`). The issuer's certificate must follow in `certfile`.
        ocsp_responder: String = "",
        /// Further certificates for clients that ask for other host names. A client gets the first whose
        /// names match, or the listener's own.
        sni: Vec<SniConfig>,
        /// Keys that clients have in common with the server, instead of all certificates (PSK): a file of
        /// `identity:key` lines.
        psk_file: String = "",
        /// How the keys in `psk_file` are written: `hex` as in Mosquitto, or `text` as in EMQX, where the
        /// characters themselves are the key.
        psk_format: PskFormat = "hex",
        /// Certificates of the authorities that sign clients' certificates.
        cacertfile: String = "",
        /// Whether clients' certificates are looked at: `verify_peer` needs `cacertfile`.
        verify: Verify = "verify_none",
        /// Whether a client without a certificate is refused, if certificates are looked at.
        fail_if_no_peer_cert: bool = "true",
        /// Certificates at the most between a client's own and an authority.
        depth: u8 = "10"; in "0..100",
        /// Revoked certificates (CRLs) of all authorities; with any, a client whose certificate none of them
        /// covers is refused.
        crlfiles: List<String> = "",
        /// Whether such lists are fetched from where clients' certificates name them, beside those in `crlfiles`. A client whose list is
        /// not there yet is refused, and can come in once it is. Needs `verify = verify_peer`.
        enable_crl_check: bool = "false",
        /// Lists that were fetched.
        crl_cache: CrlCacheConfig,
        /// For a look at recorded traffic with Wireshark: a file that the secrets of all connections are appended to. Whoever has it can
        /// read what clients send. Empty: there is none.
        sslkeylogfile: String = "",
        /// Versions that are spoken.
        versions: List<TlsVersion> = "tlsv1.3, tlsv1.2",
        /// Cipher suites by their IANA names, the most wanted first; empty: all that are secure.
        ciphers: List<String> = "",
        /// Whether clients may come back without a whole handshake.
        session_tickets: TicketKeys = "own_keys",
        /// Time within which they may.
        ticket_lifetime: Interval = "6h"; in "1m..7d",
        /// The secrets of tickets, for several machines that take each other's: one of 32 bytes or more in a
        /// line, in hexadecimal; the first makes tickets. For `session_tickets = key_file`.
        ticket_keyfile: String = "",
        /// Chinese national cryptography (SM2, SM3, SM4), for `ssl` and `wss` listeners.
        sm: SmConfig,
    }
}

section! {
    /// Chinese national cryptography: TLS 1.3 with RFC 8998, and TLCP (GB/T 38636), on the same port as ordinary TLS.
    pub struct SmConfig {
        /// SM2 signing certificate (PEM), followed by its intermediate CAs. Enables RFC 8998.
        sign_certfile: String = "",
        /// Private key of the signing certificate.
        sign_keyfile: String = "",
        /// SM2 encryption certificate (PEM). Enables TLCP.
        enc_certfile: String = "",
        /// Private key of the encryption certificate.
        enc_keyfile: String = "",
        /// CA bundle (PEM) used to verify SM2 client certificates with `verify = verify_peer`. Empty: `ssl_options.cacertfile`.
        cacertfile: String = "",
        /// Refuse clients of ordinary TLS.
        only: bool = "false",
    }
}

impl SslOptionsConfig {
    /// Whether any key of `sm` is set.
    #[must_use]
    pub fn has_sm(&self) -> bool {
        let sm = &self.sm;
        let files = [
            &sm.sign_certfile,
            &sm.sign_keyfile,
            &sm.enc_certfile,
            &sm.enc_keyfile,
            &sm.cacertfile,
        ];
        sm.only || files.iter().any(|file| !file.is_empty())
    }

    /// Whether clients of ordinary TLS are served with `certfile`: not with pre-shared keys, nor on a listener for SM alone.
    #[must_use]
    pub fn uses_certfile(&self) -> bool {
        let is_absent = self.certfile.is_empty() && self.keyfile.is_empty() && self.sni.is_empty();
        let is_sm_alone = self.sm.only || (self.has_sm() && is_absent);
        self.psk_file.is_empty() && !is_sm_alone
    }
}

section! {
    /// Revocation lists that were fetched. They are in `node.data_dir`, and count until they end, whether their authority can be reached or not.
    pub struct CrlCacheConfig {
        /// How often each is fetched again. What an authority revokes counts that much later at the most.
        refresh_interval: Interval = "15m"; in "1m..7d",
        /// Lists at the most. Clients whose certificates name others are refused.
        capacity: u32 = "100"; in "1..10000",
    }
}

section! {
    /// A certificate for clients that ask for its host names.
    pub struct SniConfig {
        /// The certificate, then those that lead from it to a root.
        certfile: String = "",
        /// Its private key.
        keyfile: String = "",
        /// A response of the issuer's OCSP responder (DER), given to clients with the certificate.
        ocsp_file: String = "",
        /// Where such responses are fetched, as `ssl_options.ocsp_responder` says it.
        ocsp_responder: String = "",
    }
}
