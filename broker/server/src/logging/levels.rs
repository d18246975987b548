//! The log filter: a default level and per-module overrides.

use core::fmt;
use core::str::FromStr;

use broker_config::value::LogLevel;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;

/// Prefixes of the crate names to which `log.level` applies.
const CRATE_PREFIXES: [&str; 5] = ["broker", "shard", "skein", "store", "wire"];

/// Maximum number of module overrides. More: refused.
const MODULES_MAX: usize = 32;

/// A filter such as `info,shard_engine::connect=debug`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Levels {
    all: LogLevel,
    modules: Vec<(String, LogLevel)>,
}

impl Levels {
    /// One level for everything.
    pub(super) const fn of(all: LogLevel) -> Self {
        let modules = Vec::new();
        Self { all, modules }
    }

    /// Builds the `tracing` filter. Dependencies are limited to warnings, and rustls, which warns
    /// about every non-TLS client, to errors. The LDAP, Raft and Redis crates are silenced, because their
    /// callers log their errors.
    pub(super) fn targets(&self) -> Targets {
        let level = level_filter(self.all);
        let modules = self.modules.iter().cloned();
        Targets::new()
            .with_default(level.min(LevelFilter::WARN))
            .with_target("rustls", level.min(LevelFilter::ERROR))
            .with_target("ldap3_proto", LevelFilter::OFF)
            .with_target("openraft", LevelFilter::OFF)
            .with_target("redis", LevelFilter::OFF)
            .with_targets(CRATE_PREFIXES.map(|name| (name, level)))
            .with_targets(modules.map(|(path, level)| (path, level_filter(level))))
    }
}

impl FromStr for Levels {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let level = |text: &str| {
            let level = text.trim().parse::<LogLevel>();
            level.map_err(|error| format!("the level {error}"))
        };
        let mut items = text.split(',');
        let all = level(items.next().unwrap_or_default())?;
        let modules = items.map(|item| {
            let (path, part) = item.split_once('=').ok_or_else(|| {
                format!("`{item}` is not a module with a level, such as `shard_engine=debug`")
            })?;
            Ok((path.trim().to_owned(), level(part)?))
        });
        let modules = modules.collect::<Result<Vec<_>, String>>()?;
        if modules.len() > MODULES_MAX {
            return Err(format!(
                "more than {MODULES_MAX} modules have their own level"
            ));
        }
        Ok(Self { all, modules })
    }
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.all)?;
        let mut modules = self.modules.iter();
        modules.try_for_each(|(path, level)| write!(f, ",{path}={level}"))
    }
}

/// Converts a configured level to its `tracing` equivalent.
pub(crate) const fn level_filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Off => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warning => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn the_level_is_about_our_own_records() {
        let debug = Levels::of(LogLevel::Debug).targets();
        assert!(debug.would_enable("shard_engine::connect", &Level::DEBUG));
        assert!(debug.would_enable("hyper::proto", &Level::WARN));
        assert!(!debug.would_enable("hyper::proto", &Level::INFO));
        assert!(!debug.would_enable("rustls::check", &Level::WARN));
        let error = Levels::of(LogLevel::Error).targets();
        assert!(!error.would_enable("broker_control", &Level::WARN));
        assert!(!error.would_enable("hyper::proto", &Level::WARN));
        let off = Levels::of(LogLevel::Off).targets();
        assert!(!off.would_enable("skein", &Level::ERROR));
    }

    #[test]
    fn modules_can_override_the_level() {
        let text = "warning,shard_engine::connect=debug,broker_api=off";
        let levels: Levels = text.parse().expect("it is right");
        assert_eq!(levels.to_string(), text);
        let targets = levels.targets();
        assert!(targets.would_enable("shard_engine::connect::accept", &Level::DEBUG));
        assert!(!targets.would_enable("shard_engine::publish", &Level::INFO));
        assert!(!targets.would_enable("broker_api::middleware", &Level::ERROR));
        for wrong in ["", "loud", "info,shard_engine", "info,shard_engine=loud"] {
            assert!(wrong.parse::<Levels>().is_err(), "{wrong}");
        }
    }
}
