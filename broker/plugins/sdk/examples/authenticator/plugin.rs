//! Lets devices in with a shared key, and confines each to its own topics.

use skein_plugin::{Access, Client as _, Login, Request, hooks, setting};

fn authenticate(login: &Login) -> Access {
    if login.username().as_deref() != Some("device") {
        return Access::Continue;
    }
    let key = setting("secret").map(String::into_bytes);
    let is_plain = !login.client_id().contains(['/', '+', '#']);
    if is_plain && login.password() == key {
        Access::Allow
    } else {
        Access::Deny
    }
}

fn authorize(request: &Request) -> Access {
    if request.username().as_deref() != Some("device") {
        return Access::Continue;
    }
    let own = format!("devices/{}/", request.client_id());
    if request.topic().starts_with(&own) {
        Access::Allow
    } else {
        Access::Deny
    }
}

hooks! { authenticate: authenticate, authorize: authorize }
