//! Adapts `workload.toml` to a size, a rate and a broker, and lists its clients.

use anyhow::{Context, Result, ensure};
use loadgen_plan::{Group, Options, Plan, RunId, TemplateContext, file, parse_duration};
use toml::{Table, Value, toml};

use super::Production;

const WORKLOAD: &str = include_str!("../../../production/workload.toml");

/// How a broker keeps tenants apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tenants {
    /// It isolates them, so all use the same client IDs and topics.
    Isolated,
    /// It does not, so these begin with the tenant.
    Prefixed,
}

/// A scenario file for one run.
pub(super) struct Scenario {
    pub(super) text: String,
    /// Of the measured stage.
    pub(super) seconds: u32,
    pub(super) tenants: Tenants,
    pub(super) clients: Vec<Client>,
}

/// One client of the scenario.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) group: String,
    pub(super) tenant: String,
    pub(super) id: String,
    pub(super) username: String,
    pub(super) password: String,
    pub(super) filters: Vec<String>,
    /// A filter that matches the topics of its messages.
    pub(super) topics: Option<String>,
    /// The topic of its will and birth message. Only devices have one.
    pub(super) status: Option<String>,
    /// Whether it replies to the commands that it subscribes to.
    pub(super) responds: bool,
}

impl Scenario {
    pub(super) fn new(size: Production, tenants: Tenants) -> Result<Self> {
        let mut table: Table = WORKLOAD.parse()?;
        let seconds = add_sampling_stages(&mut table, size.seconds)?;
        let groups = table["group"].as_array_mut().context("no groups")?;
        let rate = |it: &Value| number(it.get("publish")?.get("rate")?);
        let pace = f64::from(size.rate) / groups.iter().filter_map(rate).sum::<f64>();
        let devices = groups.iter().filter(|it| it.get("will").is_some());
        let devices: i64 = devices.filter_map(|it| it["clients"].as_integer()).sum();
        for group in groups.iter_mut().filter_map(Value::as_table_mut) {
            if let Some(wanted) = size.devices {
                resize(group, wanted.into(), devices)?;
            }
            for key in ["publish", "churn"] {
                if let Some(rate) = group.get_mut(key).and_then(|it| it.get_mut("rate")) {
                    *rate = (pace * number(rate).context("a rate is no number")?).into();
                }
            }
            if tenants == Tenants::Prefixed {
                add_prefix(group).context("a group lacks a tenant or a user name")?;
            }
        }
        let text = table.to_string();
        let clients = clients(&file::parse(&text, &Options::default(), 1.0)?)?;
        Ok(Self {
            text,
            seconds,
            tenants,
            clients,
        })
    }
}

/// Surrounds the measured stage with those that a sample needs, and returns its seconds.
fn add_sampling_stages(table: &mut Table, seconds: Option<u32>) -> Result<u32> {
    let stages = table["stage"].as_array_mut().context("no stages")?;
    let at = stages.iter().position(|it| it.get("measured").is_some());
    let at = at.context("no measured stage")?;
    if let Some(seconds) = seconds {
        stages[at]["until"] = format!("{seconds}s").into();
    }
    let time = parse_duration(stages[at]["until"].as_str().context("no duration")?)?;
    stages.insert(at + 1, toml! { name = "overtime" until = "1m" }.into());
    stages.insert(at, toml! { name = "warm-up 2" until = "50ms" }.into());
    Ok(time.as_secs().try_into()?)
}

/// Scales a group that is not `fixed` by `wanted / present`.
fn resize(group: &mut Table, wanted: i64, present: i64) -> Result<()> {
    if !group.contains_key("fixed") {
        let clients = group["clients"].as_integer().context("no clients")?;
        group["clients"] = (clients * wanted / present).max(1).into();
    }
    Ok(())
}

/// Puts the tenant before every topic of a group, and makes its client IDs unique.
fn add_prefix(group: &mut Table) -> Option<()> {
    let tenant = group.get("tenant")?.as_str()?.to_owned();
    group.insert("client_id".to_owned(), group.get("username")?.clone());
    let tables = group.iter_mut().flat_map(|(_, value)| {
        if value.is_array() {
            return value.as_array_mut().into_iter().flatten().collect();
        }
        vec![value]
    });
    for (key, value) in tables.filter_map(Value::as_table_mut).flatten() {
        if ["filter", "response", "topic"].contains(&key.as_str()) {
            let (share, topic) = split_share(value.as_str()?);
            *value = format!("{share}{tenant}/{topic}").into();
        }
    }
    Some(())
}

/// Splits a filter after `$share/GROUP/`, or else at its start.
fn split_share(filter: &str) -> (&str, &str) {
    let shared = filter.strip_prefix("$share/");
    let rest = shared.and_then(|it| it.split_once('/'));
    filter.split_at(filter.len() - rest.map_or(filter, |it| it.1).len())
}

fn number(value: &Value) -> Option<f64> {
    value.clone().try_into().ok()
}

fn clients(plan: &Plan) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for group in &plan.groups {
        for variables in group.template_contexts(RunId::default(), plan.seed) {
            clients.push(Client::new(group, &variables)?);
        }
    }
    Ok(clients)
}

impl Client {
    fn new(group: &Group, variables: &TemplateContext) -> Result<Self> {
        let (login, tenant) = (group.connect.login(variables), group.tenant_of(variables));
        ensure!(!tenant.is_empty(), "group {} has no tenant", group.name);
        let filters = group.subscribe.iter().map(|it| it.filter.text(variables));
        let topics = group.publish.as_ref().map(|publishing| {
            let topic = publishing.topic.text(variables);
            match topic.rsplit_once('/') {
                Some((parent, _)) if publishing.topic.has_sequence() => format!("{parent}/+"),
                _ => topic,
            }
        });
        let will = group.connect.will.as_ref();
        Ok(Self {
            group: group.name.clone(),
            tenant,
            id: login.client_id,
            username: login.username.context("a client has no user name")?,
            password: login.password.context("a client has no password")?,
            filters: filters.map(|it| split_share(&it).1.to_owned()).collect(),
            topics,
            status: will.map(|will| will.topic.text(variables)),
            responds: group.respond.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use loadgen_plan::{Audience, Load};

    use super::*;

    fn scenario(devices: Option<u32>, tenants: Tenants) -> (Scenario, Plan) {
        let size = Production {
            devices,
            rate: 3000,
            seconds: Some(2),
        };
        let scenario = Scenario::new(size, tenants).unwrap();
        let plan = file::parse(&scenario.text, &Options::default(), 1.0).unwrap();
        (scenario, plan)
    }

    #[test]
    fn every_message_has_one_receiver_with_and_without_isolation() {
        for tenants in [Tenants::Isolated, Tenants::Prefixed] {
            for devices in [None, Some(200)] {
                let (_, plan) = scenario(devices, tenants);
                let audience = Audience::new(&plan, RunId::default()).unwrap();
                assert!((0..plan.streams()).all(|it| audience.copies(it) == 1));
                let devices = plan.groups.iter().filter(|it| it.connect.will.is_some());
                let mut numbers = devices.flat_map(|it| it.first..it.first + it.clients);
                assert!(numbers.all(|it| audience.will_copies(it) == 1));
            }
        }
    }

    #[test]
    fn only_isolated_tenants_share_client_ids_and_topics() {
        let distinct = |tenants, key: fn(&Client) -> Option<&String>| {
            let clients = scenario(None, tenants).0.clients;
            let all: Vec<_> = clients.iter().filter_map(key).collect();
            all.len() / all.iter().collect::<BTreeSet<_>>().len()
        };
        for (tenants, sharers) in [(Tenants::Isolated, 4), (Tenants::Prefixed, 1)] {
            assert_eq!(distinct(tenants, |it| Some(&it.id)), sharers);
            assert_eq!(distinct(tenants, |it| it.topics.as_ref()), sharers);
            assert_eq!(distinct(tenants, |it| it.status.as_ref()), sharers);
            assert_eq!(distinct(tenants, |it| Some(&it.password)), 1);
        }
    }

    #[test]
    fn the_rates_add_up_to_the_one_that_is_asked_for() {
        let (scenario, plan) = scenario(Some(200), Tenants::Isolated);
        let loads = plan.groups.iter().filter_map(|it| it.publish.as_ref());
        let rates = loads.map(|it| match it.load {
            Load::Rate { per_s, .. } => per_s,
            Load::Window(_) | Load::Unacknowledged(_) => f64::NAN,
        });
        assert!((rates.sum::<f64>() - 3000.0).abs() < 0.001);
        assert_eq!(scenario.seconds, 2);
    }
}
