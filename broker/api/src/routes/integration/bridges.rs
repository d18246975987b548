//! Connectors, actions and sources. The three have the same operations.

mod combined;
mod paths;

use core::time::Duration;

use broker_config::{check_document_name, scrubbed};
use broker_connectors::{Metrics, Report, Role, Status};
use broker_integration::{Catalog, Integration};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

pub(crate) use self::paths::routes;
use crate::request::{AuditNames, Audited, ErrorCode, Problem};
use crate::routes::documents::Documents;
use crate::routes::node::configs::guard;

/// How long the response to a change waits for the first status, and the polling interval.
const STATUS_WAIT: Duration = Duration::from_secs(1);
const STATUS_POLL: Duration = Duration::from_millis(10);

/// Read-only response fields, which are ignored in requests.
const READ_ONLY: [&str; 7] = [
    "actions",
    "last_failure",
    "node_status",
    "rules",
    "sources",
    "status",
    "status_reason",
];

/// The settings of a connector, an action or a source
#[derive(Deserialize, ToSchema)]
pub(crate) struct BridgeSettings {
    /// One of the types in `/connector_schemas`. Ignored in an update
    #[serde(rename = "type", default)]
    kind: String,
    /// Letters, digits, `_` and `-`. Ignored in an update
    #[serde(default)]
    name: String,
    /// The keys of the type's schema
    #[serde(flatten)]
    settings: Map<String, Value>,
}

impl Audited for BridgeSettings {
    fn audit(&self, names: &mut AuditNames) {
        if !self.name.is_empty() {
            names.add(&format!("{}:{}", self.kind, self.name));
        }
    }
}

impl BridgeSettings {
    /// `type:name`.
    fn id(&self) -> Result<String, Problem> {
        for (key, text) in [("type", &self.kind), ("name", &self.name)] {
            check_document_name(text)
                .map_err(|why| Problem::bad_request(format!("`{key}`: {why}")))?;
        }
        Ok(format!("{}:{}", self.kind, self.name))
    }

    /// The document to save, with the secrets of `former` in place of placeholders.
    fn into_document(mut self, former: Option<&Value>) -> Result<Value, Problem> {
        self.settings
            .retain(|key, _| !READ_ONLY.contains(&key.as_str()));
        let mut document = Value::Object(self.settings);
        guard::keep_secrets(&mut document, former.unwrap_or(&Value::Null))?;
        Ok(document)
    }
}

/// A connector, an action or a source
#[derive(Serialize, ToSchema)]
pub(crate) struct Bridge {
    #[serde(rename = "type")]
    kind: String,
    name: String,
    status: Status,
    /// Why it is disconnected, with the server's message
    #[serde(skip_serializing_if = "Option::is_none")]
    status_reason: Option<String>,
    node_status: Vec<BridgeNodeStatus>,
    /// Of an action: why the most recent message failed or expired
    #[serde(skip_serializing_if = "Option::is_none")]
    last_failure: Option<String>,
    /// Of a connector: the names of its actions
    #[serde(skip_serializing_if = "Option::is_none")]
    actions: Option<Vec<String>>,
    /// Of a connector: the names of its sources
    #[serde(skip_serializing_if = "Option::is_none")]
    sources: Option<Vec<String>>,
    /// Of an action or a source: the rules that use it
    #[serde(skip_serializing_if = "Option::is_none")]
    rules: Option<Vec<String>>,
    /// Its settings with their defaults. Secrets are `******`
    #[serde(flatten)]
    settings: Map<String, Value>,
}

/// The status on one node
#[derive(Serialize, ToSchema)]
pub(crate) struct BridgeNodeStatus {
    node: String,
    status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    status_reason: Option<String>,
}

/// The metrics of an action or a source
#[derive(Serialize, ToSchema)]
pub(crate) struct BridgeMetrics {
    metrics: Metrics,
    node_metrics: Vec<BridgeNodeMetrics>,
}

/// The metrics on one node
#[derive(Serialize, ToSchema)]
pub(crate) struct BridgeNodeMetrics {
    node: String,
    metrics: Metrics,
}

/// One request about connectors, about actions or about sources.
struct Request {
    role: Role,
    documents: Documents,
    node: String,
}

impl Request {
    const fn integration(&self) -> &Integration {
        &self.documents.integration
    }

    fn list(&self) -> Vec<Bridge> {
        let reports = self.integration().bridges().reports(self.role).into_iter();
        reports.map(|report| self.view(report)).collect()
    }

    fn show(&self, id: &str) -> Result<Bridge, Problem> {
        Ok(self.view(self.report(id)?))
    }

    fn metrics(&self, id: &str) -> Result<BridgeMetrics, Problem> {
        let (metrics, node) = (self.report(id)?.metrics, self.node.clone());
        Ok(BridgeMetrics {
            metrics,
            node_metrics: vec![BridgeNodeMetrics { node, metrics }],
        })
    }

    fn reset_metrics(&self, id: &str) -> Result<(), Problem> {
        let exists = self.integration().bridges().reset_metrics(self.role, id);
        exists.then_some(()).ok_or_else(|| self.missing(id))
    }

    async fn create(&self, settings: BridgeSettings) -> Result<Bridge, Problem> {
        let id = settings.id()?;
        let editing = self.integration().edit().await;
        if self.saved_document(&id).is_ok() {
            let message = format!("the {} `{id}` exists already", self.role.name());
            return Err(Problem::name_taken(message));
        }
        self.put(&id, &settings.into_document(None)?).await?;
        drop(editing);
        self.show_after_connect(&id).await
    }

    async fn update(&self, id: &str, settings: BridgeSettings) -> Result<Bridge, Problem> {
        let editing = self.integration().edit().await;
        let document = settings.into_document(Some(&self.saved_document(id)?))?;
        self.put(id, &document).await?;
        drop(editing);
        self.show_after_connect(id).await
    }

    async fn enable(&self, id: &str, enable: bool) -> Result<(), Problem> {
        let _editing = self.integration().edit().await;
        let mut document = self.saved_document(id)?;
        document["enable"] = enable.into();
        self.put(id, &document).await
    }

    async fn delete(&self, id: &str) -> Result<(), Problem> {
        let _editing = self.integration().edit().await;
        self.saved_document(id)?;
        let catalog = self.integration().catalog();
        let bridges = catalog.plan.dependants(self.role, id).into_iter();
        let bridges = bridges.map(|(role, id)| format!("{} `{id}`", role.name()));
        let rules = rules(&catalog, self.role, id).into_iter();
        if let Some(user) = bridges.chain(rules.map(|id| format!("rule `{id}`"))).next() {
            let message = format!("the {user} uses the {} `{id}`", self.role.name());
            return Err(Problem::bad_request(message));
        }
        let (section, name) = self.section_and_name(id);
        self.documents.delete(&section, name).await
    }

    async fn probe(&self, settings: BridgeSettings) -> Result<(), Problem> {
        let (id, role, catalog) = (settings.id()?, self.role, self.integration().catalog());
        let document = settings.into_document(catalog.plan.written(role, &id))?;
        guard::check(
            &self.documents.context,
            &role.key(&id),
            &document,
            ErrorCode::BadRequest,
        )?;
        // Validation reads certificates and secrets from files.
        let compiled =
            tokio::task::spawn_blocking(move || catalog.plan.probe(role, &id, &document));
        let compiled = compiled.await.map_err(std::io::Error::other)?;
        let probe = compiled.map_err(|error| Problem::bad_request(scrubbed(&error.to_string())))?;
        let result = self.integration().bridges().probe(probe).await;
        result.map_err(Problem::bad_request)
    }

    async fn put(&self, id: &str, document: &Value) -> Result<(), Problem> {
        let (section, name) = self.section_and_name(id);
        self.documents.put(&section, name, document).await
    }

    /// The section of the configuration that has `id`, and its name there.
    fn section_and_name<'a>(&self, id: &'a str) -> (String, &'a str) {
        let (kind, name) = id.split_once(':').unwrap_or_default();
        (format!("{}.{kind}", self.role.section()), name)
    }

    /// Shows `id` when its first attempt to connect has a result, or after a short wait.
    async fn show_after_connect(&self, id: &str) -> Result<Bridge, Problem> {
        let start = Instant::now();
        while self.report(id)?.status == Status::Connecting && start.elapsed() < STATUS_WAIT {
            sleep(STATUS_POLL).await;
        }
        self.show(id)
    }

    fn saved_document(&self, id: &str) -> Result<Value, Problem> {
        let document = self
            .integration()
            .catalog()
            .plan
            .written(self.role, id)
            .cloned();
        document.ok_or_else(|| self.missing(id))
    }

    fn report(&self, id: &str) -> Result<Report, Problem> {
        let report = self.integration().bridges().report(self.role, id);
        report.ok_or_else(|| self.missing(id))
    }

    fn missing(&self, id: &str) -> Problem {
        Problem::not_found(format!("there is no {} `{id}`", self.role.name()))
    }

    fn view(&self, mut report: Report) -> Bridge {
        report.settings = self.documents.context.visible(&report.settings);
        let catalog = self.integration().catalog();
        let (kind, name) = report.id.split_once(':').unwrap_or_default();
        let is_connector = self.role == Role::Connector;
        let dependant_names = |wanted: Role| {
            let all = catalog.plan.dependants(self.role, &report.id).into_iter();
            let ids = all.filter(|(role, _)| *role == wanted);
            ids.filter_map(|(_, id)| Some(id.split_once(':')?.1.to_owned()))
                .collect()
        };
        let status_reason = Some(report.reason).filter(|text| !text.is_empty());
        Bridge {
            kind: kind.to_owned(),
            name: name.to_owned(),
            status: report.status,
            node_status: vec![BridgeNodeStatus {
                node: self.node.clone(),
                status: report.status,
                status_reason: status_reason.clone(),
            }],
            status_reason,
            last_failure: Some(report.last_failure).filter(|text| !text.is_empty()),
            actions: is_connector.then(|| dependant_names(Role::Action)),
            sources: is_connector.then(|| dependant_names(Role::Source)),
            rules: (!is_connector).then(|| rules(&catalog, self.role, &report.id)),
            settings: report
                .settings
                .as_object_mut()
                .map_or_default(core::mem::take),
        }
    }
}

/// The IDs of the rules that use `id`.
fn rules(catalog: &Catalog, role: Role, id: &str) -> Vec<String> {
    let all = catalog.rules.iter().filter(|(_, rule)| match role {
        Role::Action => rule.bridge_actions().any(|action| action == id),
        Role::Source => rule.rule.inputs().sources().iter().any(|it| **it == *id),
        Role::Connector => false,
    });
    all.map(|(id, _)| id.clone()).collect()
}
