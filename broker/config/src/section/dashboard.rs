//! `dashboard`: the web dashboard and its users.

use crate::Documents;
use crate::field::section;
use crate::value::{Interval, List, Secret};

section! {
    /// The web dashboard, which is served at `api.bind`, and the users who log in to it.
    pub struct DashboardConfig {
        /// Serve the dashboard, and print a setup link at a start without administrators. Users can log in to the API either way.
        enable: bool = "true",
        /// Lifetime of a user's login token.
        token_expired_time: Interval = "12h"; in "1s..30d",
        /// Failed logins for one user name from one address after which further attempts are refused.
        unsuccessful_login_max_attempts: u16 = "5"; in "1..1000",
        /// How long that lock-out lasts, and how long a failed login is remembered.
        unsuccessful_login_lock_duration: Interval = "10m"; in "1s..1d",
        /// A user: `password_hash`, `role` (`administrator` or `viewer`) and `description`. Usually managed through `/users`.
        users: Documents,
        /// Single sign-on.
        sso: SsoConfig,
    }
}

section! {
    /// Single sign-on by `OpenID` Connect. Local users can still log in with their passwords.
    pub struct SsoConfig {
        /// Issuer URL of the identity provider, such as `https://id.example.org/realms/staff`. Empty: no single sign-on.
        issuer: String = "",
        /// The dashboard's client ID at the provider.
        clientid: String = "",
        /// The client secret, or `file://` and a path. Empty for a public client.
        secret: Secret,
        /// The dashboard's address in the browser, such as `https://mqtt.example.org`. With `/sso` appended, it is the redirect URI.
        dashboard_url: String = "",
        /// The scopes to request in addition to `openid`.
        scopes: List<String> = "profile, email",
        /// The claim with the user's groups or roles. It may be nested, such as `realm_access.roles`.
        role_claim: String = "groups",
        /// The values of that claim that make a user an administrator.
        administrator_roles: List<String> = "skein-administrator",
        /// The values of that claim that make a user a viewer. A user with neither role has no access.
        viewer_roles: List<String> = "skein-viewer",
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs.
        cacertfile: String = "",
    }
}
