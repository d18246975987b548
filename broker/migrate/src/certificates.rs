//! The certificate chain of a listener.
//!
//! Mosquitto and EMQX complete it from the listener's CA file, whereas Skein sends only what `certfile` holds.

use std::path::Path;

use crate::draft::Draft;
use crate::emqx::syntax::read;
use crate::section::{Section, text};

/// Replaces a `certfile` without a chain by the `fullchain.pem` beside it, as certbot writes them, or else adds a note.
pub(crate) fn complete_chain(tls: &mut Section, ca_key: &str, draft: &mut Draft) {
    let (file, from) = (text(tls.get("certfile")), tls.key("certfile"));
    let own = read(Path::new(&file)).unwrap_or_default();
    if !tls.has(ca_key) || own.matches("BEGIN CERTIFICATE").count() != 1 {
        return;
    }
    let full = Path::new(&file).with_file_name("fullchain.pem");
    if read(&full).is_ok_and(|chain| chain.starts_with(own.trim_end())) {
        tls.insert("certfile", full.display().to_string());
        draft.note(
            &from,
            "replaced by `fullchain.pem`, which includes its chain",
        );
    } else {
        let advice = format!("if `{ca_key}` holds its intermediate certificates, append them");
        draft.note(&from, &advice);
    }
}
