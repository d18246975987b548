//! The files of a new plugin: the example `transformer` under another name, and a copy of the SDK.

use crate::manifest::check_name;

const MANIFEST: &str = r#"[package]
name = "transformer"
version = "0.1.0"
edition = "2024"

[lib]
crate-type = ["cdylib"]

[dependencies]
skein_plugin = { path = "sdk" }

[profile.release]
lto = true
panic = "abort"
strip = true

[workspace]
"#;

const SDK_MANIFEST: &str = r#"[package]
name = "skein_plugin"
version = "1.0.0"
edition = "2024"
license = "Apache-2.0"

[lib]
test = false
doctest = false
"#;

const FILES: [(&str, &str); 12] = [
    (
        ".cargo/config.toml",
        "[build]\ntarget = \"wasm32-unknown-unknown\"\n",
    ),
    (".gitignore", "/target\n/*.tar.gz\n"),
    ("Cargo.toml", MANIFEST),
    (
        "README.md",
        include_str!("../sdk/examples/transformer/README.md"),
    ),
    (
        "config.schema.json",
        include_str!("../sdk/examples/transformer/config.schema.json"),
    ),
    (
        "plugin.json",
        include_str!("../sdk/examples/transformer/plugin.json"),
    ),
    (
        "src/lib.rs",
        include_str!("../sdk/examples/transformer/plugin.rs"),
    ),
    ("sdk/Cargo.toml", SDK_MANIFEST),
    ("sdk/src/abi.rs", include_str!("../sdk/src/abi.rs")),
    ("sdk/src/call.rs", include_str!("../sdk/src/call.rs")),
    ("sdk/src/host.rs", include_str!("../sdk/src/host.rs")),
    ("sdk/src/lib.rs", include_str!("../sdk/src/lib.rs")),
];

/// The relative path and the content of each file of a new plugin.
///
/// # Errors
///
/// The name is invalid.
pub fn template(name: &str) -> Result<Vec<(&'static str, String)>, String> {
    check_name(name)?;
    let file = |(path, text): (&'static str, &str)| (path, text.replace("transformer", name));
    Ok(FILES.map(file).into())
}
