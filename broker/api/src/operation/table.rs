//! Finding the declaration that applies to a request.

use std::collections::BTreeMap;

use axum::http::Method;

use super::{Access, Declaration};
use crate::cluster::FanOut;

/// For a request that matches no route. It gets 404 if the caller's role may use its method.
const NO_ROUTE: Declaration = declaration!(access = Viewer, scope = None, cluster = Local);

/// Fail closed: for a route that was added to the router in another way than through [`Routes`](super::Routes).
const UNDECLARED: Declaration = declaration!(
    access = Administrator,
    scope = Unrestricted,
    cluster = Local
);

/// The declarations of all operations, by route and method.
#[derive(Debug, Default)]
pub(crate) struct Declarations(BTreeMap<String, Vec<(Method, Declaration)>>);

impl Declarations {
    pub(crate) fn add(&mut self, method: Method, route: &str, declaration: Declaration) {
        let operations = self.0.entry(route.to_owned()).or_default();
        operations.push((method, declaration));
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (route, operations) in other.0 {
            self.0.entry(route).or_default().extend(operations);
        }
    }

    /// The declaration for a request. `route` is the full path with its placeholders, if one matched.
    ///
    /// HEAD, and a method that gets 405, have no operation. They take the permission of the route's GET, or else of its first
    /// operation, and go to the nodes that a change through this route would reach.
    pub(crate) fn of(&self, method: &Method, route: Option<&str>) -> Declaration {
        let Some(route) = route else {
            return for_other_method(&(Method::GET, NO_ROUTE), method);
        };
        let Some(operations) = self.0.get(route) else {
            return UNDECLARED;
        };
        let find = |method: &Method| operations.iter().find(|(own, _)| own == method);
        if let Some((_, declaration)) = find(method) {
            return *declaration;
        }
        let cluster = operations.iter().find_map(|it| other_fan_out(it, method));
        Declaration {
            cluster: cluster.unwrap_or(FanOut::Local),
            ..for_other_method(find(&Method::GET).unwrap_or(&operations[0]), method)
        }
    }
}

/// Adapts an operation's access to another method: viewers may use safe methods, and only administrators the others.
fn for_other_method((own, declaration): &(Method, Declaration), method: &Method) -> Declaration {
    let access = match (declaration.access, own.is_safe(), method.is_safe()) {
        (Access::Administrator | Access::Publisher, false, true) => Access::Viewer,
        (Access::Viewer, true, false) | (Access::Publisher, ..) => Access::Administrator,
        (access, ..) => access,
    };
    Declaration {
        access,
        ..*declaration
    }
}

/// The fan-out that an operation gives to another method of its route, if any.
fn other_fan_out((own, declaration): &(Method, Declaration), method: &Method) -> Option<FanOut> {
    let is_shared = match declaration.cluster {
        FanOut::Local | FanOut::ByQuery(_) => false,
        FanOut::NamedInPath | FanOut::NamedInPathIfUp | FanOut::Owner | FanOut::Import => true,
        FanOut::Broadcast(_)
        | FanOut::Gather(_)
        | FanOut::Pages { .. }
        | FanOut::Files
        | FanOut::Lines => !own.is_safe() && method != Method::GET,
    };
    let shared = is_shared.then_some(declaration.cluster);
    declaration.head.or(shared)
}
