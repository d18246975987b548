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
    pub(crate) package: &'static str,
    pub(crate) target: Target,
}

/// Which of the package's programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Bench(&'static str),
    Bin(&'static str),
    Example(&'static str),
}

impl Target {
    /// The option that selects it on cargo's command line, and its name.
    const fn selection(self) -> (&'static str, &'static str) {
        match self {
            Self::Bench(name) => ("--bench", name),
            Self::Bin(name) => ("--bin", name),
            Self::Example(name) => ("--example", name),
        }
    }
}

/// The broker executable.
pub(crate) const BROKER: Program = Program {
    package: "broker-server",
    target: Target::Bin("skein"),
};

/// The load generator executable.
pub(crate) const GENERATOR: Program = Program {
    package: "loadgen-cli",
    target: Target::Bin("loadgen"),
};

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
struct Line {
    reason: String,
    #[serde(default)]
    manifest_path: String,
    target: Option<LineTarget>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct LineTarget {
    name: String,
}

impl Programs {
    /// Builds programs with [`Profile::for_timings`], unless `SKEIN_PERF_PROGRAMS` names a folder that has them.
    ///
    /// # Errors
    ///
    /// As [`Self::add`].
    pub(crate) fn of(
        programs: impl IntoIterator<Item = Program>,
        interrupt: &Interrupt,
    ) -> Result<Self> {
        if let Some(folder) = env::var_os("SKEIN_PERF_PROGRAMS") {
            let folder = std::path::absolute(folder).context("SKEIN_PERF_PROGRAMS")?;
            let locate = |program: Program| (program, folder.join(program.target.selection().1));
            return Ok(Self(programs.into_iter().map(locate).collect()));
        }
        let mut built = Self::default();
        built.add(programs, Profile::for_timings(), interrupt)?;
        Ok(built)
    }

    /// Builds further programs.
    ///
    /// Results must not depend on which programs are selected, so all use the workspace's features
    /// and share build artifacts with `scripts/test`.
    ///
    /// # Errors
    ///
    /// If the build fails or is interrupted.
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
            let (kind, name) = program.target.selection();
            eprintln!("perf: building {name} of {}", program.package);
            command.args([kind, name]);
        }
        let output = command
            .arg("--message-format=json-render-diagnostics")
            .current_dir(root())
            .env_clear()
            .envs(env::vars_os().filter(|(name, _)| !is_about_this_package(name)))
            // Incremental builds use more codegen units and produce slower code.
            .envs((profile != Profile::Dev).then_some(("CARGO_INCREMENTAL", "0")))
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output()
            .context("run cargo")?;
        interrupt.check()?;
        ensure!(output.status.success(), "the build failed, see above");
        let printed = String::from_utf8_lossy(&output.stdout);
        for program in programs {
            let (package, (_, name)) = (program.package, program.target.selection());
            let path = executable(&printed, package, name)
                .with_context(|| format!("cargo does not say where {name} of {package} is"))?;
            self.0.insert(program, path);
        }
        Ok(())
    }

    /// Where a program is.
    ///
    /// # Errors
    ///
    /// If it was not built.
    pub(crate) fn path(&self, program: Program) -> Result<&Path> {
        let path = self.0.get(&program).map(PathBuf::as_path);
        path.with_context(|| format!("{program:?} was not built"))
    }
}

/// The compiler's version, `rustc 1.95.0 (59807616e 2026-04-14)`.
///
/// # Errors
///
/// If there is none.
pub(crate) fn compiler() -> Result<String> {
    let output = Command::new(tool("RUSTC", "rustc"))
        .arg("--version")
        .current_dir(root())
        .output()
        .context("run rustc")?;
    ensure!(output.status.success(), "rustc does not tell its version");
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
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Finds a package's executable in cargo's output.
fn executable(printed: &str, package: &str, name: &str) -> Option<PathBuf> {
    // A package's name is its path.
    let manifest = format!("-{package}-Cargo.toml");
    let lines = printed
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let mut built = lines.filter(|line: &Line| {
        let is_named = line
            .target
            .as_ref()
            .is_some_and(|target| target.name == name);
        let is_its = line.manifest_path.replace('/', "-").ends_with(&manifest);
        line.reason == "compiler-artifact" && is_named && is_its
    });
    built.find_map(|line| line.executable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_is_found_among_libraries_and_others() {
        let printed = r#"{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"cost"},"executable":null}
{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"other"},"executable":"/a/other-1"}
{"reason":"compiler-artifact","manifest_path":"/a/c/Cargo.toml","target":{"name":"cost"},"executable":"/a/cost-2"}
{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"cost"},"executable":"/a/cost-1"}
{"reason":"build-script-executed","package_id":"x"}
{"reason":"build-finished","success":true}
"#;
        assert_eq!(executable(printed, "a-b", "cost"), Some("/a/cost-1".into()));
        assert_eq!(executable(printed, "a-b", "none"), None);
    }

    #[test]
    fn the_compiler_tells_its_version() {
        assert!(compiler().unwrap().starts_with("rustc "));
    }
}
