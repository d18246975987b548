//! `unix_options`: the file of a Unix socket.

use crate::field::section;
use crate::value::FileMode;

section! {
    /// The file of a listener on a Unix socket.
    pub struct UnixOptionsConfig {
        /// Permissions of the socket file. Clients need write permission to connect.
        mode: FileMode = "0660",
        /// Group of the socket file, by name or ID. Empty: the broker's group.
        group: String = "",
    }
}
