//! The LDAP backend for authentication and authorization.

use crate::field::section;
use crate::value::{LdapMethod, Secret};

section! {
    /// An LDAP directory.
    pub struct LdapConfig {
        /// URL of the LDAP server: `ldap://host:389`, or `ldaps://host:636` for TLS.
        url: String = "ldap://127.0.0.1:389" => AtReload,
        /// Upgrade an `ldap://` connection with STARTTLS before sending any request.
        starttls: bool = "false" => AtReload,
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs.
        cacertfile: String = "" => AtReload,
        /// Client certificate (PEM) for mutual TLS. Empty: none.
        certfile: String = "" => AtReload,
        /// Private key (PEM) of the client certificate. Required with `certfile`.
        keyfile: String = "" => AtReload,
        /// Bind DN for searches, such as `"cn=skein,dc=example,dc=org"`. Empty: anonymous.
        username: String = "" => AtReload,
        /// File with the password of the bind DN.
        password_file: String = "" => AtReload,
        /// The password itself, in place of `password_file`.
        password: Secret => AtReload,
        /// Base DN of the search, such as `"ou=devices,dc=example,dc=org"`. Required.
        base_dn: String = "" => AtReload,
        /// Search filter that selects the client's entry. The placeholders `${username}`, `${clientid}` and `${peerhost}` are escaped,
        /// which prevents injection.
        filter: String = "(uid=${username})" => AtReload,
        /// How the password is checked: by binding as the client's entry (`bind`), or against the hash in `password_attribute` (`hash`).
        method: LdapMethod = "bind" => AtReload,
        /// Attribute with the user name. It must equal the client's exactly, because directories search case-insensitively.
        username_attribute: String = "uid" => AtReload,
        /// Attribute with the password hash.
        password_attribute: String = "userPassword" => AtReload,
        /// Attribute that is `TRUE` for a superuser, which bypasses the ACL.
        is_superuser_attribute: String = "isSuperuser" => AtReload,
        /// Attribute with the topics that the client may publish to.
        publish_attribute: String = "mqttPublishTopic" => AtReload,
        /// Attribute with the topic filters that the client may subscribe to.
        subscribe_attribute: String = "mqttSubscriptionTopic" => AtReload,
        /// Attribute with the topic filters that the client may both publish and subscribe to.
        all_attribute: String = "mqttPubSubTopic" => AtReload,
        /// Attribute with ACL rules in JSON, in the format of the JWT claim `acl`.
        acl_rule_attribute: String = "mqttAclRule" => AtReload,
    }
}
