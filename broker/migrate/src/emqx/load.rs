//! Gathers EMQX's files and variables in its order of precedence.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf, absolute};

use broker_config::value::is_pem;
use serde_json::{Value, json};

use super::EmqxInput;
use super::origins::{Layer, Origins};
use super::syntax::{Reader, merge, nest, read, refuse_empty};
use crate::MigrationError;
use crate::draft::Draft;
use crate::limits::DEPTH_MAX;
use crate::recognize::{emqx_4_key, emqx_variables, is_mosquitto};
use crate::section::{Section, indexed, text};

const BASE: &str = "base.hocon";
const CLUSTER: &str = "cluster.hocon";
/// Where EMQX 5.0 saved runtime changes. They override all else.
const OVERRIDES: [&str; 2] = ["cluster-override.conf", "local-override.conf"];

/// Top-level keys that only EMQX 4 has.
const EMQX_4_KEYS: [&str; 5] = [
    "acl_file",
    "acl_nomatch",
    "allow_anonymous",
    "listener",
    "zone",
];

const EMQX_4: &str = "this is a setting of EMQX 4, and only configurations of EMQX 5 can be migrated. If you run EMQX 5, \
    where it has no effect, remove it";

const HARDENED: &str = "Skein assumes the defaults of the profile `legacy`, which allow more. Give every listener a `bind` \
    and an authenticator, write `on_missing_jwt = deny` for JWT, check that the ACL allows `auto_subscribe`, and unset this variable";

/// The precedence of `emqx.conf`.
const MAIN: u8 = 2;
/// The precedence of environment variables.
const VARIABLES: u8 = 3;

/// Settings that name a file, wherever they stand.
const FILE_KEYS: [&str; 6] = [
    "bootstrap_file",
    "cacertfile",
    "certfile",
    "init_file",
    "keyfile",
    "xml_dir",
];

/// Variables without `__` that are settings; the last three only in EMQX 4.
const ROOT_VARIABLES: &str = "authentication authorization listeners gateway exhook zones mqtt rewrite \
    allow_anonymous acl_nomatch acl_file";

/// Settings that are lists, wherever they stand. Elsewhere a number is a name, such as a rule's.
const LIST_KEYS: &str = "access_rules actions authentication check_origins checks ciphers client_attrs_init core_nodes \
    excludes fallback_actions ids is_match kafka_ext_headers predefined rewrite seeds servers sources \
    static_clientids supported_subprotocols tags topics verify_claims versions";

/// EMQX's directories, to which its paths are relative.
pub(super) struct Paths<'a> {
    etc: PathBuf,
    /// Its working directory.
    root: PathBuf,
    environment: &'a BTreeMap<String, String>,
}

impl<'a> Paths<'a> {
    fn new(files: &[PathBuf], environment: &'a BTreeMap<String, String>) -> Self {
        let to_absolute = |path: &Path| absolute(path).unwrap_or_else(|_| path.to_owned());
        let mut others = files.iter().filter(|file| !file.ends_with(CLUSTER));
        let beside = others
            .next()
            .and_then(|file| Some(to_absolute(file).parent()?.to_owned()));
        let above_data = files.iter().find_map(|file| {
            let file = to_absolute(file);
            let is_usual = file.ends_with("data/configs/cluster.hocon");
            Some(file.ancestors().nth(3).filter(|_| is_usual)?.join("etc"))
        });
        let named = environment
            .get("EMQX_ETC_DIR")
            .map(|it| to_absolute(Path::new(it)));
        let etc = named.or(beside).or(above_data);
        let etc = etc.unwrap_or_else(|| "/etc/emqx".into());
        // An archive or a container has `etc` below the working directory.
        let root = etc.parent().filter(|_| etc.ends_with("etc"));
        Self {
            root: root.unwrap_or(&etc).to_owned(),
            etc,
            environment,
        }
    }

    /// The file that EMQX opens for `written`.
    pub(super) fn resolve(&self, written: &str) -> String {
        if written.is_empty() || is_pem(written) {
            return written.to_owned();
        }
        let variable = written.strip_prefix("${").and_then(|it| it.split_once('}'));
        let path = match variable {
            Some(("EMQX_ETC_DIR", rest)) => format!("{}{rest}", self.etc.display()),
            Some((name, rest)) => match self.environment.get(name) {
                Some(value) => format!("{value}{rest}"),
                None => return written.to_owned(),
            },
            None => written.to_owned(),
        };
        self.root.join(path).display().to_string()
    }

    fn resolve_all(&self, value: &mut Value) {
        for item in value.as_array_mut().into_iter().flatten() {
            self.resolve_all(item);
        }
        for (name, value) in value.as_object_mut().into_iter().flatten() {
            match value.as_str() {
                Some(path) if FILE_KEYS.contains(&name.as_str()) => {
                    *value = self.resolve(path).into();
                }
                _ => self.resolve_all(value),
            }
        }
    }
}

/// All settings, with the paths of files resolved, and where they were written.
pub(super) fn load<'a>(
    input: &EmqxInput<'a>,
    draft: &mut Draft,
) -> Result<(Section, Paths<'a>, Origins), MigrationError> {
    let paths = Paths::new(input.files, input.environment);
    let mut reader = Reader::new(input.environment);
    let mut layers = variables(input.environment, &mut reader, draft)?;
    for file in input.files {
        refuse_empty(file)?;
        layers.push(layer(file, &mut reader)?);
    }
    let main = paths.etc.join("emqx.conf");
    if layers.iter().all(|it| it.precedence != MAIN) && !matches!(main.try_exists(), Ok(false)) {
        layers.push(layer(&main, &mut reader)?);
        draft.note(&main.display().to_string(), "also read, as EMQX does");
    }
    layers.sort_by_key(|it| it.precedence);
    // EMQX reads these by itself, and the dashboard saves authenticators there.
    let mut named = layers
        .iter()
        .rev()
        .map(|it| text(&it.settings["node"]["data_dir"]));
    let data = named.find(|folder| !folder.is_empty());
    let configs = Path::new(&paths.resolve(data.as_deref().unwrap_or("data"))).join("configs");
    let implied = [CLUSTER, OVERRIDES[0], OVERRIDES[1]].map(|name| configs.join(name));
    for file in implied.into_iter().chain([paths.etc.join(BASE)]) {
        if input
            .files
            .iter()
            .any(|it| it.file_name() == file.file_name())
        {
            continue;
        }
        let name = file.display().to_string();
        if !matches!(file.try_exists(), Ok(false)) {
            layers.push(layer(&file, &mut reader)?);
            draft.note(&name, "also read, as EMQX does");
        } else if file.ends_with(CLUSTER) {
            let why = "not found. It holds what was set in the dashboard, authentication included: if it is elsewhere, name it too";
            draft.note(&name, why);
        }
    }
    layers.sort_by_key(|it| it.precedence);
    let mut tree = merged(&layers);
    let origins = Origins(layers);
    if let Some(key) = EMQX_4_KEYS.into_iter().find(|it| tree.get(it).is_some()) {
        return Err(origins.annotate(MigrationError::new(key, EMQX_4)));
    }
    numbered_to_lists(&mut tree);
    paths.resolve_all(&mut tree);
    let fields = tree.as_object().cloned().unwrap_or_default();
    Ok((Section::new("", fields), paths, origins))
}

/// Merges sorted layers. All variables are applied at once, because several may make up one item of a list.
fn merged(layers: &[Layer]) -> Value {
    let mut tree = json!({});
    for group in layers.chunk_by(|a, b| [a.precedence, b.precedence] == [VARIABLES; 2]) {
        let mut over = json!({});
        for layer in group {
            merge(&mut over, layer.settings.clone());
        }
        merge(&mut tree, over);
    }
    tree
}

/// Turns the objects that numbered keys and variables make, as in `EMQX_REWRITE__1__ACTION`, into lists.
fn numbered_to_lists(value: &mut Value) {
    for item in value.as_array_mut().into_iter().flatten() {
        numbered_to_lists(item);
    }
    for (name, member) in value.as_object_mut().into_iter().flatten() {
        if let Some(items) = member.as_object().and_then(indexed)
            && !items.is_empty()
            && LIST_KEYS.split_whitespace().any(|key| key == name)
        {
            *member = items.into_iter().map(|(_, item)| item.clone()).collect();
        }
        numbered_to_lists(member);
    }
}

/// A higher precedence overrides a lower one.
fn precedence(file: &Path) -> u8 {
    match file.file_name().and_then(|name| name.to_str()) {
        Some(BASE) => 0,
        Some(CLUSTER) => 1,
        Some(name) if OVERRIDES.contains(&name) => 4,
        _ => MAIN,
    }
}

/// Parses one configuration file.
fn layer(file: &Path, reader: &mut Reader<'_>) -> Result<Layer, MigrationError> {
    let files_before = reader.files();
    let settings = reader.file(file, 0).map_err(|why| {
        let text = read(file).unwrap_or_default();
        let why = match emqx_4_key(&text) {
            Some((line, key)) => format!("line {line}: `{key}`: {EMQX_4}"),
            None if is_mosquitto(&text) => {
                "this is Mosquitto's format: use `--from mosquitto`".to_owned()
            }
            None => why,
        };
        MigrationError::new(file.display(), why)
    })?;
    let has_includes = reader.files() > files_before + 1;
    let includes = if has_includes { " or its includes" } else { "" };
    Ok(Layer {
        name: format!("{}{includes}", file.display()),
        precedence: precedence(file),
        settings,
    })
}

/// One layer for each variable that is a setting.
fn variables(
    environment: &BTreeMap<String, String>,
    reader: &mut Reader<'_>,
    draft: &mut Draft,
) -> Result<Vec<Layer>, MigrationError> {
    let mut layers = Vec::new();
    for name in emqx_variables(environment.keys().cloned()) {
        let key = name["EMQX_".len()..].to_lowercase();
        let path = key.split("__").filter(|part| !part.is_empty());
        let path: Vec<_> = path.map(str::to_owned).collect();
        if path.len() > DEPTH_MAX {
            return Err(MigrationError::new(name, "the name has too many parts"));
        } else if path.len() > 1 || ROOT_VARIABLES.split_whitespace().any(|root| root == key) {
            let value = reader.variable(&environment[&name]);
            let value = value.map_err(|why| MigrationError::new(&name, why))?;
            layers.push(Layer {
                name: format!("the variable {name}"),
                precedence: VARIABLES,
                settings: nest(&path, value),
            });
        } else if name == "EMQX_SECURITY_PROFILE" && environment[&name] == "hardened" {
            draft.error(&name, HARDENED);
        } else if name != "EMQX_ETC_DIR" {
            draft.dropped(&name, "not a key of the configuration");
        }
    }
    Ok(layers)
}
