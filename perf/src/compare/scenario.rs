//! The scenario files in `perf/scenarios`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use serde::Deserialize;

use super::comparison::ScenarioDescription;
use super::figure::Figure;
use super::goal::Goal;
use crate::adapter::{Feature, Transport, Values, toml_files};
use crate::load::{Load, warm_up};

/// A load and its figures, as defined in `perf/scenarios/NAME.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scenario {
    /// The file stem, followed by the variant's name if there is one.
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
    /// Load generator arguments; `{seconds}`, `{warm_up}` and `{count}` are filled in.
    pub(crate) arguments: Vec<String>,
    /// A low and a high count, run against the same process. Figures are the slope between them.
    pub(crate) counts: Option<[u32; 2]>,
    /// Caps the rounds of slow scenarios with little variance.
    pub(crate) rounds_max: Option<u32>,
    /// The reported figures, primary first.
    pub(crate) figures: Vec<Figure>,
    /// How it is run against the bare byte relay, if not with the same arguments and `--raw`.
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

/// A scenario that differs from the rest of its file in a few keys or options.
#[derive(Deserialize)]
struct Variant {
    name: String,
    #[serde(default)]
    options: String,
    #[serde(flatten)]
    overrides: toml::Table,
}

/// A set of scenarios.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Suite {
    /// All scenarios except those of `sweep` and `fixed`, with more rounds.
    Full,
    /// Everyday traffic, to compare numbers of shards.
    Shards,
    /// A quick functional check.
    Smoke,
    /// The main scenarios, about 15 minutes.
    Standard,
    /// Batched loads that each vary one parameter.
    Sweep,
    /// Batched loads at a fixed rate, which leave the generator idle time.
    Fixed,
}

impl Suite {
    /// The default number of rounds and seconds per measurement.
    pub(crate) fn default_rounds_and_seconds(self) -> (u32, u32) {
        match self {
            Self::Full => (5, 10),
            Self::Smoke => (1, 2),
            Self::Shards | Self::Standard | Self::Sweep | Self::Fixed => (3, 3),
        }
    }
}

/// The scenarios in a list of suites and scenario names, and the suite that sets how long they take.
pub(crate) fn choose(wanted: &str) -> Result<(Vec<Scenario>, Suite)> {
    let mut all = load(&folder())?;
    let selects = |name: &str, scenario: &Scenario| {
        scenario.name == name
            || Suite::from_str(name, false).is_ok_and(|suite| scenario.suites.contains(&suite))
    };
    for name in wanted.split(',') {
        if !all.iter().any(|scenario| selects(name, scenario)) {
            let known = all.iter().map(|scenario| scenario.name.as_str());
            let known = known.collect::<Vec<_>>().join(", ");
            bail!("unknown scenario {name}; choose a suite, or from {known}");
        }
    }
    all.retain(|scenario| wanted.split(',').any(|name| selects(name, scenario)));
    let suite = Suite::from_str(wanted, false).unwrap_or(Suite::Standard);
    Ok((all, suite))
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")
}

/// All scenarios of a directory, by order, file name and position in the file.
fn load(folder: &Path) -> Result<Vec<Scenario>> {
    let mut scenarios = Vec::new();
    for (name, path) in toml_files(folder)? {
        let context = || format!("read {}", path.display());
        let text = fs::read_to_string(&path).with_context(context)?;
        scenarios.extend(parse(&name, &text).with_context(context)?);
    }
    scenarios.sort_by_key(|scenario| scenario.order);
    Ok(scenarios)
}

/// The scenario of a file, or one for each of its variants.
fn parse(name: &str, text: &str) -> Result<Vec<Scenario>> {
    let mut base: toml::Table = toml::from_str(text)?;
    let Some(variants) = base.remove("variants") else {
        return Ok(vec![validate(name, base.try_into()?)?]);
    };
    let expand = |variant: Variant| {
        let (name, mut table) = (format!("{name}-{}", variant.name), base.clone());
        table.extend(variant.overrides);
        let mut scenario: Scenario = table.try_into().context(name.clone())?;
        apply_options(&mut scenario.arguments, &variant.options);
        validate(&name, scenario).context(name)
    };
    let variants: Vec<Variant> = variants.try_into()?;
    variants.into_iter().map(expand).collect()
}

/// Replaces the values of flags that `arguments` already has, and appends the other flags.
/// A leading word without a dash replaces the subcommand.
fn apply_options(arguments: &mut Vec<String>, options: &str) {
    let mut position = 0;
    for word in options.split_whitespace() {
        if word.starts_with('-') {
            let existing = arguments.iter().position(|it| it == word);
            position = existing.unwrap_or(arguments.len());
        }
        match arguments.get_mut(position) {
            Some(argument) => word.clone_into(argument),
            None => arguments.push(word.to_owned()),
        }
        position += 1;
    }
}

/// Names a scenario, adds the arguments of its transport, and checks it.
fn validate(name: &str, mut scenario: Scenario) -> Result<Scenario> {
    name.clone_into(&mut scenario.name);
    let flags = scenario.transport.map_or(&[][..], Transport::arguments);
    let flags = flags.iter().map(|word| (*word).to_owned());
    scenario.arguments.extend(flags);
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
        bail!("figures must not be empty");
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
    /// The load with all placeholders filled in, for the relay if `is_raw`.
    pub(crate) fn load(&self, is_raw: bool, seconds: u32, count: Option<u32>) -> Load {
        let values = Values::default()
            .with("seconds", seconds)
            .with("warm_up", warm_up(seconds))
            .with("count", count.unwrap_or(0));
        let arguments = self.relay.arguments.as_ref().filter(|_| is_raw);
        let arguments = arguments.unwrap_or(&self.arguments).iter();
        let mut load = Load::new("", seconds);
        load.arguments.extend(arguments.map(|it| values.fill(it)));
        load.arguments.extend(is_raw.then(|| "--raw".to_owned()));
        load.pinned()
    }

    /// Describes the scenario for the report.
    pub(crate) fn describe(&self, seconds: u32) -> ScenarioDescription {
        let load = self.load(false, seconds, self.counts.map(|[_, many]| many));
        ScenarioDescription {
            name: self.name.clone(),
            title: self.title.clone(),
            command: [vec!["loadgen".to_owned()], load.arguments].concat(),
            figures: self.figures.clone(),
            goals: self.goals.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::target::Target;

    const MINIMAL: &str = "title = \"A\"\norder = 1\nsuites = [\"smoke\"]\n\
                         arguments = [\"p2p\", \"-d\", \"{seconds}s\"]\n\
                         figures = [\"deliveries-per-cpu-second\"]\n";

    fn error(text: &str) -> String {
        format!("{:#}", parse("a", text).expect_err("it is wrong"))
    }

    #[test]
    fn all_bundled_scenarios_are_valid_and_suites_are_nested() {
        let all = load(&folder()).expect("they are right");
        let of = |suite| {
            all.iter()
                .filter(move |scenario| scenario.suites.contains(&suite))
        };
        assert_eq!(of(Suite::Smoke).count(), 3);
        assert!(of(Suite::Smoke).all(|scenario| scenario.suites.contains(&Suite::Standard)));
        assert!(of(Suite::Standard).all(|scenario| scenario.suites.contains(&Suite::Full)));
        // A goal that refers to an unknown broker would never be checked.
        let brokers = crate::adapter::names().expect("there are adapters");
        let goals = all.iter().flat_map(|scenario| &scenario.goals);
        for broker in goals.flat_map(|goal| goal.to.iter().chain(&goal.of)) {
            assert!(brokers.contains(broker), "{broker}");
        }
    }

    #[test]
    fn the_readme_example_is_valid() {
        let readme = include_str!("../../README.md");
        let examples = readme.split("```toml").skip(1);
        let mut examples = examples.filter_map(|text| text.split("```").next());
        let example = examples.find(|text| text.contains("arguments = ["));
        let example = example.expect("there is one");
        assert_eq!(parse("mine", example).expect("it is valid")[0].order, 13);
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
        assert!(error.starts_with("unknown scenario nonsense"), "{error}");
    }

    #[test]
    fn a_list_may_mix_suites_and_scenarios() {
        let (scenarios, _) = choose("fixed,p2p-qos0,fixed-qos1").unwrap();
        let names: Vec<_> = scenarios.iter().map(|it| it.name.as_str()).collect();
        let expected = ["p2p-qos0", "fixed-qos0", "fixed-qos1", "fixed-4k-qos1"];
        assert_eq!(names, expected);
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
    fn the_relay_gets_the_same_load_unless_it_is_unsupported() {
        let mut scenario = parse("a", MINIMAL).unwrap().remove(0);
        assert_eq!(
            scenario.load(true, 3, None).arguments[..4],
            ["p2p", "-d", "3s", "--raw"]
        );
        assert_eq!(Target::Relay.unsupported_reason(&scenario), None);
        scenario.relay.unsupported = Some("no".to_owned());
        assert_eq!(
            Target::Relay.unsupported_reason(&scenario).as_deref(),
            Some("no")
        );
    }

    #[test]
    fn a_variant_overrides_keys_and_options() {
        let variants = "[[variants]]\nname = 'b'\ntitle = 'B'\noptions = 'shared -q 1 -d 2s'\n";
        let text = format!("{MINIMAL}{variants}[[variants]]\nname = 'c'\n");
        let line = |it: &Scenario| format!("{} {} {}", it.name, it.title, it.arguments.join(" "));
        let lines: Vec<_> = parse("a", &text).unwrap().iter().map(line).collect();
        assert_eq!(
            lines,
            ["a-b B shared -d 2s -q 1", "a-c A p2p -d {seconds}s"]
        );
        assert!(error(&format!("{text}titel = 'C'\n")).contains("titel"));
    }
}
