//! The broker's lifecycle, from loading the configuration to the exit code.

use core::num::NonZeroUsize;
use core::time::Duration;
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Builder;
use std::time::SystemTime;

use anyhow::{Context as _, anyhow, bail};
use broker_api::ApiSettings;
use broker_cli::{Outcome, RunArguments};
use broker_config::value::{Auto, List, LogFormat, Network, NodeIo};
use broker_config::{AlarmsConfig, Config, Loaded};
use broker_control::{
    AccessChain, AlarmLimits, AuthSettings, Checkpoints, Control, ControlSettings, CorsPolicy,
    DynamicAccess, LogLevels, Mailboxes, MemoryBudget, MonitoringSettings, Node, ReloadRequest,
    damage_found_at, random_bytes,
};
use broker_integration::Integration;
use ipnet::IpNet;
use shard_runtime::{ClusterPorts, Listeners, Shards, ShardsSettings, SharedTls, StartError};
use shard_uring::{IoBackend, ProbeError};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tracing::{error, info};

use crate::api_keys::ApiKeys;
use crate::cluster::Membership;
use crate::cores::Assignment;
use crate::end::{BY_SECOND_SIGNAL, Shutdown, halt, joined, prepare_shutdown};
use crate::reload::{EngineSettings, Reload};
use crate::shards_settings::{memory_budget, shards_settings};
use crate::signals::Signals;
use crate::transports::transports;
use crate::{
    access, cluster, cores, damage, data_dir, environment, logging, service, startup_log, telemetry,
};

/// Runs until a signal ends the broker. If it finds its store damaged, it starts again to repair that.
///
/// # Errors
///
/// If startup, a shard or the disk fails. With JSON logging to the console, the error is logged instead.
pub(crate) fn run(arguments: &RunArguments) -> anyhow::Result<Outcome> {
    let file = arguments.config.as_deref();
    let load = || {
        let loaded = broker_config::load_effective(file, environment());
        loaded.map_err(|error| anyhow!("the configuration is invalid\n{error}"))
    };
    let loaded = load().map_err(|error| crate::migration::with_hint(error, file))?;
    let found_at = || damage_found_at(loaded.config.node.data_dir.as_ref());
    let before = found_at();
    let outcome = run_loaded(&loaded, file, load);
    // Only new damage, because a rebuild that has failed would fail again.
    let is_due = found_at().is_some_and(|at| Some(at) != before)
        || outcome
            .as_ref()
            .is_err_and(anyhow::Error::is::<service::Restart>);
    if is_due && !Signals::has_arrived() {
        service::restart();
    }
    outcome
}

/// The outcome for an error message. The systemd unit does not restart the broker after [`Outcome::Failed`].
pub(crate) fn failure(message: &str) -> Outcome {
    if message.contains(broker_control::REPEATED_DAMAGE) {
        Outcome::Failed
    } else {
        Outcome::Refused
    }
}

fn run_loaded(
    loaded: &Loaded,
    file: Option<&Path>,
    load: impl FnOnce() -> anyhow::Result<Loaded>,
) -> anyhow::Result<Outcome> {
    let config = &loaded.config;
    let mut cores = cores::assign_here(config)?;
    data_dir::prepare(&config.node.data_dir)?;
    let data_dir = Path::new(&config.node.data_dir);
    crate::restore::hold_if_unconfirmed(data_dir);
    // The guards flush the log when this function returns.
    let (tap, _export_guard) = telemetry::log_tap(config)?.unzip();
    let (log_levels, _file_guard) = logging::start(&config.log, data_dir, tap)?;
    // A restored archive may contain settings, so load the configuration again.
    let restored = crate::restore::restore(file, loaded)?
        .then(load)
        .transpose()?;
    if let Some(restored) = &restored {
        crate::restore::hold_if_unconfirmed(data_dir);
        cores = cores::assign_here(&restored.config)?;
        let log = &restored.config.log;
        logging::set_outputs(log, data_dir)?;
        if log.level != config.log.level {
            (log_levels.change)(&log.level.to_string()).map_err(anyhow::Error::msg)?;
        }
    }
    let loaded = restored.as_ref().unwrap_or(loaded);
    let kept = loaded.check_protection_kept();
    kept.map_err(|why| {
        anyhow!("the broker had protection that its configuration now lacks\n{why}")
    })?;
    // The main thread keeps its full affinity set, which `available_cores` reads.
    let ended = std::thread::scope(|scope| {
        let control = Builder::new().name("control".to_owned());
        let control =
            control.spawn_scoped(scope, || control_thread(loaded, file, cores, log_levels));
        let control = control.context("start the control thread")?;
        // This thread allocates no more, so mimalloc would keep the pages that parsing has freed.
        mimalloc::collect(true);
        control.join().unwrap_or_else(|panic| resume_unwind(panic))
    });
    let log = logging::config().unwrap_or_else(|| config.log.clone());
    let is_json = log.format == LogFormat::Json;
    match ended {
        Ok(()) => Ok(Outcome::Done),
        Err(error) if error.is::<service::Restart>() => Err(error),
        Err(error) => {
            if is_json || log.file.enable {
                let reason = format!("{error:#}");
                error!(code = "broker_failed", reason, "Skein failed");
            }
            if is_json && log.console.enable {
                return Ok(failure(&format!("{error:#}")));
            }
            Err(error)
        }
    }
}

/// The control thread: builds its tokio runtime and runs the broker on it.
fn control_thread(
    loaded: &Loaded,
    file: Option<&Path>,
    cores: Assignment,
    log_levels: LogLevels,
) -> anyhow::Result<()> {
    let auth = auth_settings(&loaded.config, &cores);
    cores::restrict_affinity(&cores.control_cpus(auth.threads.get()));
    let node = node(&loaded.config);
    startup_log::starting(&node, file, &cores);
    startup_log::config_warnings(&loaded.overrides, &loaded.warnings);
    data_dir::warn_if_exposed(&loaded.config.node.data_dir);
    crate::migration::warn_of_variables();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start the control thread")?;
    let result = runtime.block_on(serve(loaded, file, node, cores, auth, log_levels));
    // Remaining blocking tasks wait for shards that did not stop.
    runtime.shutdown_background();
    result
}

async fn serve(
    loaded: &Loaded,
    file: Option<&Path>,
    mut node: Node,
    cores: Assignment,
    auth: AuthSettings,
    log_levels: LogLevels,
) -> anyhow::Result<()> {
    // Install handlers first, so that a signal cannot kill a half-started broker.
    let mut signals = Signals::catch().context("install signal handlers")?;
    let mut hangups = signal(SignalKind::hangup()).context("install signal handlers")?;
    let config = &loaded.config;
    let (transports, mut certificates) = transports(config, None)?;
    let damaged = damage::find(config)?;
    let membership = cluster::prepare(config, &certificates, damaged.is_some()).await?;
    certificates.load_ticket_keys(&config.node.data_dir).await;
    let dynamic = open_database(config, membership.as_ref())?;
    let mut access = access::load(config, &dynamic, None)?;
    let api_keys = ApiKeys::new(config, random_bytes()?)?;
    let integration =
        Integration::new(config, cores.shards.len(), environment()).map_err(anyhow::Error::msg)?;
    access.control.hooks = integration.plugins().access_hooks();
    let policy = dynamic.wrap(access.control.with_hooks(Arc::clone(&access.policy) as _));
    let rules = (policy, integration.rule_set());
    let mut settings = shards_settings(config, cores, transports, rules, &dynamic)?;
    settings.cluster = membership.as_ref().map(|it| it.settings(config));
    damage::replace_store(membership.as_ref(), &mut settings);
    let engine = EngineSettings::new(config, &settings.engine, settings.cores.len());
    let Some(mut shards) = start_shards(settings, config, &mut signals).await? else {
        return Ok(());
    };
    let stop = shards.stop_signal();
    let listeners = shards.take_listeners();
    node.listeners = listeners.iter().flat_map(Listeners::bound).collect();
    let (reload, mut reloads) = mpsc::channel(1);
    let hooks = (reload, access.control.clone(), auth);
    let ports = membership.zip(shards.take_cluster());
    let api = (&api_keys, certificates.api(), &integration);
    let started = start_control(config, node, log_levels, hooks, api, &mut shards);
    let started = join_cluster(loaded, started.await, ports).await;
    let mut ended = tokio::task::spawn_blocking(move || shards.join());
    let control = match started {
        Ok(control) => control,
        Err(error) => return Err(halt(&stop, ended, error).await),
    };
    let security = (access, api_keys, certificates);
    let running = (listeners, engine, integration.clone());
    let reload = Reload::new(file, loaded, security, running);
    serve_api(loaded, file, &control, &integration).await;
    tokio::select! {
        never = reload.run(&control, &mut hangups, &mut reloads) => never,
        Err(error) = damage::serve_or_resolve(config, &control, damaged) => Err(halt(&stop, ended, error).await),
        signal = signals.next() => {
            let grace = config.shutdown.grace_period.0;
            info!(code = "broker_stopping", signal, grace_s = grace.as_secs_f64(), "Skein is shutting down; a second signal stops it immediately");
            prepare_shutdown(&control, &integration).await;
            control.stop_sampling();
            let end = Shutdown { stop: &stop, grace, ended: &mut ended, signals: &mut signals };
            end.execute(&control).await
        }
        () = control.until_confirmed() => {
            let end = Shutdown { stop: &stop, grace: config.shutdown.grace_period.0, ended: &mut ended, signals: &mut signals };
            end.restart(&control, &integration, "the confirmed copy or restore takes effect at the next start").await
        }
        () = control.until_restart_due() => {
            let end = Shutdown { stop: &stop, grace: config.shutdown.grace_period.0, ended: &mut ended, signals: &mut signals };
            end.restart(&control, &integration, "the cluster's settings take effect at the next start").await
        }
        cause = control.until_disk_failed() => {
            let end = Shutdown { stop: &stop, grace: Duration::ZERO, ended: &mut ended, signals: &mut signals };
            Err(end.after_disk_failure(&control, &integration, &cause).await)
        }
        result = &mut ended => {
            error!(code = "shard_ended", "A shard exited unexpectedly");
            joined(result).and_then(|()| bail!("the shards exited unexpectedly"))
        }
    }
}

/// Starts the API and the integration.
async fn serve_api(
    loaded: &Loaded,
    file: Option<&Path>,
    control: &Control,
    integration: &Integration,
) {
    control.set_overrides(loaded.overrides.clone());
    let planner = crate::restore::planner(file, loaded);
    control.broker().set_restore_planner(planner);
    // Requests run on this thread, so the integration gets the broker's handle before the first one.
    control.serve_api();
    integration.start(control.broker()).await;
}

/// Starts the shards; `None` if a signal cancels startup.
async fn start_shards(
    settings: ShardsSettings,
    config: &Config,
    signals: &mut Signals,
) -> anyhow::Result<Option<Shards>> {
    let cancelled = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&cancelled);
    let mut started = tokio::task::spawn_blocking(move || {
        // Shards pin themselves, and the store's threads may use every CPU.
        cores::restrict_affinity(&shard_runtime::available_cores());
        Shards::start(&settings, &flag)
    });
    let started = tokio::select! {
        started = &mut started => started,
        signal = signals.next() => {
            info!(code = "start_called_off", signal, "Skein is shutting down during startup; a second signal stops it immediately");
            cancelled.store(true, Ordering::Relaxed);
            let grace = config.shutdown.grace_period.0;
            return await_cancelled(started, grace, signals).await.map(|()| None);
        }
    };
    let started = started.context("wait for the shards")?;
    started
        .map(Some)
        .map_err(|error| start_error(error, config))
}

/// Opens the built-in database of users, ACL rules, bans and tenants. Cluster nodes share one secret.
fn open_database(
    config: &Config,
    membership: Option<&Membership>,
) -> anyhow::Result<DynamicAccess> {
    let folder = Path::new(&config.node.data_dir);
    let open = || DynamicAccess::open(folder)?.with_tenants(folder, &config.tenants);
    let opened = open().or_else(|error| {
        if membership.is_some() && cluster::set_aside_damaged_database(config)? {
            open()
        } else {
            Err(error)
        }
    });
    let mut dynamic = opened.context("`node.data_dir`")?;
    if let Some(membership) = membership {
        dynamic.secret = membership.secret();
        dynamic.gate = membership
            .gate(config, &dynamic)
            .context("`node.data_dir`")?;
    }
    access::bootstrap_users(config, &dynamic.users)?;
    Ok(dynamic)
}

/// Waits for a cancelled startup to finish. No client was served, so no data can be lost.
async fn await_cancelled(
    started: JoinHandle<Result<Shards, StartError>>,
    grace: Duration,
    signals: &mut Signals,
) -> anyhow::Result<()> {
    let ended = async {
        // Startup errors no longer matter.
        if let Ok(Ok(shards)) = started.await {
            shards.stop_signal().halt();
            _ = tokio::task::spawn_blocking(move || shards.join()).await;
        }
    };
    tokio::select! {
        () = ended => {
            info!(code = "broker_stopped", "Skein has stopped");
            Ok(())
        }
        _ = signals.next() => bail!(BY_SECOND_SIGNAL),
        () = tokio::time::sleep(grace) => bail!("startup did not finish within `shutdown.grace_period`"),
    }
}

/// The settings of the authentication workers.
fn auth_settings(config: &Config, cores: &Assignment) -> AuthSettings {
    let settings = &config.authentication_settings;
    let counts = match settings.threads {
        Auto::Auto => [
            1,
            cores.hash_threads(memory_budget(config).and_then(MemoryBudget::bytes)),
        ],
        Auto::Of(threads) => [usize::from(threads); 2],
    };
    let [threads, hash_threads] =
        counts.map(|count| NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN));
    AuthSettings {
        threads,
        hash_threads,
        caches_passwords: settings.password_cache,
        timeout: settings.timeout.0,
        backoff: access::backoff(config),
    }
}

/// Starts the control plane and the API, connected to the running shards.
async fn start_control(
    config: &Config,
    mut node: Node,
    log_levels: LogLevels,
    (reload, access_chain, auth): (mpsc::Sender<ReloadRequest>, AccessChain, AuthSettings),
    (api_keys, tls, integration): (&ApiKeys, Option<SharedTls>, &Integration),
    shards: &mut Shards,
) -> anyhow::Result<Control> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    node.open_files_max = shards.open_files().limit;
    node.connections_max = shards.open_files().connections;
    node.io = shards.io();
    startup_log::limits(shards.open_files(), config);
    let mailboxes = Mailboxes::connect(shards.take_mailboxes(), shards.notifier())
        .context("connect to the shards")?;
    let settings = ControlSettings {
        node: node.clone(),
        api: config.api.enable.then_some(config.api.bind.0),
        guard: broker_api::guard(ApiSettings {
            keys: api_keys.ring.clone(),
            integration: integration.clone(),
            live: api_keys.live.clone(),
            serves_dashboard: config.dashboard.enable,
            body_bytes_max: usize::try_from(config.api.max_request_size.0).unwrap_or(usize::MAX),
            request_rate: config.api.request_rate(),
            metrics_for: networks(&config.api.metrics_without_key),
            data_dir: Some(config.node.data_dir.clone().into()),
        }),
        tls,
        cors: CorsPolicy::of(&config.api.allowed_origins.0),
        sys_msg_interval: config
            .sys_topics
            .sys_msg_interval
            .finite()
            .map(|interval| interval.0),
        sys_heartbeat_interval: config
            .sys_topics
            .sys_heartbeat_interval
            .finite()
            .map(|interval| interval.0),
        access_chain,
        auth,
        log_levels,
        reload,
        store: shards.store_handle(),
        checkpoints: Checkpoints::new(
            Path::new(&config.node.data_dir).join("checkpoints"),
            config.store.checkpoints_max.into(),
        ),
        monitoring: MonitoringSettings {
            data_dir: Some(config.node.data_dir.clone().into()),
            alarms: Some(alarm_limits(&config.alarms)),
        },
    };
    let control = Control::start(settings, mailboxes).await?;
    let streams = config.stream_definitions();
    control.broker().set_streams(streams).await;
    control
        .track_slow_subscribers(config.slow_subs.settings())
        .await;
    if let Some(budget) = memory_budget(config) {
        control.limit_memory(budget);
    }
    telemetry::start(config, &control, false)?;
    startup_log::listeners(&node.listeners, config);
    startup_log::tenants(config);
    startup_log::acl(config);
    if let Some(address) = control.api {
        api_keys.write(&format!("{scheme}://{address}"))?;
        info!(code = "control_open", %address, port = address.port(), "API listener is open");
        api_keys.print_setup_link(config, scheme, address);
    } else {
        api_keys.remove_address_file();
    }
    Ok(control)
}

fn networks(list: &List<Network>) -> Vec<IpNet> {
    list.0.iter().map(|network| network.0).collect()
}

pub(crate) const fn alarm_limits(config: &AlarmsConfig) -> AlarmLimits {
    AlarmLimits {
        cpu: config.cpu as u64,
        memory: config.memory as u64,
        open_files: config.open_files as u64,
        failure_rate: config.failure_rate as u64,
        store_latency: config.store_latency.0,
        certificate_expiry: config.certificate_expiry.0,
        too_few_racks: config.too_few_racks,
    }
}

/// Tells the control plane of the configuration, and joins the cluster if one is configured.
async fn join_cluster(
    Loaded { config, values, .. }: &Loaded,
    control: anyhow::Result<Control>,
    ports: Option<(Membership, ClusterPorts)>,
) -> anyhow::Result<Control> {
    let control = control?;
    control.set_config(Arc::new(config.clone()), values.clone());
    if let Some((membership, ports)) = ports {
        membership.start(config, ports, &control).await?;
    }
    Ok(control)
}

fn node(config: &Config) -> Node {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    Node {
        name: config.node.name.clone(),
        version: env!("CARGO_PKG_VERSION"),
        kernel: kernel.trim().to_owned(),
        kernel_tls: startup_log::has_kernel_tls(),
        started: SystemTime::now(),
        listeners: Vec::new(),
        open_files_max: 0,
        connections_max: 0,
        io: IoBackend::IoUring,
    }
}

/// Adds the relevant configuration key to a startup error.
fn start_error(error: StartError, config: &Config) -> anyhow::Error {
    if let StartError::Store(reason) = error {
        return anyhow!("`node.data_dir`: {reason}");
    }
    if config.node.io == NodeIo::IoUring
        && matches!(&error, StartError::Probe(it) if !matches!(it, ProbeError::OpenFiles { .. }))
    {
        return anyhow!("{error}; or set `node.io = auto` to fall back to epoll");
    }
    let StartError::Listen { address, source } = &error else {
        return error.into();
    };
    let listener = config
        .listening()
        .find(|listener| listener.config.bind.to_string() == address.to_string());
    let key = listener.map_or_else(String::new, |listener| {
        format!("`{}.bind`: ", listener.path())
    });
    anyhow!("{key}can't listen on {address}: {source}")
}
