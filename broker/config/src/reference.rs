//! The reference page, made from the declarations.

use core::fmt::Write as _;

use crate::value::{ByteCount, Interval, Value as _};
use crate::{Key, Owner, keys, restart_reason};

const AUTHENTICATOR: &str = "authentication[].";
const ACL_SOURCE: &str = "authorization.sources[].";

const INTRODUCTION: &str = "# Configuration

Skein runs without any configuration. To change a setting, put it into a file:

```sh
skein run --config skein.conf
```

The file is [HOCON](https://github.com/lightbend/config/blob/main/HOCON.md), a superset of JSON:

```hocon
# Accept remote clients. They must authenticate: see `authentication`.
listeners.tcp.default.bind = \"0.0.0.0:1883\"

mqtt {
  max_packet_size = 16MB
  session_expiry_interval = 30d
}

include \"site.conf\"
```

An included file must exist.

An environment variable overrides the file: `SKEIN__MQTT__MAX_PACKET_SIZE=16MB` means
`mqtt.max_packet_size = 16MB`. Two underscores separate the parts of a key, names are read in lower
case, and the value is HOCON too; a value that is not valid HOCON, such as `skein@host`, is taken as a string.

`skein config check FILE` reports every error with its file and line, and the key that was probably
meant. It then opens every file that the configuration uses and refuses what `skein run` would. Run it as
the broker's user and in the broker's working directory; for `/etc/skein/skein.conf` it changes to `/etc/skein`.
It does not check whether ports are free, the store (`skein data check` does), or the kernel's support for io_uring.
`skein config show --config FILE` lists every effective value with its origin: those of the
running broker, or if none responds, those that it would start with.

In a key, `<name>` or `<id>` is a name that you choose and `[]` is an item of a list. A substitution
`${...}` sees the file, what it includes, and the environment, but not the defaults.
Bytes take the units `B`, `KB` (1,024 bytes), `MB` and `GB`. Durations take `ms`, `s`, `m`, `h`, `d` and `w`, as in `1h30m`.
A duration without a unit is in milliseconds, and causes a warning. Nonzero expiry times, retention periods, lifetimes and `cluster.recover_after` need a unit.
A key that takes a PEM file also takes [the PEM text](listeners.md#inline-certificates).
A [change](configuring.md) applies while the broker runs, unless the key is marked **Restart**.
A key belongs to the cluster, unless it is marked **[Node](configuring.md#node-settings-and-cluster-settings)**.

## Configuration limits

A file, an environment variable or a change through the API is refused beyond these limits:

| what | limit |
| --- | --- |
| size of a file with its includes, of one variable, or of all API changes together | 1 MiB |
| keys written in a file with its includes, or changed through the API | 5,000 |
| nesting: parts of a key, including enclosing objects and lists | 10 |
| included files | 100, nested 10 deep |
| uses of `+=` | 100 |
| substitutions | 1,000, in chains of at most 16, copying at most 4 MiB by a conservative estimate |

Files are [UTF-8 or UTF-16, with any line ends](file-formats.md). Two kinds of included files must be UTF-8 with LF or
CRLF line ends: `.properties` files, and files with substitutions that are included inside an object.
";

/// `broker/docs/guide/configuration.md`: every key with type, default, range and meaning.
#[must_use]
pub fn reference_page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let (mut section, mut shared) = ("", "");
    let keys = keys();
    for key in &keys {
        let root = key.path.split(['.', '[']).next().unwrap_or_default();
        if root != section {
            section = root;
            write_head(&mut page, section);
        }
        match shared_subsection(key, &keys) {
            Some(name) if name == shared => {}
            Some(name) => {
                shared = name;
                writeln!(
                    page,
                    "| `{ACL_SOURCE}{name}` | | an object | The keys of [`{AUTHENTICATOR}{name}`](#authentication). |"
                )
                .expect("a string takes everything");
            }
            None => write_row(&mut page, key),
        }
    }
    page
}

/// The subsection of an ACL source that holds `key`, if an authenticator declares the same key.
fn shared_subsection<'k>(key: &'k Key, all: &[Key]) -> Option<&'k str> {
    let rest = key.path.strip_prefix(ACL_SOURCE)?;
    let (name, _) = rest.split_once('.')?;
    let same = Key {
        path: format!("{AUTHENTICATOR}{rest}"),
        ..key.clone()
    };
    all.contains(&same).then_some(name)
}

fn write_head(page: &mut String, section: &str) {
    write!(
        page,
        "\n## {section}\n\n| Key | Default | Value | Meaning |\n| --- | --- | --- | --- |\n"
    )
    .expect("a string takes everything");
}

fn write_row(page: &mut String, key: &Key) {
    let default = if key.default.is_empty() {
        "(empty)".to_owned()
    } else {
        format!("`{}`", key.default)
    };
    let range = key
        .range
        .as_ref()
        .map_or_default(|range| format!("; {range}"));
    let applies = restart_reason(&key.path).map(|reason| format!(" **Restart:** {reason}"));
    let applies = applies.unwrap_or_default();
    let owner = match key.owner {
        Owner::Cluster => "",
        Owner::Node => " **Node.**",
        Owner::NodeOrCluster => " **Node**, but one value can be set for all.",
    };
    let Key {
        path, kind, about, ..
    } = key;
    // The introduction has the units.
    let kind = kind
        .replace(Interval::SYNTAX, "a duration")
        .replace(&ByteCount::kind(), "bytes");
    writeln!(
        page,
        "| `{path}` | {default} | {kind}{range} | {about}{owner}{applies} |"
    )
    .expect("a string takes everything");
}
