//! `skein plugins`.

use std::fs::{self, File};
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use broker_plugins::limits::UNPACKED_BYTES_MAX;
use broker_plugins::{FILES, Folder, Package, template};
use serde_json::{Value, json};

use crate::broker::{
    Broker, CliError, default_config, encoded, local_config, outcome, parse_response, report,
};
use crate::{BrokerArguments, OnePlugin, Outcome, PluginsCommand};

const BASE: &str = "/api/v5/plugins";

/// The source files that `pack` checks to detect a stale module.
const SOURCE_EXTENSIONS: [&str; 9] = ["c", "cpp", "go", "h", "rs", "toml", "ts", "wat", "zig"];
/// Directory levels searched for source files. Deeper ones are ignored.
const SOURCE_DEPTH_MAX: usize = 8;

type Environment = Vec<(String, String)>;

/// Creates, packs, installs or manages a plugin.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn plugins(
    command: &PluginsCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let environment: Environment = environment.into_iter().collect();
    let change = |plugin: &OnePlugin, (method, action), done, out: &mut dyn Write| {
        let path = format!("{BASE}/{}{action}", encoded(&plugin.name));
        Broker::of(&plugin.broker, environment.clone())?.request(method, &path, "")?;
        print_message(&format!("{done} {}", plugin.name), &plugin.broker, out)
    };
    let done = match command {
        PluginsCommand::Allow { sha256, config } => {
            let sha256 = sha256.trim_start_matches("sha256:").to_lowercase();
            allow(&sha256, config.as_deref(), environment.clone()).and_then(|()| {
                Ok(writeln!(
                    out,
                    "Allowed one upload of {sha256} for 5 minutes"
                )?)
            })
        }
        PluginsCommand::Configure { plugin, settings } => {
            configure(plugin, settings, environment.clone(), out)
        }
        PluginsCommand::Install { package, broker } => {
            install(package, broker, environment.clone(), out)
        }
        PluginsCommand::List(broker) => list(broker, environment.clone(), out),
        PluginsCommand::New { name } => create(name, out),
        PluginsCommand::Pack { folder, module } => pack(folder, module.as_deref(), out, errors),
        PluginsCommand::Start(plugin) => change(plugin, ("PUT", "/start"), "Started", out),
        PluginsCommand::Stop(plugin) => change(plugin, ("PUT", "/stop"), "Stopped", out),
        PluginsCommand::Uninstall(plugin) => change(plugin, ("DELETE", ""), "Uninstalled", out),
    };
    outcome(done, errors)
}

fn print_message(
    message: &str,
    broker: &BrokerArguments,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let response = json!({"message": message}).to_string();
    Ok(report(&response, broker.json, out)?)
}

fn file_error(action: &str, path: &Path) -> impl Fn(io::Error) -> CliError + use<> {
    let what = format!("cannot {action} {}", path.display());
    move |error| CliError::Failed(format!("{what}: {error}"))
}

/// Reads a file, stopping one byte past the size limit.
fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    let mut content = Vec::new();
    let file = File::open(path).map(|file| file.take(UNPACKED_BYTES_MAX + 1));
    let read = file.and_then(|mut file| file.read_to_end(&mut content));
    read.map(|_| content).map_err(file_error("read", path))
}

fn create(name: &str, out: &mut dyn Write) -> Result<(), CliError> {
    let files = template(name).map_err(|why| CliError::Refused(format!("`{name}`: {why}")))?;
    let folder = Path::new(name);
    fs::create_dir(folder).map_err(file_error("create", folder))?;
    for (path, content) in files {
        let path = folder.join(path);
        let made = fs::create_dir_all(path.parent().unwrap_or(folder));
        let written = made.and_then(|()| fs::write(&path, content));
        written.map_err(file_error("write", &path))?;
    }
    Ok(writeln!(
        out,
        "Created {name}; its code is in {name}/src/lib.rs"
    )?)
}

fn pack(
    folder: &Path,
    module: Option<&Path>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let [manifest, own_module, readme, schema] = FILES.map(|name| folder.join(name));
    let manifest = read(&manifest)?;
    let built = || {
        let json: Value = serde_json::from_slice(&manifest).unwrap_or_default();
        match json["name"].as_str().filter(|_| !own_module.exists()) {
            Some(name) => folder.join(format!("target/wasm32-unknown-unknown/release/{name}.wasm")),
            None => own_module,
        }
    };
    let module = module.map_or_else(built, PathBuf::from);
    let contents = [manifest, read(&module)?, read(&readme)?, read(&schema)?];
    let (package, archive) =
        Package::pack(&contents).map_err(|it| CliError::Refused(it.to_string()))?;
    let name = format!("{}.tar.gz", package.manifest.id());
    fs::write(&name, archive).map_err(file_error("write", Path::new(&name)))?;
    let built_at = fs::metadata(&module).and_then(|it| it.modified());
    if let Some(source) = built_at
        .ok()
        .and_then(|at| newer_source(folder, at, SOURCE_DEPTH_MAX))
    {
        let (module, source) = (module.display(), source.display());
        writeln!(
            errors,
            "warning: {module} is older than {source}; build it again"
        )?;
    }
    Ok(writeln!(out, "Packed {name}, SHA-256 {}", package.sha256)?)
}

/// A source file below `folder` that is newer than `built_at`. Links and what can't be read are skipped.
fn newer_source(folder: &Path, built_at: SystemTime, depth: usize) -> Option<PathBuf> {
    fs::read_dir(folder).ok()?.flatten().find_map(|entry| {
        let (path, metadata) = (entry.path(), entry.metadata().ok()?);
        let name = path.file_name()?.to_str()?;
        if name.starts_with('.') || ["target", "node_modules"].contains(&name) {
            return None;
        }
        if metadata.is_dir() {
            return newer_source(&path, built_at, depth.checked_sub(1)?);
        }
        let is_source = SOURCE_EXTENSIONS.contains(&path.extension()?.to_str()?);
        (is_source && metadata.modified().ok()? > built_at).then_some(path)
    })
}

/// Approves one upload of the package with this checksum, through the broker's data directory.
fn allow(sha256: &str, config: Option<&Path>, environment: Environment) -> Result<(), CliError> {
    let data_dir = data_dir(config, environment)?;
    let allowed = Folder::new(&data_dir).allow(sha256);
    allowed.map_err(file_error("allow the upload in", &data_dir))
}

fn data_dir(config: Option<&Path>, environment: Environment) -> Result<PathBuf, CliError> {
    let config = config.or_else(default_config);
    let loaded = local_config(config, environment).map_err(CliError::Failed)?;
    Ok(crate::broker::data_dir(&loaded.node.data_dir, config))
}

fn install(
    path: &Path,
    arguments: &BrokerArguments,
    environment: Environment,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let archive = read(path)?;
    let refused = |why| CliError::Refused(format!("{}: {why}", path.display()));
    let package = Package::read(&archive).map_err(refused)?;
    let broker = Broker::of(arguments, environment.clone())?;
    // This needs the broker's data directory. Without it, the upload fails with instructions.
    if arguments.api.url.is_none() {
        _ = allow(
            &package.sha256,
            arguments.api.config.as_deref(),
            environment,
        );
    }
    // The checksum is a safe multipart boundary: no archive contains its own.
    let (id, boundary) = (package.manifest.id(), &package.sha256);
    let head = format!(
        "--{boundary}\r\nContent-Disposition: form-data; name=\"plugin\"; filename=\"{id}.tar.gz\"\r\n\r\n"
    );
    let form = [
        head.as_bytes(),
        &archive,
        format!("\r\n--{boundary}--\r\n").as_bytes(),
    ]
    .concat();
    let kind = format!("multipart/form-data; boundary={boundary}");
    broker.send("POST", &format!("{BASE}/install"), (kind.as_str(), &form))?;
    let plugin = broker.read(&format!("{BASE}/{}", package.manifest.name))?;
    let status = plugin["status"].as_str().unwrap_or_default();
    print_message(&format!("Installed {id} ({status})"), arguments, out)
}

fn list(
    arguments: &BrokerArguments,
    environment: Environment,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let all = Broker::of(arguments, environment)?.read(BASE)?;
    let row = |[name, version, status, calls, failures]: [&str; 5]| {
        format!("{name:<24} {version:<10} {status:<12} {calls:>10} {failures:>8}")
    };
    if !arguments.json {
        writeln!(
            out,
            "{}",
            row(["NAME", "VERSION", "STATUS", "CALLS", "FAILURES"])
        )?;
    }
    for plugin in all.as_array().into_iter().flatten() {
        let [name, version, status] =
            ["name", "rel_vsn", "status"].map(|key| plugin[key].as_str().unwrap_or_default());
        let [calls, failures] = ["calls", "failures"].map(|key| plugin["metrics"][key].to_string());
        if arguments.json {
            writeln!(out, "{plugin}")?;
        } else {
            writeln!(out, "{}", row([name, version, status, &calls, &failures]))?;
        }
    }
    Ok(())
}

fn configure(
    plugin: &OnePlugin,
    settings: &[String],
    environment: Environment,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let broker = Broker::of(&plugin.broker, environment)?;
    let base = format!("{BASE}/{}", encoded(&plugin.name));
    let path = format!("{base}/config");
    let (config, conditional) = broker.request_for_update("GET", &path, "")?;
    let config = parse_response(&config)?;
    if settings.is_empty() {
        return Ok(writeln!(out, "{config:#}")?);
    }
    let schema = broker.read(&format!("{base}/schema"))?;
    let mut config = config.as_object().cloned().unwrap_or_default();
    for setting in settings {
        let malformed = || CliError::Refused("expected settings as KEY=VALUE".to_owned());
        let (key, text) = setting.split_once('=').ok_or_else(malformed)?;
        let is_string = schema["properties"][key]["type"] == "string";
        let json = serde_json::from_str(text).ok().filter(|_| !is_string);
        if text.is_empty() {
            config.remove(key);
        } else {
            config.insert(key.to_owned(), json.unwrap_or_else(|| text.into()));
        }
    }
    conditional.request("PUT", &path, &Value::Object(config).to_string())?;
    print_message(&format!("Configured {}", plugin.name), &plugin.broker, out)
}
