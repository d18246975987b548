//! The LDAP backend for authentication and authorization.

use crate::field::section;
use crate::value::{LdapMethod, Secret};

section! {
    /// An LDAP directory.
    pub struct LdapConfig {
        /// URL of the LDAP server: `ldap://host:389`, or `ldaps://host:636` for TLS.
        url: String = "ldap://127.0.0.1:389",
        /// Upgrade an `ldap://` connection with STARTTLS before sending any request. Unless this is set, `cacertfile` or `certfile`
        /// turns it on.
        starttls: bool = "false",
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs.
        cacertfile: String = "",
        /// Client certificate (PEM) for mutual TLS. Empty: none.
        certfile: String = "",
        /// Private key (PEM) of the client certificate. Required with `certfile`.
        keyfile: String = "",
        /// Bind DN for searches, such as `"cn=skein,dc=example,dc=org"`. Empty: anonymous.
        username: String = "",
        /// File with the password of the bind DN.
        password_file: String = "",
        /// The password itself, in place of `password_file`.
        password: Secret,
        /// Base DN of the search, such as `"ou=devices,dc=example,dc=org"`. Required.
        base_dn: String = "",
        /// Search filter that selects the client's entry. The placeholders `${username}`, `${clientid}` and `${peerhost}` are escaped,
        /// which prevents injection.
        filter: String = "(uid=${username})",
        /// How the password is checked: by binding as the client's entry (`bind`), or against the hash in `password_attribute` (`hash`).
        method: LdapMethod = "bind",
        /// Attribute with the user name. It must equal the client's exactly, because directories search case-insensitively.
        username_attribute: String = "uid",
        /// Attribute with the password hash.
        password_attribute: String = "userPassword",
        /// Attribute that is `TRUE` for a superuser, which bypasses the ACL.
        is_superuser_attribute: String = "isSuperuser",
        /// Attribute with the topics that the client may publish to.
        publish_attribute: String = "mqttPublishTopic",
        /// Attribute with the topic filters that the client may subscribe to.
        subscribe_attribute: String = "mqttSubscriptionTopic",
        /// Attribute with the topic filters that the client may both publish and subscribe to.
        all_attribute: String = "mqttPubSubTopic",
        /// Attribute with ACL rules in JSON, in the format of the JWT claim `acl`.
        acl_rule_attribute: String = "mqttAclRule",
    }
}
