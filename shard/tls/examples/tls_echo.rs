//! An echo server over TLS, one client at a time, to try other people's clients with.
//!
//! ```sh
//! scripts/dev-certs /tmp/certs
//! cargo run -p shard-tls --example tls_echo -- /tmp/certs
//! ```
//!
//! It says which port it has, and how to reach it. After `dev-certs --sm` it also serves RFC 8998 and TLCP.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "an example drives real sockets and speaks to a person"
)]

#[path = "../tests/tls/echo.rs"]
mod echo;

use std::net::TcpListener;
use std::path::PathBuf;
use std::time::SystemTime;

use shard_tls::{
    CertificateFiles, ClientAuthorities, ClientCertificates, SmSettings, TlsAcceptor, TlsSettings,
};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = std::env::args()
        .nth(1)
        .ok_or("name the folder of scripts/dev-certs")?;
    let folder = PathBuf::from(folder);
    let mut settings = TlsSettings::new(CertificateFiles {
        chain: folder.join("server.pem"),
        key: folder.join("server.key"),
        staple: shard_tls::Staple::None,
    });
    settings.client_certificates = ClientCertificates::Optional(ClientAuthorities {
        roots: vec![folder.join("ca.pem")],
        revocation_lists: Vec::new(),
        chain_depth_max: 0,
    });
    let pair = |name: &str| CertificateFiles {
        chain: folder.join(format!("{name}.pem")),
        key: folder.join(format!("{name}.key")),
        staple: shard_tls::Staple::None,
    };
    settings.sm = folder.join("sm-ca.pem").exists().then(|| SmSettings {
        signing: pair("sm-sign"),
        encryption: Some(pair("sm-enc")),
        roots: vec![folder.join("sm-ca.pem")],
        only: false,
    });
    let acceptor = TlsAcceptor::new(&settings, SystemTime::now())?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!(
        "openssl s_client -connect {} -CAfile {}",
        listener.local_addr()?,
        folder.join("ca.pem").display()
    );
    for stream in listener.incoming() {
        match echo::serve(&acceptor, &mut stream?) {
            Ok(Ok(peer)) => println!("{peer:?}"),
            Ok(Err(error)) => println!("{error}"),
            Err(error) => println!("socket: {error}"),
        }
    }
    Ok(())
}
