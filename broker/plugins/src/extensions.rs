//! The plugins and ExHook servers of one configuration.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_config::value::ListenAddress;
use broker_config::{Config, Document};
use shard_plugins::Plugin;
use shard_rules::Hook;
use tokio::time::Instant;

use crate::executor::lock;
use crate::limits::EXTENSIONS_MAX;
use crate::plugins::Node;
use crate::{Package, PluginEntry, Server};

/// An installed plugin.
#[derive(Debug)]
pub struct Installed {
    /// Its configuration.
    pub entry: PluginEntry,
    /// Its package.
    pub package: Arc<Package>,
    /// Its instances, unless it is stopped.
    pub running: Option<Arc<Plugin>>,
    pub(crate) failure: Mutex<Option<(Instant, String)>>,
}

/// The configured plugins and ExHook servers, in call order.
#[derive(Debug, Default)]
pub struct Extensions {
    /// The installed plugins.
    pub plugins: Vec<Arc<Installed>>,
    /// The ExHook servers.
    pub servers: Vec<Arc<Server>>,
    /// The port of each listener by its name.
    pub(crate) ports: BTreeMap<String, u16>,
}

impl Installed {
    /// The reason for the latest failed call on this node.
    #[must_use]
    pub fn last_failure(&self) -> Option<String> {
        lock(&self.failure).clone().map(|(_, reason)| reason)
    }

    fn compile(
        document: &Document,
        previous: &Extensions,
        node: &Node,
    ) -> Result<Arc<Self>, String> {
        let entry = PluginEntry::parse(&document.value)?;
        let same = previous
            .plugins
            .iter()
            .find(|it| it.entry.sha256 == entry.sha256);
        let package = match same {
            Some(same) if same.entry == entry => return Ok(Arc::clone(same)),
            Some(same) => Arc::clone(&same.package),
            None => Arc::new(node.folder.package(&entry.sha256)?),
        };
        if package.manifest.name != entry.name {
            return Err(format!(
                "its package is that of `{}`",
                package.manifest.name
            ));
        }
        let start = || {
            let plugin = Plugin::start(&package.module, entry.settings(&package)?, node.shards);
            plugin.map(Arc::new).map_err(|error| error.to_string())
        };
        Ok(Arc::new(Self {
            running: entry.enable.then(start).transpose()?,
            entry,
            package,
            failure: Mutex::default(),
        }))
    }
}

impl Extensions {
    /// Loads the extensions, reusing the unchanged ones of `previous`.
    pub(crate) fn compile(
        config: &Config,
        previous: &Self,
        node: &Arc<Node>,
    ) -> Result<Self, String> {
        let plugin = |document: &Document| Installed::compile(document, previous, node);
        let server = |document: &Document| {
            let same = previous
                .servers
                .iter()
                .find(|it| it.document == document.value);
            same.cloned()
                .map_or_else(|| Server::new(&document.value, node), Ok)
        };
        let ports = config.listening().filter_map(|it| match it.config.bind {
            ListenAddress::Internet(address) => Some((it.to_string(), address.port())),
            ListenAddress::Unix(_) => None,
        });
        let extensions = Self {
            plugins: compile_all(&config.plugins.installed.0, plugin)?,
            servers: compile_all(&config.exhook.servers.0, server)?,
            ports: ports.collect(),
        };
        extensions.check_functions()?;
        Ok(extensions)
    }

    fn check_functions(&self) -> Result<(), String> {
        let mut owners = BTreeMap::new();
        for settings in self.running().map(|plugin| plugin.settings()) {
            for function in &settings.functions {
                if let Some(other) = owners.insert(function, &settings.name) {
                    let name = &settings.name;
                    return Err(format!(
                        "the plugins `{other}` and `{name}` both have the function `{function}`"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Arc<Plugin>> {
        self.plugins.iter().filter_map(|it| it.running.as_ref())
    }

    pub(crate) fn enabled_servers(&self) -> impl Iterator<Item = &Arc<Server>> {
        self.servers.iter().filter(|it| it.settings.enable)
    }

    /// The running plugins.
    pub fn plugin_hooks(&self) -> impl Iterator<Item = Arc<dyn Hook>> {
        self.running()
            .map(|plugin| Arc::clone(plugin) as Arc<dyn Hook>)
    }

    /// Whether applying them after `previous` would change nothing.
    #[must_use]
    pub fn is_equivalent(&self, previous: &Self) -> bool {
        are_same(&self.plugins, &previous.plugins)
            && are_same(&self.servers, &previous.servers)
            && (self.servers.is_empty() || self.ports == previous.ports)
    }
}

pub(crate) fn are_same<T>(ours: &[Arc<T>], theirs: &[Arc<T>]) -> bool {
    ours.iter()
        .map(Arc::as_ptr)
        .eq(theirs.iter().map(Arc::as_ptr))
}

/// Compiles the items of a list, whose names must differ.
fn compile_all<T>(
    documents: &[Document],
    compile: impl Fn(&Document) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let one = |(index, document): (usize, &Document)| {
        let name = &document.value["name"];
        let compiled = if index >= EXTENSIONS_MAX {
            Err(format!("the list has more than {EXTENSIONS_MAX} items"))
        } else if documents[..index]
            .iter()
            .any(|it| it.value["name"] == *name)
        {
            Err("the name is there twice".to_owned())
        } else {
            compile(document)
        };
        let name = name.as_str().unwrap_or("without a name");
        compiled.map_err(|reason| format!("`{}` ({name}): {reason}", document.path))
    };
    documents.iter().enumerate().map(one).collect()
}
