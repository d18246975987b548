//! Finds the master through Sentinel, and notices a failover.

use core::time::Duration;

use redis::{RedisResult, cmd};
use tokio::time::{sleep, timeout};

use super::link::{Address, Link, Login, NODE_TIMEOUT, message};
use crate::servers::address;

/// The former master takes writes for seconds after a planned failover, and then discards them.
/// Polling bounds that loss, and unlike a subscription cannot miss the event.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The sentinels of one master.
#[derive(Clone)]
pub(super) struct Sentinels {
    pub(super) addresses: Vec<Address>,
    pub(super) login: Login,
    pub(super) master_name: String,
}

impl Sentinels {
    /// The master according to the first sentinel that knows it, and the connection to that sentinel.
    pub(super) async fn master(&self) -> Result<(Address, Link), String> {
        let mut problems = Vec::new();
        for sentinel in &self.addresses {
            let answer = timeout(NODE_TIMEOUT, async {
                let link = self.login.dial(sentinel).await?;
                self.ask(&link).await.map(|master| (master, link))
            });
            let problem = match answer.await {
                Ok(Ok((Some(master), link))) => return Ok((master, link)),
                Ok(Ok((None, _))) => "no master has this name".to_owned(),
                Ok(Err(error)) => message(&error),
                Err(_) => "timed out".to_owned(),
            };
            let sentinel = address(&sentinel.0, sentinel.1);
            problems.push(format!("sentinel {sentinel}: {problem}"));
        }
        Err(problems.join("; "))
    }

    /// Returns when a sentinel names another server than `master`. `link` is asked first.
    pub(super) async fn failover(&self, master: &Address, mut link: Link) {
        loop {
            sleep(POLL_INTERVAL).await;
            let named = if let Ok(Ok(Some(named))) = timeout(NODE_TIMEOUT, self.ask(&link)).await {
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

    async fn ask(&self, link: &Link) -> RedisResult<Option<Address>> {
        let mut request = cmd("SENTINEL");
        request
            .arg("get-master-addr-by-name")
            .arg(&self.master_name);
        link.query(&request).await
    }
}
