//! Reads a `mosquitto.conf` with its included files, and sorts the options by what they apply to.

use std::path::{Path, PathBuf, absolute};

use serde_json::{Value, json};

use crate::MigrationError;
use crate::emqx::syntax::{read, refuse_empty};
use crate::limits::{FILES_MAX, INPUT_BYTES_MAX};
use crate::section::{Fields, Section, flag, scalar};

const GLOBAL: &str = "allow_duplicate_messages autosave_interval autosave_on_changes check_retain_source \
    clientid_prefixes connection_messages global_max_clients global_max_connections global_plugin include_dir log_dest \
    log_facility log_timestamp log_timestamp_format log_type max_inflight_bytes max_inflight_messages max_keepalive \
    max_packet_size max_queued_bytes max_queued_messages memory_limit message_size_limit per_listener_settings \
    persistence persistence_file persistence_location persistent_client_expiration pid_file queue_qos0_messages \
    retain_available retained_persistence retry_interval set_tcp_nodelay store_clean_interval sys_interval \
    upgrade_outgoing_qos user websockets_headers_size websockets_log_level";

/// For a listener with `per_listener_settings`, otherwise for all.
const SECURITY: &str = "acl_file allow_anonymous allow_zero_length_clientid auth_plugin \
    auth_plugin_deny_special_chars auto_id_prefix password_file plugin psk_file";

const LISTENER: &str = "bind_interface cafile capath certfile ciphers ciphers_tls1.3 crlfile dhparamfile http_dir \
    keyfile listener max_connections max_qos max_topic_alias maximum_qos mount_point protocol psk_hint \
    require_certificate socket_domain tls_engine tls_engine_kpass_sha1 tls_keyform tls_version \
    use_identity_as_username use_subject_as_username use_username_as_clientid";

/// These always apply to the default listener.
const DEFAULT_LISTENER: &str = "bind_address port";

/// And all that begin with `bridge_`.
const BRIDGE: &str = "address addresses cleansession clientid connection idle_timeout keepalive_interval \
    local_cleansession local_clientid local_password local_username notification_topic notifications \
    notifications_local_only password remote_clientid remote_password remote_username restart_timeout round_robin \
    start_type threshold topic try_private username";

const FILES: &str = "acl_file bridge_cafile bridge_capath bridge_certfile bridge_keyfile cafile capath certfile \
    crlfile include_dir keyfile password_file psk_file";

/// Options whose value is the rest of the line. That of the others is one word.
const TEXTS: &str = "address addresses clientid listener log_dest log_type mount_point password remote_clientid \
    remote_password remote_username topic username";

const REPEATED: &str = "log_dest log_type topic";

/// The options of a configuration.
#[derive(Default)]
pub(super) struct Options {
    pub(super) global: Section,
    /// The options of [`SECURITY`] that apply to all listeners.
    pub(super) security: Section,
    pub(super) default_listener: Section,
    pub(super) listeners: Vec<Section>,
    pub(super) bridges: Vec<Section>,
    /// The folder of the main file.
    folder: PathBuf,
    bytes: usize,
}

fn is_among(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|known| known == name)
}

/// Whether Mosquitto has an option of this name.
pub(crate) fn is_option(name: &str) -> bool {
    let mut groups = [GLOBAL, SECURITY, LISTENER, DEFAULT_LISTENER, BRIDGE].into_iter();
    let mut families = ["auth_opt_", "bridge_", "plugin_opt_"].into_iter();
    groups.any(|names| is_among(names, name)) || families.any(|start| name.starts_with(start))
}

impl Options {
    pub(super) fn read(file: &Path) -> Result<Self, MigrationError> {
        refuse_empty(file)?;
        let mut options = Self {
            folder: file.parent().unwrap_or(file).to_owned(),
            ..Self::default()
        };
        options.file(file, true)?;
        Ok(options)
    }

    pub(super) fn is_per_listener(&self) -> bool {
        flag(self.global.get("per_listener_settings")) == Some(true)
    }

    /// Takes the security options of `listener`, or copies those of all.
    pub(super) fn security_of(&self, listener: &mut Section) -> Section {
        let mut security = self.security.clone();
        let own = SECURITY.split_whitespace();
        let own: Fields = own
            .filter_map(|name| listener.fields.remove_entry(name))
            .collect();
        if !own.is_empty() {
            security.prefix.clone_from(&listener.prefix);
            security.fields.extend(own);
        }
        security
    }

    fn file(&mut self, file: &Path, is_main: bool) -> Result<(), MigrationError> {
        let text = read(file).map_err(|why| MigrationError::new(file.display(), why))?;
        self.bytes += text.len();
        if self.bytes > INPUT_BYTES_MAX {
            let why = format!("the configuration is larger than {INPUT_BYTES_MAX} bytes");
            return Err(MigrationError::new(file.display(), why));
        }
        for (number, line) in wire_text::lines(&text) {
            let failed =
                |why: String| MigrationError::new(format!("{}:{number}", file.display()), why);
            let (name, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            let rest = rest.trim();
            if !is_option(name) || rest.starts_with('=') && !name.ends_with("password") {
                return Err(failed(format!(
                    "expected an option of Mosquitto 2.0 and its value, found `{name}`"
                )));
            } else if rest.is_empty() {
                return Err(failed(format!("`{name}` has no value")));
            } else if name != "include_dir" {
                self.add(name, rest).map_err(failed)?;
            } else if is_main {
                // Mosquitto ignores this option in included files.
                let folder = self.resolve(rest);
                let files = included(&folder)
                    .map_err(|why| failed(format!("{}: {why}", folder.display())))?;
                files.iter().try_for_each(|file| self.file(file, false))?;
            }
        }
        Ok(())
    }

    /// A relative path is in the working directory, as for Mosquitto, or else beside the main file.
    fn resolve(&self, written: &str) -> PathBuf {
        let folder = if Path::new(written).exists() {
            Path::new("")
        } else {
            &self.folder
        };
        let path = folder.join(written);
        absolute(&path).unwrap_or(path)
    }

    fn add(&mut self, name: &str, rest: &str) -> Result<(), String> {
        let word = rest.split_whitespace().next().unwrap_or(rest);
        let value = if is_among(FILES, name) {
            self.resolve(rest).display().to_string().into()
        } else if is_among(TEXTS, name) {
            rest.into()
        } else {
            scalar(word)
        };
        let prefix = format!("{name} {word}: ");
        match name {
            "listener" => self.listeners.push(Section::new(prefix, Fields::new())),
            "connection" => self.bridges.push(Section::new(prefix, Fields::new())),
            _ => {}
        }
        let section = if is_among(SECURITY, name) && !self.is_per_listener() {
            &mut self.security
        } else if is_among(SECURITY, name) || is_among(LISTENER, name) {
            self.listeners
                .last_mut()
                .unwrap_or(&mut self.default_listener)
        } else if is_among(DEFAULT_LISTENER, name) {
            &mut self.default_listener
        } else if is_among(BRIDGE, name) || name.starts_with("bridge_") {
            let bridge = self.bridges.last_mut();
            bridge.ok_or_else(|| format!("`{name}` must follow a `connection`"))?
        } else {
            &mut self.global
        };
        if is_among(REPEATED, name) {
            section.set_default(name, json!([]));
            if let Some(Value::Array(items)) = section.fields.get_mut(name) {
                items.push(value);
            }
        } else if is_among(FILES, name) && section.has(name) && *section.get(name) != value {
            return Err(format!("`{name}` is given twice"));
        } else {
            section.insert(name, value);
        }
        Ok(())
    }
}

/// The files `*.conf` of a folder, in Mosquitto's order.
fn included(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let entries = std::fs::read_dir(folder).and_then(|entries| {
        let paths = entries.take(FILES_MAX + 1).map(|entry| Ok(entry?.path()));
        paths.collect::<Result<Vec<_>, _>>()
    });
    let mut files = entries.map_err(|error| format!("can't be read: {error}"))?;
    if files.len() > FILES_MAX {
        return Err(format!("has more than {FILES_MAX} files"));
    }
    files.retain(|file| file.extension().is_some_and(|it| it == "conf"));
    files.sort_by_cached_key(|file| (file.to_string_lossy().to_lowercase(), file.clone()));
    Ok(files)
}
