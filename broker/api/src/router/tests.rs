//! Tests of the declarations of all routes.

use super::*;
use crate::auth::Role;

fn declarations() -> Declarations {
    let (_, _, mut declarations) = api_routes().into_parts();
    declare_root_routes(&mut declarations);
    declarations
}

/// The initials of the roles that may make a request.
fn roles(declarations: &Declarations, method: &Method, route: Option<&str>) -> String {
    let access = declarations.of(method, route).access;
    let roles = [Role::Administrator, Role::Publisher, Role::Viewer].into_iter();
    let allowed = roles.filter(|role| access.allows(*role, method));
    allowed.map(|role| &role.name()[..1]).collect()
}

#[test]
fn each_role_allows_only_its_routes() {
    let declarations = declarations();
    for (method, route, initials) in [
        (Method::GET, "/api/v5/clients", "av"),
        (Method::HEAD, "/api/v5/clients", "av"),
        (Method::PATCH, "/api/v5/clients", "a"),
        (Method::POST, "/api/v5/publish", "ap"),
        (Method::GET, "/api/v5/publish", "av"),
        (Method::PUT, "/api/v5/publish", "a"),
        (Method::PUT, "/log/level", "a"),
        (Method::POST, "/metrics", "a"),
        (
            Method::GET,
            "/api/v5/actions/{id}/dead_letters/download",
            "a",
        ),
        (Method::GET, "/api/v5/authentication/{id}/export_users", "a"),
        (Method::HEAD, "/api/v5/data/files/{filename}", "a"),
        (Method::GET, "/api/v5/queue/{name}/messages", "a"),
        (Method::GET, "/api/v5/api_key", "a"),
        (Method::GET, "/api/v5/mqtt/client", "a"),
        (Method::GET, "/api/v5/current_user", "apv"),
        (Method::GET, "/undeclared", "a"),
    ] {
        let found = roles(&declarations, &method, Some(route));
        assert_eq!(found, initials, "{method} {route}");
    }
    assert_eq!(roles(&declarations, &Method::GET, None), "av");
    assert_eq!(roles(&declarations, &Method::POST, None), "a");
}

#[test]
fn few_changes_are_open_to_other_roles_than_administrator() {
    let declarations = declarations();
    let mut open = Vec::new();
    for path in document().paths.paths.keys() {
        let route = format!("{BASE}{path}");
        let methods = [Method::POST, Method::PUT, Method::DELETE].into_iter();
        let roles = methods.map(|method| roles(&declarations, &method, Some(&route)));
        let widest = roles.filter(|roles| roles != "a").max();
        open.extend(widest.map(|roles| format!("{path} {roles}")));
    }
    open.sort();
    let expected = [
        "/current_user apv",
        "/login apv",
        "/logout apv",
        "/publish ap",
        "/publish/bulk ap",
        "/setup apv",
        "/sso apv",
        "/sso/callback apv",
        "/sso/login apv",
        "/users/{username}/change_pwd av",
    ];
    assert_eq!(open, expected);
}
