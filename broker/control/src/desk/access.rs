//! Evaluating the ACL for a client that need not exist.

use broker_access::Ground;
use shard_engine::{Access as _, Asker, Permission, Rules as _, Wish};

use super::Desk;
use crate::BanError;
use crate::denials::deciding_rule;
use crate::hooks::is_unmatched;

impl Desk {
    /// What the ACL says about a client's request, and which rule decides.
    ///
    /// The result is [`Permission::Undecided`] if an external source would be asked. The user name
    /// counts as proved whenever an authenticator is enabled.
    pub async fn test_access(&self, mut client: Asker, wish: &Wish) -> (Permission, String) {
        let judges = self.0.judges().await;
        let policy = &judges.policy;
        client.is_user = client.username.is_some() && policy.proves_names();
        let has_hooks = judges.hooks.as_ref().is_some_and(|it| it.authorizes());
        if has_hooks && is_unmatched(policy, &client.who(), &wish.intent()) {
            let reason = "no rule matches, so plugins and ExHook servers are asked";
            return (Permission::Undecided, reason.to_owned());
        }
        let (permission, is_matched) = policy.judge(&client.who(), &wish.intent());
        let reason = match policy.ground(&client.who(), &wish.intent()) {
            Ground::NoMatch if is_matched => "no ACL source is enabled".to_owned(),
            Ground::NoMatch => "no rule matches (`authorization.no_match`)".to_owned(),
            Ground::Backend(backend) => {
                let name = judges.backends.name(backend).unwrap_or("authorization");
                format!("no earlier rule matches, so `{name}` is asked")
            }
            Ground::Book(..) | Ground::Own | Ground::Rule(_) => {
                deciding_rule(&judges, &client, wish)
            }
        };
        (permission, reason)
    }

    /// Lifts all bans that operators have made.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub async fn unban_all(&self) -> Result<(), BanError> {
        let cleared = self.change(|managed| managed.bans.clear().map(Some));
        cleared.await.map(drop)
    }
}
