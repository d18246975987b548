//! The inputs and outcomes of authenticators.

use core::net::SocketAddr;

use shard_engine::{AuthenticationStep, Certificate, ClientAttributes, Grant};
use store_model::UnixMillis;
use wire_mqtt::{ReasonCode, Version};

use super::password::{HashSettings, Password};
use super::users::User;

/// The credentials and properties of a connecting client.
#[derive(Clone, Copy)]
pub struct AuthRequest<'a> {
    /// Client id.
    pub client: &'a str,
    /// User name, if any.
    pub username: Option<&'a str>,
    /// Password, if any.
    pub password: Option<&'a [u8]>,
    /// The client's address and port.
    pub peer: SocketAddr,
    /// The current step of enhanced authentication. If set, user name and password are ignored.
    pub step: Option<&'a AuthenticationStep>,
    /// The listener's name, such as `tcp:default`.
    pub listener: &'a str,
    /// The listener's zone; empty if it has none.
    pub zone: &'a str,
    /// The MQTT version.
    pub version: Version,
    /// The client certificate, if any.
    pub certificate: Option<&'a Certificate>,
    /// The first user properties of its CONNECT.
    pub user_properties: &'a [(Box<str>, Box<str>)],
    /// The attributes computed before authentication: see [`crate::AttributeRules::claimed`].
    pub attributes: Option<&'a ClientAttributes>,
    /// Whether the transport has verified the user name.
    pub is_name_verified: bool,
}

impl AuthRequest<'static> {
    /// A request without credentials, as a base for tests.
    #[must_use]
    pub fn anonymous() -> Self {
        Self {
            client: "c",
            username: None,
            password: None,
            peer: ([192, 0, 2, 1], 5000).into(),
            step: None,
            listener: "tcp:default",
            zone: "",
            version: Version::V5,
            certificate: None,
            user_properties: &[],
            attributes: None,
            is_name_verified: false,
        }
    }
}

/// The time, randomness and services that the caller provides to authenticators.
#[derive(Clone, Copy)]
pub struct AuthContext<'a> {
    /// The current time.
    pub now: UnixMillis,
    /// A fresh random alphanumeric string, for the SCRAM server nonce.
    pub nonce: &'a str,
    /// A stable random secret, from which decoy SCRAM verifiers are derived.
    pub secret: &'a [u8],
    /// Looks up a user in the built-in database.
    pub dynamic: &'a dyn Fn(&str) -> Option<User>,
    /// The hash settings of the built-in database.
    pub hash_settings: HashSettings,
    /// Runs [`Password::verify`] on a thread of the caller's choice, or recalls its result.
    pub compare: &'a dyn Fn(PasswordCheck<'_>) -> bool,
}

/// A comparison of a client's password with a stored one.
#[derive(Clone, Copy)]
pub struct PasswordCheck<'a> {
    /// Identifies the account that was looked up, whether or not it exists. Unknown accounts share
    /// a decoy hash, so a cache that ignored this field would reveal them by timing.
    pub account: &'a [u8],
    /// The account's password hash, or a decoy.
    pub stored: &'a Password,
    /// The client's password.
    pub password: &'a [u8],
}

/// The result of an authenticator.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The client is accepted.
    Allow(Grant),
    /// The client is refused.
    Deny(Refusal),
    /// No decision: continue with the next authenticator.
    Ignore,
}

/// Why a client may not connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason code sent to the client.
    pub reason: ReasonCode,
    /// Whether this counts as a password guess for login back-off. A validly signed but expired
    /// token does not.
    pub is_password_guess: bool,
}

impl Refusal {
    /// Unknown user or wrong password. The client cannot tell which.
    pub const UNKNOWN: Self = Self {
        reason: ReasonCode::BadUserNameOrPassword,
        is_password_guess: true,
    };

    /// No authenticator supports the enhanced authentication method.
    pub(crate) const BAD_METHOD: Self = Self {
        reason: ReasonCode::BadAuthenticationMethod,
        is_password_guess: false,
    };

    /// The client is denied regardless of its credentials.
    pub(crate) const FORBIDDEN: Self = Self {
        is_password_guess: false,
        ..Self::UNKNOWN
    };

    /// The credentials have expired or were issued to another client.
    pub(crate) const STALE: Self = Self {
        is_password_guess: false,
        ..Self::UNKNOWN
    };

    /// The backend gave no usable answer.
    pub(crate) const UNAVAILABLE: Self = Self {
        reason: ReasonCode::ServerUnavailable,
        is_password_guess: false,
    };

    /// A refusal that says nothing about the password.
    #[must_use]
    pub const fn without_guess(reason: ReasonCode) -> Self {
        Self {
            reason,
            is_password_guess: false,
        }
    }
}

impl AuthContext<'_> {
    /// A context at `now`, without randomness or built-in users.
    #[must_use]
    pub fn at(now: UnixMillis) -> Self {
        fn no_user(_: &str) -> Option<User> {
            None
        }
        Self {
            now,
            nonce: "",
            secret: &[],
            dynamic: &no_user,
            hash_settings: HashSettings::default(),
            compare: &|check| check.stored.verify(check.password),
        }
    }

    /// Whether `password` matches the hash that is stored for `account`.
    pub(crate) fn verify(&self, account: &[u8], stored: &Password, password: &[u8]) -> bool {
        (self.compare)(PasswordCheck {
            account,
            stored,
            password,
        })
    }
}

/// Never shows the password.
impl core::fmt::Debug for AuthRequest<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("AuthRequest")
            .field("client", &self.client)
            .field("username", &self.username)
            .finish_non_exhaustive()
    }
}
