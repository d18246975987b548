//! The folder of adapters.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use regex::Regex;

use super::{Adapter, placeholders};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/brokers");

/// The names of all brokers, in alphabetical order.
pub(crate) fn names() -> Result<Vec<String>> {
    Ok(toml_files(Path::new(FOLDER))?.into_keys().collect())
}

/// Loads and validates an adapter.
pub(crate) fn load(name: &str) -> Result<Adapter> {
    let path = format!("{FOLDER}/{name}.toml");
    if !Path::new(&path).is_file() {
        bail!("unknown broker {name}; choose from {}", names()?.join(", "));
    }
    let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    parse(name, &text).with_context(|| format!("read {path}"))
}

/// The `.toml` files of a folder, by file stem.
pub(crate) fn toml_files(folder: &Path) -> Result<BTreeMap<String, PathBuf>> {
    let mut files = BTreeMap::new();
    let entries = fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "toml")
            && let Some(name) = path.file_stem().and_then(|stem| stem.to_str())
        {
            files.insert(name.to_owned(), path);
        }
    }
    Ok(files)
}

/// An adapter from its text.
pub(super) fn parse(name: &str, text: &str) -> Result<Adapter> {
    let mut adapter: Adapter = toml::from_str(text)?;
    name.clone_into(&mut adapter.name);
    for (place, text) in adapter.templates() {
        placeholders::check(text).context(place)?;
    }
    if adapter.start.command.is_empty() || adapter.version.command.is_empty() {
        bail!("start.command and version.command must not be empty");
    }
    for file in adapter.files.keys() {
        if file.contains('/') || file.starts_with('.') {
            bail!("files.{file}: expected a plain name, without a directory");
        }
    }
    let pattern = Regex::new(&adapter.version.pattern).context("version.pattern")?;
    if pattern.captures_len() != 2 {
        bail!("version.pattern: expected one group, which captures the version");
    }
    let mqtt5 = adapter.start.mqtt5_port.iter();
    let mqtt5 = mqtt5.map(|port| ("mqtt5_port", port));
    let transports = adapter.start.transports.values();
    let transports = transports.map(|port| ("transports", port));
    for (key, port) in mqtt5.chain(transports) {
        if !["{port2}", "{port3}", "{port4}", "{port5}"].contains(&port.as_str()) {
            bail!("start.{key}: one of {{port2}} to {{port5}} is needed, not {port}");
        }
    }
    Ok(adapter)
}

/// Where `perf/brokers/install` puts what it installs.
pub(crate) fn brokers_cache() -> Result<PathBuf> {
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = cache
        .or_else(home)
        .context("neither HOME nor XDG_CACHE_HOME is set")?;
    Ok(cache.join("skein/brokers"))
}
