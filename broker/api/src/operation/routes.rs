//! A router that takes a handler only with its declaration.

use std::collections::BTreeSet;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::Method;
use axum::routing::MethodRouter;
use broker_control::BrokerHandle;
use utoipa::openapi::path::HttpMethod;
use utoipa_axum::PathItemExt as _;

use super::description::Describe;
use super::{Declaration, Declarations, Description};
use crate::erased::ErasedHandler;
use crate::request::BASE;

/// Builds the [`Route`] of handlers that share a path. Each needs `#[utoipa::path]` and `declare!`.
macro_rules! route {
    ($($($part:ident)::+),+ $(,)?) => {{
        let mut route = $crate::operation::Route::default();
        $(
            route.add(
                &$crate::erased::ErasedHandler::new($($part)::+),
                &utoipa_axum::routes!(@path [path()] of $($part)::+),
                utoipa_axum::routes!(@path [methods()] of $($part)::+),
                utoipa_axum::routes!(@path [DECLARATION] of $($part)::+),
                |schemas| {
                    let (_, operation, _) = utoipa_axum::routes!(@resolve_types $($part)::+ : (*schemas));
                    operation
                },
            );
        )+
        route
    }};
}
pub(crate) use route as routes;

/// The operations of one path.
#[derive(Clone, Default)]
pub(crate) struct Route {
    handlers: Handlers,
    pub(crate) operations: Vec<(Description, Declaration)>,
    /// The handler of GET.
    reader: Option<ErasedHandler<BrokerHandle>>,
}

impl Route {
    pub(crate) fn add(
        &mut self,
        handler: &ErasedHandler<BrokerHandle>,
        path: &str,
        methods: Vec<HttpMethod>,
        declaration: Declaration,
        describe: Describe,
    ) {
        for method in methods {
            let handlers = core::mem::take(&mut self.handlers);
            self.handlers = handlers.on(method.to_method_filter(), handler.clone());
            if matches!(method, HttpMethod::Get) {
                self.reader = Some(handler.clone());
            }
            let description = Description {
                path: path.to_owned(),
                method,
                describe,
                adapt: |_| (),
            };
            self.operations.push((description, declaration));
        }
    }

    /// Replaces the size limit of a request body.
    pub(crate) fn body_limit(self, bytes: usize) -> Self {
        self.map(|router| router.layer(DefaultBodyLimit::max(bytes)))
    }

    /// Changes the handlers, for example to add a layer.
    pub(crate) fn map(mut self, change: impl FnOnce(Handlers) -> Handlers) -> Self {
        self.handlers = change(self.handlers);
        self
    }
}

type Handlers = MethodRouter<BrokerHandle>;

/// Routes below `/api/v5`, with their descriptions and declarations.
pub(crate) struct Routes {
    router: Router<BrokerHandle>,
    descriptions: Vec<Description>,
    declarations: Declarations,
}

impl Routes {
    pub(crate) fn new() -> Self {
        Self {
            router: Router::new(),
            descriptions: Vec::new(),
            declarations: Declarations::default(),
        }
    }

    pub(crate) fn routes(mut self, route: Route) -> Self {
        let paths: BTreeSet<_> = route.operations.iter().map(|(it, _)| &it.path).collect();
        for path in paths {
            for (description, declaration) in &route.operations {
                self.declare(description.method(), path, *declaration);
            }
            if let Some(reader) = route.reader.clone() {
                self.declarations
                    .add_reader(format!("{BASE}{path}"), reader);
            }
            self.router = self.router.route(path, route.handlers.clone());
        }
        let descriptions = route.operations.into_iter().map(|(it, _)| it);
        self.descriptions.extend(descriptions);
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
        self.descriptions.splice(..0, other.descriptions);
        self.declarations.merge(other.declarations);
        self
    }

    pub(crate) fn into_parts(self) -> (Router<BrokerHandle>, Vec<Description>, Declarations) {
        (self.router, self.descriptions, self.declarations)
    }

    fn declare(&mut self, method: Method, path: &str, declaration: Declaration) {
        let path = format!("{BASE}{path}");
        self.declarations.add(method, &path, declaration);
    }
}
