//! Reports query parameters that a route accepts but does not use.
//!
//! Most routes refuse them. The others must go on accepting what released scripts send.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use axum::extract::{MatchedPath, Query, Request, State};
use axum::http::HeaderValue;
use axum::middleware::Next;
use axum::response::Response;
use broker_control::FromNode;
use tracing::warn;

use crate::auth::Caller;
use crate::operation::{Declaration, Description};
use crate::request::BASE;

const HEADER: &str = "skein-ignored-parameters";

/// The route whose query parameters are all arguments for a gateway.
const GATEWAY_COMMAND: &str = "/gateways/{name}/clients/{clientid}/{command}";

/// Length at which the list of names is truncated.
const NAMES_BYTES_MAX: usize = 256;

/// The query parameters of each operation, by method and route.
#[derive(Clone)]
pub(super) struct KnownParameters(Arc<BTreeMap<String, Parameters>>);

/// The names of an operation's query parameters, read from its description when a request first has a query.
struct Parameters {
    description: Description,
    names: OnceLock<Vec<String>>,
}

impl KnownParameters {
    pub(super) fn of(descriptions: Vec<Description>) -> Self {
        let descriptions = descriptions.into_iter();
        let checked = descriptions.filter(|it| it.path != GATEWAY_COMMAND);
        let known = checked.map(|description| {
            let operation = format!("{} {BASE}{}", description.method(), description.path);
            let names = OnceLock::new();
            (operation, Parameters { description, names })
        });
        Self(Arc::new(known.collect()))
    }

    /// The operation and its unknown parameters in printable ASCII, if an authenticated request has any.
    fn unknown(&self, request: &Request) -> Option<(String, String)> {
        let extensions = request.extensions();
        request.uri().query()?;
        if extensions.get::<Caller>().is_none() || extensions.get::<FromNode>().is_some() {
            return None;
        }
        let route = extensions.get::<MatchedPath>()?.as_str();
        let operation = format!("{} {route}", request.method());
        let Parameters { description, names } = self.0.get(&operation)?;
        let known = names.get_or_init(|| description.query_parameters());
        let Query(mut given) =
            Query::<BTreeMap<String, String>>::try_from_uri(request.uri()).ok()?;
        let declaration = extensions.get::<Declaration>();
        if declaration.is_some_and(|it| it.admits_tenants) {
            given.remove("tenant");
        }
        given.retain(|name, _| name != "node" && !known.contains(name));
        let names = given.into_keys().collect::<Vec<_>>().join(", ");
        let names: String = names.escape_default().take(NAMES_BYTES_MAX).collect();
        (!names.is_empty()).then_some((operation, names))
    }
}

/// Middleware that names the ignored parameters of a successful request in a header and in the log.
pub(super) async fn report(
    State(known): State<KnownParameters>,
    request: Request,
    next: Next,
) -> Response {
    let unknown = known.unknown(&request);
    let mut response = next.run(request).await;
    if let Some((operation, parameters)) = unknown.filter(|_| response.status().is_success()) {
        warn!(
            code = "api_parameters_ignored",
            operation, parameters, "An API request has unknown parameters, which were ignored"
        );
        if let Ok(value) = HeaderValue::try_from(parameters) {
            response.headers_mut().insert(HEADER, value);
        }
    }
    response
}
