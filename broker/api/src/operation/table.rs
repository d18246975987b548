//! Finding the declaration that applies to a request.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use broker_control::BrokerHandle;

use super::{Access, Declaration, Precondition};
use crate::cluster::FanOut;
use crate::erased::ErasedHandler;
use crate::request::BASE;

/// For a request that matches no route. It gets 404 if the caller's role may use its method.
const NO_ROUTE: Declaration = declaration!(access = Viewer, scope = None, cluster = Local);

/// Fail closed: for a route that was added to the router in another way than through [`Routes`](super::Routes).
const UNDECLARED: Declaration = declaration!(
    access = Administrator,
    scope = Unrestricted,
    cluster = Local
);

/// The declarations of all operations, by route and method.
#[derive(Default)]
pub(crate) struct Declarations {
    operations: BTreeMap<String, Vec<(Method, Declaration)>>,
    /// The handlers of GET.
    readers: BTreeMap<String, ErasedHandler<BrokerHandle>>,
}

impl Declarations {
    pub(crate) fn add(&mut self, method: Method, route: &str, declaration: Declaration) {
        let operations = self.operations.entry(route.to_owned()).or_default();
        operations.push((method, declaration));
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (route, operations) in other.operations {
            self.operations.entry(route).or_default().extend(operations);
        }
        self.readers.extend(other.readers);
    }

    pub(super) fn add_reader(&mut self, route: String, reader: ErasedHandler<BrokerHandle>) {
        self.readers.insert(route, reader);
    }

    /// The handler of a route's GET.
    pub(crate) fn reader(&self, route: &str) -> Option<ErasedHandler<BrokerHandle>> {
        self.readers.get(route).cloned()
    }

    /// The route whose GET has the tag for the `If-Match` of a write, if there is one.
    pub(crate) fn resource(&self, method: &Method, route: &str) -> Option<String> {
        let operations = self.operations.get(route)?;
        let find = |method: &Method| operations.iter().find(|(own, _)| own == method);
        let (_, write) = find(method).filter(|_| !method.is_safe())?;
        let resource = match write.precondition {
            Precondition::OwnRoute => {
                let (_, put) = find(&Method::PUT)?;
                matches!(put.cluster, FanOut::Local).then(|| route.to_owned())
            }
            Precondition::TagOf(path) => Some(format!("{BASE}{path}")),
            Precondition::Handler => None,
        };
        resource.filter(|it| self.readers.contains_key(it))
    }

    /// All routes whose GET has a tag.
    pub(crate) fn resources(&self) -> BTreeSet<String> {
        let mut resources = BTreeSet::new();
        for (route, operations) in &self.operations {
            let methods = operations.iter().map(|(method, _)| method);
            resources.extend(methods.filter_map(|method| self.resource(method, route)));
        }
        resources
    }

    /// The declaration for a request. `route` is the full path with its placeholders, if one matched.
    ///
    /// HEAD, and a method that gets 405, have no operation. They take the permission of the route's GET, or else of its first
    /// operation, and go to the nodes that a change through this route would reach.
    pub(crate) fn of(&self, method: &Method, route: Option<&str>) -> Declaration {
        let Some(route) = route else {
            return for_other_method(&(Method::GET, NO_ROUTE), method);
        };
        let Some(operations) = self.operations.get(route) else {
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
        FanOut::NamedInPath
        | FanOut::NamedInPathIfUp
        | FanOut::Connection
        | FanOut::Owner
        | FanOut::OwnerOf(_)
        | FanOut::Import => true,
        FanOut::Broadcast(_)
        | FanOut::Sweep(_)
        | FanOut::Gather(_)
        | FanOut::Pages { .. }
        | FanOut::Files
        | FanOut::Lines => !own.is_safe() && method != Method::GET,
    };
    let shared = is_shared.then_some(declaration.cluster);
    declaration.head.or(shared)
}
