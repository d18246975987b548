//! `ssl_options`: the TLS of a listener.

use crate::field::section;
use crate::value::{Interval, List, PskFormat, TicketKeys, TlsVersion, Verify};

section! {
    /// TLS, for listeners of the kinds `ssl`, `wss` and `quic`. Files are PEM, and read again when they change, for
    /// new connections.
    pub struct SslOptionsConfig {
        /// Server certificate (PEM), followed by its intermediate CAs. Changed files are reloaded and apply to new connections.
        certfile: String = "",
        /// Private key (PEM) of the certificate.
        keyfile: String = "",
        /// File with the passwords of encrypted private keys, including those in `sni`: one per line, tried in order.
        password_file: String = "",
        /// OCSP response (DER) to staple to the certificate.
        ocsp_file: String = "",
        /// OCSP responder from which the broker fetches and renews the stapled response: an `http://` URL, or `auto` for the one named in
        /// the certificate. `certfile` must include the issuer's certificate.
        ocsp_responder: String = "",
        /// Additional certificates, selected by SNI. A client gets the first whose names match, or else the listener's own.
        sni: Vec<SniConfig>,
        /// File of `identity:key` lines for TLS with pre-shared keys (TLS-PSK). A PSK listener uses no certificates.
        psk_file: String = "",
        /// How the keys in `psk_file` are written: `hex` as in Mosquitto, or `text` as in EMQX, where the
        /// characters themselves are the key.
        psk_format: PskFormat = "hex",
        /// CA bundle (PEM) used to verify client certificates.
        cacertfile: String = "",
        /// Client certificate verification. `verify_peer` enables mutual TLS (`mTLS`) and requires `cacertfile`.
        verify: Verify = "verify_none",
        /// With `verify = verify_peer`, refuse clients that present no certificate.
        fail_if_no_peer_cert: bool = "true",
        /// Maximum number of intermediate CAs in a client's certificate chain.
        depth: u8 = "10"; in "0..100",
        /// Certificate revocation lists (CRLs) of all CAs. If any is set, a client whose certificate no CRL covers is refused.
        crlfiles: List<String> = "",
        /// Download CRLs from the distribution points in client certificates, in addition to `crlfiles`. A client is refused until its CRL
        /// is available. Requires `verify = verify_peer`.
        enable_crl_check: bool = "false",
        /// The cache of downloaded CRLs.
        crl_cache: CrlCacheConfig,
        /// Key log file for decrypting captured traffic with Wireshark. The secrets of all connections are appended to it, so anyone who
        /// can read it can decrypt their traffic. Empty: disabled.
        sslkeylogfile: String = "",
        /// Enabled TLS versions.
        versions: List<TlsVersion> = "tlsv1.3, tlsv1.2",
        /// Cipher suites by IANA name, in order of preference. Empty: all secure suites. Suites with CBC or RSA key exchange, for old
        /// modems, are enabled only by naming them.
        ciphers: List<String> = "",
        /// ALPN protocols to accept besides the listener's own, such as `x-amzn-mqtt-ca`. A client that offers only others is refused.
        /// `"*"` disables ALPN, so that no client is refused for it; QUIC does not allow that.
        alpn_protocols: List<String> = "",
        /// TLS session resumption with tickets: `disabled`, with rotating keys that all nodes share and that survive a restart
        /// (`shared`), with keys private to this process (`own_keys`), or with the keys in `ticket_keyfile` (`key_file`).
        session_tickets: TicketKeys = "own_keys",
        /// Lifetime of a session ticket.
        ticket_lifetime: Interval = "6h"; in "1m..7d",
        /// File of session ticket keys for `session_tickets = key_file`, shared by brokers that accept each other's tickets: one
        /// hexadecimal key of at least 32 bytes per line. The first key encrypts new tickets.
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
    /// The cache of downloaded CRLs, in `node.data_dir`.
    pub struct CrlCacheConfig {
        /// Refresh interval of downloaded CRLs, and so the longest delay until a revocation applies. While its distribution point is
        /// unreachable, a CRL is used until it expires.
        refresh_interval: Interval = "15m"; in "1m..7d",
        /// Maximum number of downloaded CRLs. Clients whose certificates need further ones are refused.
        capacity: u32 = "100"; in "1..10000",
    }
}

section! {
    /// A certificate selected by SNI.
    pub struct SniConfig {
        /// Certificate (PEM), followed by its intermediate CAs.
        certfile: String = "",
        /// Private key (PEM) of the certificate.
        keyfile: String = "",
        /// OCSP response (DER) to staple to the certificate.
        ocsp_file: String = "",
        /// OCSP responder for this certificate; see `ssl_options.ocsp_responder`.
        ocsp_responder: String = "",
    }
}
