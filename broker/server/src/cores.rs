//! Assigns CPUs to shards.

use anyhow::{Context as _, bail};
use broker_config::value::{Auto, CpuList};
use broker_config::{Config, NodeConfig};
use tracing::warn;

/// By default, one CPU in this many is reserved for the kernel, the store and the control plane.
const PROCESSORS_PER_RESERVED: usize = 16;

/// The memory budget for each default hashing thread, of which an Argon2id hash takes 19 MiB.
const BYTES_PER_HASH_THREAD: u64 = 256 << 20;

/// The upper end of `authentication_settings.threads`. Further CPUs hash no passwords.
const HASH_THREADS_MAX: usize = 64;

/// The variable with the number of CPUs that a container without a quota has requested. Its cgroup has only a relative weight.
const CPU_REQUEST: &str = "SKEIN_CPU_REQUEST";

/// The CPUs of the shards.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// The processor of each shard, in the order of the shards.
    pub(crate) shards: Vec<usize>,
    /// CPUs without a shard, to which lightly loaded shards may move. Empty if `node.cpus` is set.
    pub(crate) free: Vec<usize>,
    /// Whether shards are pinned to their processors.
    pub(crate) is_pinned: bool,
    /// How many CPUs idle-priority threads can keep busy without delaying the shards.
    pub(crate) idle_cpus: usize,
}

/// [`assign`] for this process, within its cgroup's CPU quota, or else its [`CPU_REQUEST`]. To be called on a thread that is not pinned.
pub(crate) fn assign_here(config: &Config) -> anyhow::Result<Assignment> {
    let available = shard_runtime::available_cores();
    // The standard library reads the quotas of cgroup v1 and v2, ancestors included, and rounds down.
    let usable = std::thread::available_parallelism().map_or(usize::MAX, usize::from);
    let quota = (usable < available.len()).then_some(usable);
    let request = std::env::var(CPU_REQUEST).ok();
    let request = request.map(|text| requested(&text, available.len()));
    let quota = quota.or(request.transpose()?);
    Ok(assign(config, &available)?.with_quota(quota, &config.node))
}

/// Parses a CPU request into a quota. Kubernetes gives 0 for a pod without a request, which shares all `available` CPUs.
fn requested(text: &str, available: usize) -> anyhow::Result<usize> {
    let cpus = text.parse::<usize>();
    match cpus.with_context(|| format!("{CPU_REQUEST} must be a whole number, not `{text}`"))? {
        0 => Ok(available),
        cpus => Ok(cpus.min(available)),
    }
}

/// Assigns a CPU to each shard.
///
/// `available` is the process's affinity set. Shards share CPUs if there are too few. Unless the
/// configuration needs them, the first CPUs, which handle most interrupts, stay free.
pub(crate) fn assign(config: &Config, available: &[usize]) -> anyhow::Result<Assignment> {
    let node = &config.node;
    let explicit: Option<Vec<usize>> = match &node.cpus {
        Auto::Auto => None,
        Auto::Of(CpuList(cpus)) => Some(cpus.iter().map(|cpu| usize::from(*cpu)).collect()),
    };
    let unavailable = explicit
        .iter()
        .flatten()
        .find(|cpu| !available.contains(cpu));
    if let Some(cpu) = unavailable {
        bail!(
            "`node.cpus` includes CPU {cpu}, which this process may not use; it may use {available:?}"
        );
    }
    let unreserved = &available[reserved(available.len())..];
    let shards = match (node.shards, &explicit) {
        (Auto::Auto, Some(explicit)) => explicit.len().min(shards_max(config)),
        (Auto::Auto, None) => unreserved.len().min(shards_max(config)),
        (Auto::Of(shards), _) => usize::from(shards),
    };
    let is_explicit = explicit.is_some();
    let chosen = match explicit {
        Some(explicit) => explicit,
        None if shards <= unreserved.len() => unreserved.to_vec(),
        None => available.to_vec(),
    };
    // Without a free CPU, other threads and interrupts must share one with a shard, and the kernel balances that better.
    let is_pinned = is_explicit || shards < available.len().max(2);
    let shards: Vec<usize> = chosen.into_iter().cycle().take(shards).collect();
    let free = available.iter().copied();
    let free = free.filter(|cpu| !is_explicit && !shards.contains(cpu));
    Ok(Assignment {
        free: free.collect(),
        shards,
        is_pinned,
        idle_cpus: available.len(),
    })
}

impl Assignment {
    /// Limits the default shard count to a CPU quota and disables pinning, unless `node.cpus` is set. With a quota the
    /// process shares the machine, and pinned shards of several containers would all choose the same processors.
    fn with_quota(mut self, quota: Option<usize>, node: &NodeConfig) -> Self {
        if let (Some(quota), Auto::Auto) = (quota, &node.cpus) {
            if node.shards == Auto::Auto {
                self.shards.truncate(quota - reserved(quota));
            }
            self.free.clear();
            self.is_pinned = false;
        }
        // Idle-priority threads use up the quota too, and then the shards are throttled.
        if let Some(quota) = quota {
            self.idle_cpus = quota.saturating_sub(self.shards.len());
        }
        self
    }

    /// The default number of password hashing threads, for a memory budget in bytes.
    pub(crate) fn hash_threads(&self, memory_budget: Option<u64>) -> usize {
        let affordable =
            memory_budget.and_then(|bytes| usize::try_from(bytes / BYTES_PER_HASH_THREAD).ok());
        self.idle_cpus
            .min(affordable.unwrap_or(usize::MAX))
            .clamp(1, HASH_THREADS_MAX)
    }

    /// The CPUs for the control plane: the free ones. Empty, meaning unrestricted, if there are
    /// fewer of them than authentication threads.
    pub(crate) fn control_cpus(&self, auth_threads: usize) -> Vec<usize> {
        let is_enough = self.free.len() >= auth_threads;
        self.free.iter().copied().filter(|_| is_enough).collect()
    }
}

/// Sets the affinity of this thread and its future children, unless `processors` is empty.
pub(crate) fn restrict_affinity(processors: &[usize]) {
    if !processors.is_empty()
        && let Err(error) = shard_runtime::set_affinity(processors)
    {
        warn!(code = "control_wanders", %error, "Could not set the CPU affinity of the control thread; it may take CPU time from shards");
    }
}

/// The most shards with which the broker starts. In a cluster, each needs a partition.
fn shards_max(config: &Config) -> usize {
    if config.cluster.key_file.is_empty() {
        wire_message::SHARDS_MAX
    } else {
        let partitions = config.cluster.partitions.chosen();
        shard_runtime::REPLICATED_SHARDS_MAX.min(partitions.map_or(usize::MAX, usize::from))
    }
}

/// How many of `processors` are left free: at least one of two or more.
fn reserved(processors: usize) -> usize {
    if processors < 2 {
        0
    } else {
        (processors / PROCESSORS_PER_RESERVED).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(shards: &str, cpus: &str) -> Config {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let pairs = [
            pair("SKEIN__NODE__SHARDS", shards),
            pair("SKEIN__NODE__CPUS", cpus),
        ];
        broker_config::load(None, pairs).unwrap().config
    }

    fn shards(shards: &str, cpus: &str, available: &[usize]) -> Vec<usize> {
        assign(&node(shards, cpus), available).unwrap().shards
    }

    #[test]
    fn by_default_one_processor_of_sixteen_is_left_free() {
        let shards = |processors: usize| {
            let available: Vec<_> = (0..processors).collect();
            assign(&node("auto", "auto"), &available).unwrap().shards
        };
        assert_eq!(shards(1), [0]);
        assert_eq!(shards(2), [1]);
        assert_eq!(shards(4), [1, 2, 3]);
        assert_eq!(shards(31).len(), 30);
        assert_eq!(shards(64), (4..64).collect::<Vec<_>>());
        let assigned = assign(&node("auto", "auto"), &[0, 2, 5]).unwrap();
        let control = [1, 2].map(|auth_threads| assigned.control_cpus(auth_threads));
        assert_eq!(control, [vec![0], vec![]]);
        assert_eq!((assigned.shards, assigned.free), (vec![2, 5], vec![0]));
    }

    #[test]
    fn a_cpu_quota_counts_as_processors_unless_they_are_named() {
        let available: Vec<_> = (0..64).collect();
        for (shards, cpus, quota, expected) in [
            ("auto", "auto", None, (60, 4, true)),
            ("63", "auto", None, (63, 1, true)),
            ("64", "auto", None, (64, 0, false)),
            ("auto", "0-63", None, (64, 0, true)),
            ("auto", "auto", Some(1), (1, 0, false)),
            ("auto", "auto", Some(4), (3, 0, false)),
            ("8", "auto", Some(4), (8, 0, false)),
            ("auto", "1-6", Some(4), (6, 0, true)),
        ] {
            let config = node(shards, cpus);
            let found = assign(&config, &available)
                .unwrap()
                .with_quota(quota, &config.node);
            let found = (found.shards.len(), found.free.len(), found.is_pinned);
            assert_eq!(found, expected, "{shards} {cpus} {quota:?}");
        }
    }

    #[test]
    fn a_cpu_request_is_a_quota_within_the_machine() {
        let quotas = ["2", "0", "100", "500m"].map(|text| requested(text, 64).ok());
        assert_eq!(quotas, [Some(2), Some(64), Some(64), None]);
    }

    #[test]
    fn passwords_are_hashed_on_all_cpus_within_the_quota_and_memory() {
        let (config, available) = (node("2", "auto"), (0..16).collect::<Vec<_>>());
        for (quota, memory, expected) in [
            (None, None, 16),
            (None, Some(1 << 30), 4),
            (None, Some(64 << 20), 1),
            (Some(8), None, 6),
            (Some(1), None, 1),
        ] {
            let found = assign(&config, &available)
                .unwrap()
                .with_quota(quota, &config.node);
            assert_eq!(found.hash_threads(memory), expected);
        }
    }

    #[test]
    fn all_processors_that_are_named_get_a_shard() {
        let assigned = assign(&node("auto", "1-4"), &[1, 2, 3, 4, 5]).unwrap();
        assert_eq!(assigned.shards, [1, 2, 3, 4]);
        assert!(
            assigned.free.is_empty(),
            "they were to run there and nowhere else"
        );
        assert!(assigned.control_cpus(1).is_empty());
    }

    #[test]
    fn as_many_shards_as_processors_get_one_each() {
        assert_eq!(shards("2", "auto", &[0, 1]), [0, 1]);
        assert_eq!(shards("1", "auto", &[3, 4]), [4]);
    }

    #[test]
    fn shards_share_cpus_when_there_are_too_few() {
        assert_eq!(shards("5", "auto", &[0, 1]), [0, 1, 0, 1, 0]);
        assert_eq!(shards("3", "\"0,1\"", &[0, 1]), [0, 1, 0]);
    }

    #[test]
    fn an_unavailable_cpu_is_refused() {
        let error = assign(&node("auto", "\"0,9\""), &[0, 1])
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("`node.cpus` includes CPU 9"), "{error}");
    }

    #[test]
    fn auto_stays_within_the_shards_that_a_broker_may_have() {
        for (shards, cpus, processors, key_file, partitions, expected) in [
            ("auto", "auto", 192, "", 16, 180),
            ("auto", "auto", 384, "", 16, 256),
            ("auto", "auto", 192, "key", 256, 128),
            ("auto", "0-191", 192, "key", 256, 128),
            ("auto", "auto", 64, "key", 16, 16),
            // The start fails with the reason.
            ("180", "auto", 192, "key", 256, 180),
        ] {
            let mut config = node(shards, cpus);
            config.cluster.key_file = key_file.into();
            config.cluster.partitions = Auto::Of(partitions);
            let available: Vec<_> = (0..processors).collect();
            assert_eq!(assign(&config, &available).unwrap().shards.len(), expected);
        }
    }
}
