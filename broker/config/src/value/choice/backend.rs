//! Choices for authentication and authorization backends.

use core::fmt;

use crate::node::Scalar;
use crate::value::Value;

choice! {
    /// The HTTP method of a backend.
    pub enum HttpMethod {
        /// GET, with parameters in the query string.
        Get = "get",
        /// POST, with parameters in the body.
        Post = "post",
    }

    /// How a password is verified with LDAP.
    pub enum LdapMethod {
        /// By binding as the client.
        Bind = "bind",
        /// By comparing it with the entry's hash.
        Hash = "hash",
    }

    /// How a Redis deployment is organised.
    pub enum RedisType {
        /// One server.
        Single = "single",
        /// A master whose address sentinels know.
        Sentinel = "sentinel",
        /// Redis Cluster.
        Cluster = "cluster",
    }
}
