//! A router that takes a handler only with its declaration.

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::Method;
use axum::routing::MethodRouter;
use broker_control::BrokerHandle;
use utoipa::openapi::OpenApi;
use utoipa::openapi::path::{HttpMethod, Operation};
use utoipa_axum::PathItemExt as _;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use super::{Declaration, Declarations};
use crate::erased::ErasedHandler;
use crate::request::BASE;

/// Builds the [`Route`] of handlers that share a path. Each needs `#[utoipa::path]` and `declare!`.
macro_rules! route {
    ($($($part:ident)::+),+ $(,)?) => {{
        let mut route = $crate::operation::Route::default();
        $(
            let schemas = &mut route.parts.0;
            let description = utoipa_axum::routes!(@resolve_types $($part)::+ : (*schemas));
            let declaration = utoipa_axum::routes!(@path [DECLARATION] of $($part)::+);
            route.add(&$crate::erased::ErasedHandler::new($($part)::+), description, declaration);
        )+
        route
    }};
}
pub(crate) use route as routes;

/// The operations of one path.
#[derive(Clone, Default)]
pub(crate) struct Route {
    /// The schemas, the `OpenAPI` path and the handlers.
    pub(crate) parts: UtoipaMethodRouter<BrokerHandle>,
    declarations: Vec<(Method, Declaration)>,
    /// The handler of GET.
    reader: Option<ErasedHandler<BrokerHandle>>,
}

impl Route {
    pub(crate) fn add(
        &mut self,
        handler: &ErasedHandler<BrokerHandle>,
        (path, operation, methods): (String, Operation, Vec<HttpMethod>),
        declaration: Declaration,
    ) {
        let (_, paths, router) = &mut self.parts;
        for method in &methods {
            *router = core::mem::take(router).on(method.to_method_filter(), handler.clone());
            self.declarations.push((http_method(method), declaration));
            if matches!(method, HttpMethod::Get) {
                self.reader = Some(handler.clone());
            }
        }
        paths.add_path_operation(path, methods, operation);
    }

    /// Replaces the size limit of a request body.
    pub(crate) fn body_limit(self, bytes: usize) -> Self {
        self.map(|router| router.layer(DefaultBodyLimit::max(bytes)))
    }

    /// Changes the handlers, for example to add a layer.
    pub(crate) fn map(mut self, change: impl FnOnce(Handlers) -> Handlers) -> Self {
        self.parts.2 = change(self.parts.2);
        self
    }
}

type Handlers = MethodRouter<BrokerHandle>;

/// Routes below `/api/v5`, with their descriptions and declarations.
pub(crate) struct Routes {
    router: OpenApiRouter<BrokerHandle>,
    declarations: Declarations,
}

impl Routes {
    pub(crate) fn new() -> Self {
        Self {
            router: OpenApiRouter::new(),
            declarations: Declarations::default(),
        }
    }

    pub(crate) fn routes(mut self, route: Route) -> Self {
        for path in route.parts.1.paths.keys() {
            for (method, declaration) in &route.declarations {
                self.declare(method.clone(), path, *declaration);
            }
            if let Some(reader) = route.reader.clone() {
                self.declarations
                    .add_reader(format!("{BASE}{path}"), reader);
            }
        }
        self.router = self.router.routes(route.parts);
        self
    }

    /// Adds a GET route that is not in the `OpenAPI` document.
    pub(crate) fn undocumented(mut self, path: &str, get: Handlers, with: Declaration) -> Self {
        self.declare(Method::GET, path, with);
        self.router = self.router.route(path, get);
        self
    }

    /// Adds a POST route that only nodes call, which is not in the `OpenAPI` document.
    pub(crate) fn between_nodes(mut self, path: &str, post: Handlers, with: Declaration) -> Self {
        self.declare(Method::POST, path, with);
        self.router = self.router.route(path, post);
        self
    }

    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.router = self.router.merge(other.router);
        self.declarations.merge(other.declarations);
        self
    }

    pub(crate) fn into_parts(self) -> (Router<BrokerHandle>, OpenApi, Declarations) {
        let (router, description) = self.router.split_for_parts();
        (router, description, self.declarations)
    }

    fn declare(&mut self, method: Method, path: &str, declaration: Declaration) {
        let path = format!("{BASE}{path}");
        self.declarations.add(method, &path, declaration);
    }
}

const fn http_method(method: &HttpMethod) -> Method {
    match method {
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
