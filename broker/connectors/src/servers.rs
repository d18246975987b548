//! Lists of server addresses.

use crate::Error;
use crate::setting::host_and_port;

/// The hosts and ports in the comma-separated setting `key`. There is at least one.
pub(crate) fn servers(key: &str, list: &str, port: u16) -> Result<Vec<(String, u16)>, Error> {
    let all = list.split(',').map(|server| host_and_port(server, port));
    all.collect::<Result<_, _>>()
        .map_err(|error| Error::new(key, error))
}

/// `host:port`, with brackets around an IPv6 address.
pub(crate) fn address(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
