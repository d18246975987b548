//! What an operation declares beside its handler: who may call it, and which nodes of a cluster answer.

/// Declares the properties of a handler. `routes!` does not compile for a handler without them.
///
/// ```text
/// declare!(list_drops: access = Viewer, scope = Monitoring, cluster = Gather(Drops));
/// ```
macro_rules! declare {
    ($handler:ident: $($properties:tt)+) => {
        utoipa_axum::paste! {
            // `#[utoipa::path]` defines this type.
            impl [<__path_ $handler>] {
                pub(crate) const DECLARATION: $crate::operation::Declaration = declaration!($($properties)+);
            }
        }
    };
}

/// Builds a [`Declaration`]. `access` is an [`Access`], and `cluster` a [`FanOut`]. `scope` is a [`Scope`](crate::Scope), `None` or
/// `Unrestricted`. The other fields may follow.
macro_rules! declaration {
    (access = $access:ident, scope = $scope:ident, cluster = $cluster:expr $(, $field:ident = $value:expr)*) => {{
        #[allow(unused_imports, clippy::enum_glob_use, reason = "the words of a declaration")]
        use $crate::cluster::{FanOut::*, Merge::*};
        #[allow(unused_imports, clippy::enum_glob_use, reason = "the words of a declaration")]
        use $crate::operation::{Access, AuditedRequests::*, Declaration, Precondition::*};
        Declaration {
            $($field: $value,)*
            ..Declaration::new(Access::$access, declaration!(@scope $scope), $cluster)
        }
    }};
    (@scope None) => { $crate::auth::RequiredScope::None };
    (@scope Unrestricted) => { $crate::auth::RequiredScope::Unrestricted };
    (@scope $scope:ident) => { $crate::auth::RequiredScope::One($crate::auth::Scope::$scope) };
}

mod description;
mod routes;
mod table;

use axum::http::Method;

pub(crate) use self::description::Description;
pub(crate) use self::routes::{Route, Routes, routes};
pub(crate) use self::table::Declarations;
use crate::auth::{RequiredScope, Role};
use crate::cluster::FanOut;

/// The properties of an operation that the middleware acts on.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub(crate) struct Declaration {
    pub(crate) access: Access,
    pub(crate) scope: RequiredScope,
    pub(crate) cluster: FanOut,
    /// The fan-out of HEAD, where it differs from what [`Declarations::of`] derives.
    pub(crate) head: Option<FanOut>,
    pub(crate) audited: AuditedRequests,
    /// Whether a tenant's key may call it. The handler must then keep to the request's [`Namespace`](crate::auth::Namespace).
    pub(crate) admits_tenants: bool,
    /// Whether it changes the built-in users, ACL rules or bans. Its response waits until that is in force.
    pub(crate) changes_database: bool,
    /// Whether it opens a WebSocket, so that the token may come as a subprotocol.
    pub(crate) is_websocket: bool,
    /// Whether the middleware must end the streamed response when its caller is revoked.
    pub(crate) ends_on_revocation: bool,
    /// Whether it is below the route of a resource, but does not change it and can take long. Conditional writes don't wait for it.
    pub(crate) is_long_running: bool,
    /// Of a write: what `If-Match` is compared with.
    pub(crate) precondition: Precondition,
    /// Of a GET: the fields that can change without an edit, such as counters. They are not part of the `ETag`.
    pub(crate) live_fields: &'static [&'static str],
}

impl Declaration {
    pub(crate) const fn new(access: Access, scope: RequiredScope, cluster: FanOut) -> Self {
        Self {
            access,
            scope,
            cluster,
            head: None,
            audited: AuditedRequests::UnlessSafe,
            admits_tenants: false,
            changes_database: false,
            is_websocket: false,
            ends_on_revocation: false,
            is_long_running: false,
            precondition: Precondition::OwnRoute,
            live_fields: &[],
        }
    }

    pub(crate) fn is_audited(&self, method: &Method) -> bool {
        match self.audited {
            AuditedRequests::UnlessSafe => !method.is_safe(),
            AuditedRequests::Never => false,
            AuditedRequests::Always
            | AuditedRequests::Logins
            | AuditedRequests::Publishes
            | AuditedRequests::Commands
            | AuditedRequests::Exports => true,
        }
    }
}

/// Who may call an operation. An administrator always may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Nobody else. For changes, and for reading accounts, password hashes or messages in bulk.
    Administrator,
    Viewer,
    Publisher,
    AnyRole,
    /// Anyone. Credentials are ignored.
    Public,
    /// Anyone, as a readiness check. The handler gets the caller if that is a viewer or an administrator.
    Probe,
    /// A viewer, or a scraper without credentials where the configuration allows that.
    Scraper,
    /// A viewer, or another node without a caller.
    Node,
}

impl Access {
    pub(crate) fn allows(self, role: Role, method: &Method) -> bool {
        role == Role::Administrator
            || match self {
                Self::Administrator => false,
                Self::Viewer => role == Role::Viewer,
                Self::Publisher => role == Role::Publisher,
                Self::AnyRole | Self::Public => true,
                Self::Probe | Self::Scraper | Self::Node => {
                    role == Role::Viewer && method.is_safe()
                }
            }
    }
}

/// What the `If-Match` of a write is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precondition {
    /// The tag of the GET of the same route, if that route has a PUT that one node handles.
    OwnRoute,
    /// The tag of the GET of this route below `/api/v5`, which has no path parameters.
    TagOf(&'static str),
    /// The tag of the operation's own dry run. The handler sets and checks it, and no other write runs meanwhile.
    Handler,
}

/// Which requests are recorded in the audit log, and as which kind. All but changes are cancelled when the caller disconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuditedRequests {
    /// As changes: all but those with a safe method, such as GET.
    UnlessSafe,
    /// As changes.
    Always,
    Never,
    /// The handler names the user with [`Subjects::attribute_to`](crate::request::Subjects::attribute_to).
    Logins,
    Publishes,
    Commands,
    Exports,
}
