//! What an authenticator is given, and what it answers.

use core::net::SocketAddr;

use shard_engine::{AuthenticationStep, Certificate, ClientAttributes, Grant};
use store_model::UnixMillis;
use wire_mqtt::{ReasonCode, Version};

use super::password::{HashForm, Password};
use super::users::User;

/// What a client brings to prove who it is.
#[derive(Clone, Copy)]
pub struct AuthRequest<'a> {
    /// Client id.
    pub client: &'a str,
    /// User name, if any.
    pub username: Option<&'a str>,
    /// Password, if any.
    pub password: Option<&'a [u8]>,
    /// The far end.
    pub peer: SocketAddr,
    /// What it says, if it proves who it is in several steps; then nothing else counts.
    pub step: Option<&'a AuthenticationStep>,
    /// The listener that it came through: `tcp:default`.
    pub listener: &'a str,
    /// The zone of that listener; empty: none.
    pub zone: &'a str,
    /// What it speaks.
    pub version: Version,
    /// What its certificate says, if it has shown one.
    pub certificate: Option<&'a Certificate>,
    /// The first user properties of its CONNECT.
    pub user_properties: &'a [(Box<str>, Box<str>)],
    /// What can be said of it before it has proved anything: see [`crate::AttributeRules::claimed`].
    pub attributes: Option<&'a ClientAttributes>,
    /// Whether its transport has proved the user name.
    pub is_named: bool,
}

impl AuthRequest<'static> {
    /// Somebody of whom nothing is known, for tests to say the rest.
    #[must_use]
    pub fn nobody() -> Self {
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
            is_named: false,
        }
    }
}

/// What decisions need from outside.
#[derive(Clone, Copy)]
pub struct AuthContext<'a> {
    /// The time.
    pub now: UnixMillis,
    /// Chance, new each time, in letters and digits.
    pub nonce: &'a str,
    /// Chance that stays the same, and that nobody knows.
    pub secret: &'a [u8],
    /// The user of a name among those who come and go while the broker runs.
    pub dynamic: &'a dyn Fn(&str) -> Option<User>,
    /// How their passwords are kept.
    pub kept: HashForm,
    /// [`Password::is`], wherever there is time for it.
    pub compare: &'a dyn Fn(&Password, &[u8]) -> bool,
}

/// What one authenticator, or all of them, say.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The client is who it says it is.
    Allow(Grant),
    /// It is not.
    Deny(Refusal),
    /// Somebody else may know.
    Ignore,
}

/// Why a client may not connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// What it is told.
    pub reason: ReasonCode,
    /// Whether it may have guessed. What somebody signed and what no longer holds is no guess.
    pub is_guess: bool,
}

impl Refusal {
    /// Nobody knows the client, or its password is wrong: it is told the same.
    pub const UNKNOWN: Self = Self {
        reason: ReasonCode::BadUserNameOrPassword,
        is_guess: true,
    };

    /// There is nobody who knows the method by which the client wants to prove who it is.
    pub(crate) const METHOD: Self = Self {
        reason: ReasonCode::BadAuthenticationMethod,
        is_guess: false,
    };

    /// It is refused whatever it brings.
    pub(crate) const UNWANTED: Self = Self {
        is_guess: false,
        ..Self::UNKNOWN
    };

    /// What the client brings was good for others, or is no longer.
    pub(crate) const OUTDATED: Self = Self {
        is_guess: false,
        ..Self::UNKNOWN
    };

    /// Who would know is silent.
    pub(crate) const UNANSWERED: Self = Self {
        reason: ReasonCode::ServerUnavailable,
        is_guess: false,
    };
}

impl AuthContext<'_> {
    /// That time, without chance, and nobody who comes or goes.
    #[must_use]
    pub fn at(now: UnixMillis) -> Self {
        fn nobody(_: &str) -> Option<User> {
            None
        }
        Self {
            now,
            nonce: "",
            secret: &[],
            dynamic: &nobody,
            kept: HashForm::default(),
            compare: &Password::is,
        }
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
