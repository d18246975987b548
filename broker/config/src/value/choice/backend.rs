//! Choices for authentication and authorization backends.

use core::fmt;

use crate::node::Scalar;
use crate::value::Value;

choice! {
    /// How a server is asked.
    pub enum HttpMethod {
        /// With everything in the URL.
        Get = "get",
        /// With a body.
        Post = "post",
    }

    /// Who checks a password that a directory knows.
    pub enum LdapMethod {
        /// The directory.
        Bind = "bind",
        /// The broker.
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
