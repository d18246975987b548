//! Directories that know clients.

use crate::field::section;
use crate::value::{LdapMethod, Secret};

section! {
    /// A directory that is asked over LDAP.
    pub struct LdapConfig {
        /// Where it is: `ldap://host:389`, or `ldaps://host:636` with TLS.
        url: String = "ldap://127.0.0.1:389" => AtReload,
        /// Whether to go over to TLS before anything is said, at an `ldap://`.
        starttls: bool = "false" => AtReload,
        /// Certificates (PEM) of those who may certify it. Empty: those that the machine trusts.
        cacertfile: String = "" => AtReload,
        /// The broker's certificate (PEM), for directories that want to know who asks. Empty: it has none.
        certfile: String = "" => AtReload,
        /// Its private key (PEM). Required with `certfile`.
        keyfile: String = "" => AtReload,
        /// The entry as which to search: `"cn=skein,dc=example,dc=org"`. Empty: as nobody.
        username: String = "" => AtReload,
        /// Holds the password of that.
        password_file: String = "" => AtReload,
        /// The password itself, in place of `password_file`.
        password: Secret => AtReload,
        /// Below which entry clients are searched: `"ou=devices,dc=example,dc=org"`. Required.
        base_dn: String = "" => AtReload,
        /// Which entry is the client's. `${username}`, `${clientid}` and `${peerhost}` stand for the client's, as values that can't be
        /// anything else.
        filter: String = "(uid=${username})" => AtReload,
        /// Who checks the password: the directory, by letting the client's entry log in with it (`bind`), or the broker, by the hash
        /// in `password_attribute` (`hash`).
        method: LdapMethod = "bind" => AtReload,
        /// The attribute with the user's name. It has to be the client's to the letter, since directories take `ALICE` for `alice`.
        username_attribute: String = "uid" => AtReload,
        /// The attribute with the hash of the password.
        password_attribute: String = "userPassword" => AtReload,
        /// The attribute that is `TRUE` if no rule holds for the client.
        is_superuser_attribute: String = "isSuperuser" => AtReload,
        /// The attribute with topics to which the client may publish.
        publish_attribute: String = "mqttPublishTopic" => AtReload,
        /// The attribute with topic filters to which it may subscribe.
        subscribe_attribute: String = "mqttSubscriptionTopic" => AtReload,
        /// The attribute with those to which it may do both.
        all_attribute: String = "mqttPubSubTopic" => AtReload,
        /// The attribute with rules as JSON, as in the claim `acl` of tokens.
        acl_rule_attribute: String = "mqttAclRule" => AtReload,
    }
}
