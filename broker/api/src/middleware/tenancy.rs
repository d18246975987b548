//! The parameter `tenant`, with which an operator's request uses the names of one tenant.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use broker_control::BrokerHandle;
use utoipa::PartialSchema;
use utoipa::openapi::Required;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};

use crate::auth::{Caller, Namespace};
use crate::cluster::Query;
use crate::operation::Declaration;
use crate::request::{ErrorCode, Problem};

const PARAMETER: &str = "tenant";

/// Middleware that turns the parameter into a [`Namespace`]. It runs after the fan-out, so each node gets the parameter.
pub(crate) async fn select_tenant(
    State(broker): State<BrokerHandle>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let declaration = request.extensions().get::<Declaration>();
    if !declaration.is_some_and(|it| it.admits_tenants) {
        return Ok(next.run(request).await);
    }
    let mut query = Query::of(request.uri());
    let selected = query.take(PARAMETER);
    let caller = request.extensions().get::<Caller>();
    let own = caller.and_then(|it| it.tenant.as_deref());
    if own.is_some() && selected.is_some() && own != selected.as_deref() {
        let message = "a tenant's key can't select another `tenant`";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    if let Some(tenant) = own.or(selected.as_deref()) {
        Namespace::check(&broker, tenant)?;
        let namespace = Namespace::new(Some(tenant));
        request.extensions_mut().insert(namespace);
        *request.uri_mut() = query.to_uri(request.uri().path());
    }
    Ok(next.run(request).await)
}

/// Documents the parameter, which also marks the operations that are open to a tenant's key.
pub(crate) fn describe_tenant(operation: &mut Operation) {
    let about = "Act within this isolated tenant, with its own client IDs and topics. A tenant's key may call this operation, and always acts within its tenant";
    let parameter = ParameterBuilder::new()
        .name(PARAMETER)
        .parameter_in(ParameterIn::Query)
        .required(Required::False)
        .description(Some(about))
        .schema(Some(<String as PartialSchema>::schema()));
    let parameters = operation.parameters.get_or_insert_default();
    parameters.push(parameter.build().into());
}
