//! Lets devices in with a shared key, and confines each to its own topics.

use skein_plugin::{Access, Client as _, Login, Request, hooks, setting};

/// Whether a client ID can be a topic level. The length comes first, because searching costs fuel.
fn is_plain(id: &str) -> bool {
    id.len() <= 128 && !id.contains(['/', '+', '#'])
}

fn authenticate(login: &Login) -> Access {
    if login.username().as_deref() != Some("device") {
        return Access::Continue;
    }
    let key = setting("secret").map(String::into_bytes);
    if is_plain(&login.client_id()) && key.is_some() && login.password() == key {
        Access::Allow
    } else {
        Access::Deny
    }
}

fn authorize(request: &Request) -> Access {
    if request.username().as_deref() != Some("device") {
        return Access::Continue;
    }
    // The client may have been let in by another authenticator.
    let id = request.client_id();
    if is_plain(&id) && request.topic().starts_with(&format!("devices/{id}/")) {
        Access::Allow
    } else {
        Access::Deny
    }
}

hooks! { authenticate: authenticate, authorize: authorize }
