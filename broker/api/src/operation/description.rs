//! The `OpenAPI` description of an operation, which is built on demand.
//!
//! Together the descriptions take megabytes, and few brokers are ever asked for them.

use axum::http::Method;
use utoipa::openapi::path::{HttpMethod, Operation, Parameter, ParameterIn};
use utoipa::openapi::{Components, OpenApi, OpenApiBuilder, Paths, RefOr, Schema};

/// Builds an operation, and adds the named schemas that it refers to.
pub(crate) type Describe = fn(&mut Vec<(String, RefOr<Schema>)>) -> Operation;

/// An operation's route, and the functions that describe it.
#[derive(Clone)]
pub(crate) struct Description {
    /// The path below `/api/v5`.
    pub(crate) path: String,
    pub(super) method: HttpMethod,
    pub(super) describe: Describe,
    /// Adapts the operation, if its handler also serves another path.
    pub(crate) adapt: fn(&mut Operation),
}

impl Description {
    pub(crate) const fn method(&self) -> Method {
        match self.method {
            HttpMethod::Get => Method::GET,
            HttpMethod::Post => Method::POST,
            HttpMethod::Put => Method::PUT,
            HttpMethod::Delete => Method::DELETE,
            HttpMethod::Options => Method::OPTIONS,
            HttpMethod::Head => Method::HEAD,
            HttpMethod::Patch => Method::PATCH,
            HttpMethod::Trace => Method::TRACE,
        }
    }

    /// The names of the query parameters.
    pub(crate) fn query_parameters(&self) -> Vec<String> {
        let parameters = (self.describe)(&mut Vec::new()).parameters;
        let name = |parameter: RefOr<Parameter>| match parameter {
            RefOr::T(it) => (it.parameter_in == ParameterIn::Query).then_some(it.name),
            RefOr::Ref(_) => None,
        };
        parameters.into_iter().flatten().filter_map(name).collect()
    }

    /// The paths and schemas of all these operations. Of two schemas with one name, the later is kept.
    pub(crate) fn document(descriptions: &[Self]) -> OpenApi {
        let (mut paths, mut components) = (Paths::new(), Components::new());
        for it in descriptions {
            let mut schemas = Vec::new();
            let mut operation = (it.describe)(&mut schemas);
            (it.adapt)(&mut operation);
            paths.add_path_operation(&it.path, vec![it.method.clone()], operation);
            components.schemas.extend(schemas);
        }
        let document = OpenApiBuilder::new().paths(paths);
        document.components(Some(components)).build()
    }
}
