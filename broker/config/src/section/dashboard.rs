//! `dashboard`: the web dashboard and its users.

use crate::Documents;
use crate::field::section;
use crate::value::Interval;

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
    }
}
