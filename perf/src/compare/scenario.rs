//! Scenarios, one per file in `perf/scenarios`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use super::figure::Figure;
use super::goal::Goal;
use crate::adapter::{Feature, Transport, toml_files};
use crate::machine::first_processor;

/// A load and its figures, as defined in `perf/scenarios/NAME.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scenario {
    /// The name of the file.
    #[serde(skip)]
    pub(crate) name: String,
    /// The label in reports.
    pub(crate) title: String,
    /// Sort key, ascending.
    pub(crate) order: u32,
    /// The suites that contain it.
    pub(crate) suites: Vec<Suite>,
    /// Required broker features.
    #[serde(default)]
    pub(crate) needs: Vec<Feature>,
    /// The transport, if not plain TCP. Adds its load generator arguments.
    pub(crate) transport: Option<Transport>,
    /// Load generator arguments; `{seconds}` is the duration and `{count}` one of `counts`.
    pub(crate) arguments: Vec<String>,
    /// A low and a high count, run against the same process. Figures are the slope between them.
    pub(crate) counts: Option<[u32; 2]>,
    /// Caps the rounds of slow scenarios with little variance.
    pub(crate) rounds_max: Option<u32>,
    /// The reported figures, primary first.
    pub(crate) figures: Vec<Figure>,
    /// How it is run against the relay, if not with the same arguments and `--raw`.
    #[serde(default)]
    pub(crate) relay: RelaySettings,
    /// Performance goals.
    #[serde(default)]
    pub(crate) goals: Vec<Goal>,
}

/// How a scenario is run against the relay.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RelaySettings {
    /// Other arguments.
    pub(crate) arguments: Option<Vec<String>>,
    /// Why it is not run.
    pub(crate) unsupported: Option<String>,
}

/// A set of scenarios.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Suite {
    /// All scenarios, with more rounds.
    Full,
    /// Everyday traffic, to compare numbers of shards.
    Shards,
    /// A quick functional check.
    Smoke,
    /// The main scenarios, about 15 minutes.
    Standard,
}

impl Suite {
    /// The suite of this name, if it is one.
    fn named(name: &str) -> Option<Self> {
        match name {
            "full" => Some(Self::Full),
            "shards" => Some(Self::Shards),
            "smoke" => Some(Self::Smoke),
            "standard" => Some(Self::Standard),
            _ => None,
        }
    }

    /// The default number of rounds and seconds per measurement.
    pub(crate) fn effort(self) -> (u32, u32) {
        match self {
            Self::Full => (5, 10),
            Self::Smoke => (1, 2),
            Self::Shards | Self::Standard => (3, 3),
        }
    }
}

/// The scenarios of a suite, or those named, and the suite that sets how long they take.
///
/// # Errors
///
/// If a name is unknown or a file is invalid.
pub(crate) fn choose(wanted: &str) -> Result<(Vec<Scenario>, Suite)> {
    let mut all = load(&folder())?;
    if let Some(suite) = Suite::named(wanted) {
        all.retain(|scenario| scenario.suites.contains(&suite));
        return Ok((all, suite));
    }
    let names = wanted.split(',').collect::<Vec<_>>();
    for name in &names {
        if !all.iter().any(|scenario| scenario.name == *name) {
            let known = all.iter().map(|scenario| scenario.name.as_str());
            let known = known.collect::<Vec<_>>().join(", ");
            bail!("{name} is no scenario; there are smoke, standard, shards, full, {known}");
        }
    }
    all.retain(|scenario| names.contains(&scenario.name.as_str()));
    Ok((all, Suite::Standard))
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")
}

/// All scenarios of a folder, in their order.
fn load(folder: &Path) -> Result<Vec<Scenario>> {
    let mut scenarios = Vec::new();
    for (name, path) in toml_files(folder)? {
        let text = fs::read_to_string(&path);
        let scenario = text
            .map_err(Into::into)
            .and_then(|text| parse(&name, &text));
        scenarios.push(scenario.with_context(|| format!("read {}", path.display()))?);
    }
    scenarios.sort_by(|one, other| (one.order, &one.name).cmp(&(other.order, &other.name)));
    Ok(scenarios)
}

/// A scenario from its text.
fn parse(name: &str, text: &str) -> Result<Scenario> {
    let mut scenario: Scenario = toml::from_str(text)?;
    name.clone_into(&mut scenario.name);
    let through = scenario.transport.map_or(&[][..], Transport::arguments);
    let through = through.iter().map(|word| (*word).to_owned());
    scenario.arguments.extend(through);
    let has_count = scenario
        .arguments
        .iter()
        .any(|text| text.contains("{count}"));
    if has_count != scenario.counts.is_some() {
        bail!("counts and {{count}} in arguments belong together");
    }
    if scenario.counts.is_some_and(|[few, many]| few >= many) {
        bail!("counts: the first must be smaller than the second");
    }
    if scenario.figures.is_empty() {
        bail!("figures: one is needed at least");
    }
    let has_counts = scenario.counts.is_some();
    if (scenario.figures.iter()).any(|figure| figure.is_slope() != has_counts) {
        bail!("figures: those per connection need counts, and others need none");
    }
    if let Some(goal) = scenario
        .goals
        .iter()
        .find(|goal| !scenario.figures.contains(&goal.figure))
    {
        bail!("goals: {:?} is not among the figures", goal.figure);
    }
    let is_unbound = |goal: &&Goal| goal.at_least.is_none() && goal.at_most.is_none();
    if let Some(goal) = scenario.goals.iter().find(is_unbound) {
        bail!("goals: {:?} needs at_least or at_most", goal.figure);
    }
    if scenario.relay.arguments.is_some() && scenario.relay.unsupported.is_some() {
        bail!("relay: either arguments or unsupported");
    }
    Ok(scenario)
}

impl Scenario {
    /// How many of `all` rounds it takes part in.
    pub(crate) fn rounds(&self, all: u32) -> u32 {
        self.rounds_max.map_or(all, |most| most.min(all))
    }

    /// The load generator's arguments, or the reason why the relay cannot run the scenario.
    pub(crate) fn arguments(&self, raw: bool) -> Result<Vec<String>, String> {
        if !raw {
            return Ok(self.arguments.clone());
        }
        if let Some(reason) = &self.relay.unsupported {
            return Err(reason.clone());
        }
        let mut arguments = self
            .relay
            .arguments
            .as_ref()
            .unwrap_or(&self.arguments)
            .clone();
        arguments.push("--raw".to_owned());
        Ok(arguments)
    }
}

/// Fills in the placeholders and pins the load generator to a processor.
///
/// Wake-up cost depends on thread placement, so the load always comes from the first processor, as
/// network interrupts often do.
pub(crate) fn load_arguments(
    arguments: &[String],
    seconds: u32,
    count: Option<u32>,
) -> Vec<String> {
    let mut load = fill(arguments, seconds, count);
    if let Some(processor) = first_processor() {
        load.extend(["--cpus".to_owned(), processor.to_string()]);
    }
    load
}

/// Arguments with the placeholders replaced.
fn fill(arguments: &[String], seconds: u32, count: Option<u32>) -> Vec<String> {
    let filled = arguments.iter().map(|text| {
        let text = text.replace("{seconds}", &seconds.to_string());
        count.map_or_else(
            || text.clone(),
            |count| text.replace("{count}", &count.to_string()),
        )
    });
    filled.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::Folder;

    const MINIMAL: &str = "title = \"A\"\norder = 1\nsuites = [\"smoke\"]\n\
                         arguments = [\"p2p\", \"-d\", \"{seconds}s\"]\n\
                         figures = [\"deliveries-per-cpu-second\"]\n";

    fn error(text: &str) -> String {
        format!("{:#}", parse("a", text).expect_err("it is wrong"))
    }

    #[test]
    fn every_scenario_of_the_repository_is_right_and_smoke_is_part_of_standard() {
        let all = load(&folder()).expect("they are right");
        let of = |suite| {
            all.iter()
                .filter(move |scenario| scenario.suites.contains(&suite))
        };
        assert_eq!(of(Suite::Smoke).count(), 3);
        assert!(of(Suite::Smoke).all(|scenario| scenario.suites.contains(&Suite::Standard)));
        assert!(of(Suite::Standard).all(|scenario| scenario.suites.contains(&Suite::Full)));
        // A goal that refers to an unknown broker would never be checked.
        let brokers = Folder::default().names().expect("there are adapters");
        let goals = all.iter().flat_map(|scenario| &scenario.goals);
        for broker in goals.flat_map(|goal| goal.to.iter().chain(&goal.of)) {
            assert!(brokers.contains(broker), "{broker}");
        }
    }

    #[test]
    fn the_example_of_the_documentation_is_right() {
        let readme = include_str!("../../README.md");
        let examples = readme.split("```toml").skip(1);
        let mut examples = examples.filter_map(|text| text.split("```").next());
        let example = examples.find(|text| text.contains("arguments = ["));
        let example = example.expect("there is one");
        assert_eq!(parse("mine", example).expect("it is valid").order, 13);
    }

    #[test]
    fn scenarios_are_chosen_by_suite_or_by_name() {
        let (scenarios, suite) = choose("p2p-qos1,p2p-qos0").expect("they are there");
        let names = scenarios.iter().map(|scenario| scenario.name.as_str());
        assert_eq!(names.collect::<Vec<_>>(), ["p2p-qos0", "p2p-qos1"]);
        assert_eq!(suite, Suite::Standard);
        let error = choose("p2p-qos0,nonsense")
            .expect_err("it is none")
            .to_string();
        assert!(error.starts_with("nonsense is no scenario"), "{error}");
    }

    #[test]
    fn contradictions_are_named() {
        assert!(parse("a", MINIMAL).is_ok());
        assert!(error(&format!("{MINIMAL}counts = [1, 2]\n")).contains("belong together"));
        assert!(error(&MINIMAL.replace("title", "titel")).contains("titel"));
        let slope = MINIMAL.replace("deliveries-per-cpu-second", "bytes-per-connection");
        assert!(error(&slope).contains("need counts"));
        let goal = "[[goals]]\nfigure = \"latency-p50\"\nat_most = 1.0\nto = \"mosquitto\"\n";
        assert!(error(&format!("{MINIMAL}{goal}")).contains("not among the figures"));
        let both = "[\"bytes-per-connection\", \"latency-p50\"]";
        let mixed = MINIMAL.replace("[\"deliveries-per-cpu-second\"]", both);
        let mixed = mixed.replace("{seconds}s", "{count}");
        assert!(error(&format!("{mixed}counts = [1, 2]\n")).contains("others need none"));
        let unbound = "[[goals]]\nfigure = \"deliveries-per-cpu-second\"\n";
        assert!(error(&format!("{MINIMAL}{unbound}")).contains("needs at_least or at_most"));
    }

    #[test]
    fn the_relay_gets_the_same_bytes_unless_it_cannot() {
        let mut scenario = parse("a", MINIMAL).expect("it is valid");
        let raw = scenario.arguments(true).expect("nothing forbids it");
        assert_eq!(fill(&raw, 3, None), ["p2p", "-d", "3s", "--raw"]);
        scenario.relay.unsupported = Some("no".to_owned());
        assert_eq!(scenario.arguments(true), Err("no".to_owned()));
        assert!(scenario.arguments(false).is_ok());
    }
}
