//! Finds the master through Sentinel, and notices a failover.

use broker_values::{Address, authority};
use redis::cmd;
use tokio::time::{sleep, timeout};

use super::Discovery;
use super::link::{Handshake, Link, message};

/// The sentinels of one master. The library's Sentinel client has no timeouts.
#[derive(Clone)]
pub(super) struct Sentinels {
    pub(super) addresses: Vec<Address>,
    pub(super) handshake: Handshake,
    pub(super) discovery: Discovery,
    pub(super) master_name: String,
}

impl Sentinels {
    /// The master according to the first sentinel that knows it, and the connection to that sentinel.
    pub(super) async fn master(&self) -> Result<(Address, Link), String> {
        let mut problems = Vec::new();
        for sentinel in &self.addresses {
            let answer = timeout(self.discovery.node_timeout, async {
                let link = self.handshake.connect(sentinel).await?;
                self.query_master(&link).await.map(|master| (master, link))
            });
            let problem = match answer.await {
                Ok(Ok((Some(master), link))) => return Ok((master, link)),
                Ok(Ok((None, _))) => format!("knows no master `{}`", self.master_name),
                Ok(Err(error)) => error,
                Err(_) => "timed out".to_owned(),
            };
            let sentinel = authority(&sentinel.0, sentinel.1);
            problems.push(format!("sentinel {sentinel}: {problem}"));
        }
        Err(problems.join("; "))
    }

    /// Returns when a sentinel names another server than `master`. `link` is asked first.
    pub(super) async fn failover(&self, master: &Address, mut link: Link) {
        loop {
            sleep(self.discovery.poll_interval).await;
            let named = if let Ok(Ok(Some(named))) =
                timeout(self.discovery.node_timeout, self.query_master(&link)).await
            {
                named
            } else if let Ok((named, other)) = self.master().await {
                link = other;
                named
            } else {
                // While no sentinel answers, the known master stays in use.
                continue;
            };
            if named != *master {
                return;
            }
        }
    }

    async fn query_master(&self, link: &Link) -> Result<Option<Address>, String> {
        let mut request = cmd("SENTINEL");
        request
            .arg("get-master-addr-by-name")
            .arg(&self.master_name);
        link.query(&request).await.map_err(|error| message(&error))
    }
}
