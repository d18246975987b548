//! The HTTP client that downloads CRLs and OCSP responses.

use core::time::Duration;
use std::sync::LazyLock;

use anyhow::bail;
use broker_net::Trust;
use broker_net::http::agent;
use ureq::http::{Response, header};
use ureq::{Agent, Body, Proxy, RequestBuilder};

/// Time limit of a request, redirects included.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Redirects that a download follows. More: it fails.
const REDIRECTS_MAX: u32 = 10;

/// Verifies HTTPS servers against the system's CA store. Keeps no idle connections.
static AGENT: LazyLock<Agent> = LazyLock::new(|| agent(&Trust::system_roots(), 0));

/// Downloads at most `bytes_max` bytes, following redirects. Blocks.
pub(crate) fn get(url: &str, bytes_max: u64) -> anyhow::Result<Vec<u8>> {
    body(configure(AGENT.get(url), REDIRECTS_MAX).call()?, bytes_max)
}

/// Sends `content` and reads at most `bytes_max` bytes. A redirect is an error, because following
/// it would drop the content. Blocks.
pub(crate) fn post(
    url: &str,
    content_type: &str,
    content: &[u8],
    bytes_max: u64,
) -> anyhow::Result<Vec<u8>> {
    let request = configure(AGENT.post(url), 0).content_type(content_type);
    body(request.send(content)?, bytes_max)
}

fn configure<B>(request: RequestBuilder<B>, redirects_max: u32) -> RequestBuilder<B> {
    let config = request.config().timeout_global(Some(TIMEOUT));
    // A public CA is often reachable through a proxy only.
    let config = config.proxy(Proxy::try_from_env());
    config.max_redirects(redirects_max).build()
}

fn body(mut response: Response<Body>, bytes_max: u64) -> anyhow::Result<Vec<u8>> {
    let status = response.status();
    match response.headers().get(header::LOCATION) {
        _ if status.is_success() => {}
        Some(location) => bail!("HTTP status {status}: redirect to {location:?} not followed"),
        None => bail!("HTTP status {status}"),
    }
    let body = response.body_mut().with_config().limit(bytes_max);
    Ok(body.read_to_vec()?)
}
