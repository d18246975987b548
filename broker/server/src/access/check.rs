//! Authentication, authorization and bans, checked without starting.

use broker_backends::Backends;
use broker_config::Config;
use broker_control::DynamicAccess;

use super::{attributes, bootstrap, link, load, read_bans, sources};

/// All errors that would prevent a start, not only the first.
pub(crate) fn problems(config: &Config, warnings: &mut Vec<String>) -> Vec<anyhow::Error> {
    let mut problems = Vec::from_iter(bootstrap::check(config, warnings).err());
    let Err(first) = load(config, &DynamicAccess::default(), None) else {
        return problems;
    };
    problems.push(first);
    let mut backends = Backends::default();
    if let Ok(attributes) = attributes(config) {
        let chain = config.authenticators();
        for (path, entry) in chain.filter(|(_, entry)| entry.enable) {
            problems.extend(link(&path, entry, &attributes, &mut backends).err());
        }
    }
    problems.extend(read_bans(config).err());
    for index in 0..config.authorization.sources.len() {
        let mut alone = config.clone();
        for (other, source) in alone.authorization.sources.iter_mut().enumerate() {
            source.enable &= other == index;
        }
        problems.extend(sources(&alone, &mut backends).err());
    }
    problems
}
