//! The programs that are measured, built by cargo.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::interrupt::Interrupt;

/// A program of this workspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Program {
    package: &'static str,
    /// Cargo's option for its target type, such as `--bin`.
    kind: &'static str,
    name: &'static str,
}

pub(crate) const BROKER: Program = Program::new("broker-server", "--bin", "skein");
pub(crate) const GENERATOR: Program = Program::new("loadgen-cli", "--bin", "loadgen");
/// Plays mixes of the production workload on engines without sockets.
pub(crate) const MIXES: Program = Program::new("broker-mixes", "--bin", "mixes");

/// The environment variable that names a directory of prebuilt programs.
const PREBUILT: &str = "SKEIN_PERF_PROGRAMS";

impl Program {
    pub(crate) const fn new(package: &'static str, kind: &'static str, name: &'static str) -> Self {
        Self {
            package,
            kind,
            name,
        }
    }
}

/// A Cargo profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The build of the tests.
    Dev,
    /// Optimised, without link-time optimisation.
    Release,
    /// The build of the packages.
    Dist,
}

impl Profile {
    /// The profile for timings: `dist` if this program was built with it, else `release`.
    pub(crate) fn for_timings() -> Self {
        let own = env::current_exe().unwrap_or_default();
        if own.parent().is_some_and(|folder| folder.ends_with("dist")) {
            Self::Dist
        } else {
            Self::Release
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Release => "release",
            Self::Dist => "dist",
        }
    }
}

/// Paths of the built programs.
#[derive(Debug, Default)]
pub(crate) struct Programs(BTreeMap<Program, PathBuf>);

/// A JSON message from cargo.
#[derive(Deserialize)]
struct CargoMessage {
    reason: String,
    #[serde(default)]
    manifest_path: String,
    target: Option<CargoTarget>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct CargoTarget {
    name: String,
}

impl Programs {
    /// Builds programs with [`Profile::for_timings`], unless they are prebuilt.
    pub(crate) fn of(programs: &[Program], interrupt: &Interrupt) -> Result<Self> {
        if env::var_os(PREBUILT).is_some() {
            return Self::in_folder(programs, &release_folder()?);
        }
        let mut built = Self::default();
        built.add(programs.iter().copied(), Profile::for_timings(), interrupt)?;
        Ok(built)
    }

    /// Locates prebuilt programs.
    pub(crate) fn in_folder(programs: &[Program], folder: &Path) -> Result<Self> {
        let mut located = Self::default();
        for program in programs {
            let path = std::path::absolute(folder.join(program.name))?;
            ensure!(path.is_file(), "{} is missing", path.display());
            located.insert(*program, path);
        }
        Ok(located)
    }

    /// Sets the path of a prebuilt program.
    pub(crate) fn insert(&mut self, program: Program, path: PathBuf) {
        self.0.insert(program, path);
    }

    /// Builds further programs.
    ///
    /// Results must not depend on which programs are selected, so all use the workspace's features
    /// and share build artifacts with `scripts/test`.
    pub(crate) fn add(
        &mut self,
        programs: impl IntoIterator<Item = Program>,
        profile: Profile,
        interrupt: &Interrupt,
    ) -> Result<()> {
        let programs: BTreeSet<Program> = programs.into_iter().collect();
        if programs.is_empty() {
            return Ok(());
        }
        let mut command = Command::new(tool("CARGO", "cargo"));
        command.args(["build", "--workspace", "--locked", "--quiet"]);
        command.args(["--profile", profile.name()]);
        for program in &programs {
            let Program { kind, name, .. } = *program;
            eprintln!("perf: building {name} of {}", program.package);
            command.args([kind, name]);
        }
        // With `SKEIN_LINT`, clippy is the compiler, and it generates other code than rustc.
        let is_passed_on = |name: &OsStr| {
            !is_about_this_package(name) && (profile == Profile::Dev || name != "SKEIN_LINT")
        };
        let output = command
            .arg("--message-format=json-render-diagnostics")
            .current_dir(root())
            .env_clear()
            .envs(env::vars_os().filter(|(name, _)| is_passed_on(name)))
            // Incremental builds use more codegen units and produce slower code.
            .envs((profile != Profile::Dev).then_some(("CARGO_INCREMENTAL", "0")))
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output()
            .context("run cargo")?;
        interrupt.check()?;
        ensure!(output.status.success(), "the build failed, see above");
        let stdout = String::from_utf8_lossy(&output.stdout);
        for program in programs {
            let Program { package, name, .. } = program;
            let path = executable(&stdout, package, name)
                .with_context(|| format!("cargo reported no path for {name} of {package}"))?;
            self.0.insert(program, path);
        }
        Ok(())
    }

    /// The path of a program.
    pub(crate) fn path(&self, program: Program) -> Result<&Path> {
        let path = self.0.get(&program).map(PathBuf::as_path);
        path.with_context(|| format!("{program:?} was not built"))
    }
}

/// The compiler's version, such as `rustc 1.100.0 (HASH DATE)`.
pub(crate) fn compiler() -> Result<String> {
    let output = Command::new(tool("RUSTC", "rustc"))
        .arg("--version")
        .current_dir(root())
        .output()
        .context("run rustc")?;
    ensure!(output.status.success(), "rustc --version failed");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The tool named by cargo's environment variable, or else the one in `PATH`.
fn tool(variable: &str, name: &str) -> OsString {
    env::var_os(variable).unwrap_or_else(|| name.into())
}

/// Whether cargo set this variable to describe the running package. The build script of `ring`
/// tracks these, so passing them on would rebuild its dependents now and again in the next build.
fn is_about_this_package(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// The workspace.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The directory of optimised programs: the prebuilt ones, or those in the target directory.
pub(crate) fn release_folder() -> Result<PathBuf> {
    Ok(match env::var_os(PREBUILT) {
        Some(folder) => std::path::absolute(folder).context(PREBUILT)?,
        None => target_folder()?.join(Profile::for_timings().name()),
    })
}

/// The Cargo target directory that contains this program.
pub(crate) fn target_folder() -> Result<PathBuf> {
    let own = env::current_exe().context("find this program")?;
    Ok(own.ancestors().nth(2).unwrap_or(&own).to_owned())
}

/// Finds a package's executable in cargo's output.
fn executable(stdout: &str, package: &str, name: &str) -> Option<PathBuf> {
    // A package's name is its path.
    let manifest = format!("-{package}-Cargo.toml");
    let lines = stdout
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let mut built = lines.filter(|line: &CargoMessage| {
        let is_named = line
            .target
            .as_ref()
            .is_some_and(|target| target.name == name);
        let is_in_package = line.manifest_path.replace('/', "-").ends_with(&manifest);
        line.reason == "compiler-artifact" && is_named && is_in_package
    });
    built.find_map(|line| line.executable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_is_found_among_libraries_and_others() {
        let stdout = r#"{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"cost"},"executable":null}
{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"other"},"executable":"/a/other-1"}
{"reason":"compiler-artifact","manifest_path":"/a/c/Cargo.toml","target":{"name":"cost"},"executable":"/a/cost-2"}
{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"cost"},"executable":"/a/cost-1"}
{"reason":"build-script-executed","package_id":"x"}
{"reason":"build-finished","success":true}
"#;
        assert_eq!(executable(stdout, "a-b", "cost"), Some("/a/cost-1".into()));
        assert_eq!(executable(stdout, "a-b", "none"), None);
    }

    #[test]
    fn the_compiler_version_is_detected() {
        assert!(compiler().unwrap().starts_with("rustc "));
    }
}
