//! One instance of a plugin, and its replacement after a trap.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use wasmi::{
    CompilationMode, Config, Engine, Error, Linker, Module, Store, StoreLimitsBuilder, TrapCode,
    TypedFunc,
};

use crate::abi::{self, Host, Input};
use crate::counts::Counters;
use crate::limits::{START_FUEL_FACTOR, TABLE_ELEMENTS_MAX};
use crate::suspensions::{Requester, Suspensions};
use crate::{LoadError, LogLine, PluginSettings};

/// A function that a module exports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Export {
    Authenticate,
    Authorize,
    Publish,
    Subscribe,
    Event,
    /// The SQL function at this index in the settings.
    Function(usize),
}

impl Export {
    const HOOKS: [Self; 5] = [
        Self::Authenticate,
        Self::Authorize,
        Self::Publish,
        Self::Subscribe,
        Self::Event,
    ];

    pub(crate) const fn index(self) -> usize {
        match self {
            Self::Authenticate => 0,
            Self::Authorize => 1,
            Self::Publish => 2,
            Self::Subscribe => 3,
            Self::Event => 4,
            Self::Function(index) => Self::HOOKS.len() + index,
        }
    }

    pub(crate) fn name(self, settings: &PluginSettings) -> String {
        match self {
            Self::Authenticate => "on_authenticate".to_owned(),
            Self::Authorize => "on_authorize".to_owned(),
            Self::Publish => "on_publish".to_owned(),
            Self::Subscribe => "on_subscribe".to_owned(),
            Self::Event => "on_event".to_owned(),
            Self::Function(index) => format!("sql_{}", settings.functions[index]),
        }
    }

    fn is_declared(self, settings: &PluginSettings) -> bool {
        match self {
            Self::Authenticate => settings.authenticates,
            Self::Authorize => settings.authorizes,
            Self::Publish => !settings.interest.publish.is_empty(),
            Self::Subscribe => settings.interest.subscribe,
            Self::Event => settings.interest.events.kinds().next().is_some(),
            Self::Function(_) => true,
        }
    }

    /// The name of each export, or `None` if it is not declared, in the order of [`Self::index`].
    fn names(settings: &PluginSettings) -> impl Iterator<Item = Option<String>> {
        let functions = (0..settings.functions.len()).map(Self::Function);
        let all = Self::HOOKS.into_iter().chain(functions);
        all.map(|export| export.is_declared(settings).then(|| export.name(settings)))
    }
}

/// A compiled module with an interpreter of its own, and its instance.
#[derive(Debug)]
pub(crate) struct Instance {
    module: Module,
    linker: Linker<Host>,
    settings: Arc<PluginSettings>,
    counters: Arc<Counters>,
    log: SyncSender<LogLine>,
    /// `None` after a trap.
    running: Option<Running>,
    suspensions: Suspensions,
}

#[derive(Debug)]
struct Running {
    store: Store<Host>,
    exports: Vec<Option<TypedFunc<(), i32>>>,
}

impl Instance {
    /// Compiles `wasm`, and checks its imports and exports. None of it runs.
    pub(crate) fn compile(
        wasm: &[u8],
        settings: Arc<PluginSettings>,
        counters: Arc<Counters>,
        log: SyncSender<LogLine>,
    ) -> Result<Self, LoadError> {
        let mut config = Config::default();
        config
            .consume_fuel(true)
            .compilation_mode(CompilationMode::Eager)
            .ignore_custom_sections(true)
            .wasm_multi_memory(false);
        let engine = Engine::new(&config);
        let invalid = |error: Error| LoadError::Invalid(error.to_string());
        let module = Module::new(&engine, wasm).map_err(invalid)?;
        let foreign = module
            .imports()
            .find(|import| import.module() != "skein" || !abi::IMPORTS.contains(&import.name()));
        if let Some(import) = foreign {
            let name = format!("{}.{}", import.module(), import.name());
            return Err(LoadError::Import(abi::text(name.as_bytes())));
        }
        let is_missing = |name: &String| module.get_export(name).is_none();
        let required = Export::names(&settings).flatten();
        let missing = required.chain(["memory".into()]).find(is_missing);
        if let Some(name) = missing {
            return Err(LoadError::Export(name));
        }
        Ok(Self {
            linker: abi::linker(&engine).map_err(invalid)?,
            module,
            settings,
            counters,
            log,
            running: None,
            suspensions: Suspensions::default(),
        })
    }

    /// Instantiates the module and calls its `on_start`.
    pub(crate) fn start(&mut self) -> Result<(), LoadError> {
        let running = self.instantiate();
        self.running = Some(running.map_err(|error| LoadError::Start(self.explain(&error)))?);
        Ok(())
    }

    fn instantiate(&self) -> Result<Running, Error> {
        let limits = StoreLimitsBuilder::new()
            .memory_size(self.settings.memory_bytes)
            .table_elements(TABLE_ELEMENTS_MAX)
            .tables(4)
            .trap_on_grow_failure(true);
        let host = Host {
            limits: limits.build(),
            memory: None,
            settings: Arc::clone(&self.settings),
            counters: Arc::clone(&self.counters),
            log: self.log.clone(),
            input: Input::default(),
            written: Vec::new(),
            publications: Vec::new(),
            may_publish: false,
            fuel_left: 0,
        };
        let mut store = Store::new(self.module.engine(), host);
        store.limiter(|host| &mut host.limits);
        store.set_fuel(self.settings.fuel.saturating_mul(START_FUEL_FACTOR))?;
        let instance = self
            .linker
            .instantiate_and_start(&mut store, &self.module)?;
        store.data_mut().memory = instance.get_memory(&store, "memory");
        let typed = |store: &Store<Host>, name: &str| {
            let wrong = |_| Error::new(format!("`{name}` must take nothing and return an i32"));
            instance
                .get_typed_func::<(), i32>(store, name)
                .map_err(wrong)
        };
        if self.module.get_export("on_start").is_some() {
            let code = typed(&store, "on_start")?.call(&mut store, ())?;
            if code != 0 {
                return Err(Error::new(format!("`on_start` has returned {code}")));
            }
        }
        let export = |name: Option<String>| name.map(|name| typed(&store, &name)).transpose();
        let exports = Export::names(&self.settings).map(export);
        let exports = exports.collect::<Result<_, _>>()?;
        Ok(Running { store, exports })
    }

    /// Calls `export` with the fields that `fill` sets. Returns its result and what it has left in the host.
    ///
    /// A call without a `requester` is never suspended: its input may come from any client.
    pub(crate) fn call(
        &mut self,
        (export, requester): (Export, Option<Requester<'_>>),
        now_ms: i64,
        fill: impl FnOnce(&mut Input),
    ) -> Result<(i32, &mut Host), String> {
        if requester.is_some_and(|who| self.suspensions.is_active(export, who, now_ms)) {
            return Err(
                "it is suspended for a client that keeps running it out of fuel".to_owned(),
            );
        }
        match self.run(export, fill) {
            Ok(code) => {
                if let Some(who) = requester {
                    self.suspensions.clear(export, who);
                }
                let running = self.running.as_mut().ok_or("it is not running")?;
                Ok((code, running.store.data_mut()))
            }
            Err(error) => {
                // Its stack pointer and its allocator may be in any state.
                self.running = None;
                if let (Some(TrapCode::OutOfFuel), Some(who)) = (error.as_trap_code(), requester) {
                    self.suspensions.record_exhaustion(export, who, now_ms);
                }
                Err(self.explain(&error))
            }
        }
    }

    fn run(&mut self, export: Export, fill: impl FnOnce(&mut Input)) -> Result<i32, Error> {
        if self.running.is_none() {
            self.running = Some(self.instantiate()?);
        }
        let running = self
            .running
            .as_mut()
            .ok_or(TrapCode::UnreachableCodeReached)?;
        let function = running.exports[export.index()];
        let function = function.ok_or_else(|| Error::new("the manifest does not declare it"))?;
        let host = running.store.data_mut();
        host.input.clear();
        host.written.clear();
        host.publications.clear();
        host.may_publish = !matches!(export, Export::Function(_));
        fill(&mut host.input);
        running.store.set_fuel(self.settings.fuel)?;
        let code = function.call(&mut running.store, ())?;
        if let Export::Function(_) = export {
            running.store.data_mut().fuel_left = running.store.get_fuel()?;
        }
        Ok(code)
    }

    fn explain(&self, error: &Error) -> String {
        let (code, settings) = (error.as_trap_code(), &self.settings);
        if code == Some(TrapCode::OutOfFuel) {
            format!("it ran out of fuel (`fuel` is {})", settings.fuel)
        } else if code == Some(TrapCode::GrowthOperationLimited) {
            let bytes = settings.memory_bytes;
            format!("it ran out of memory (`max_memory` is {bytes} bytes)")
        } else {
            error.to_string()
        }
    }
}
