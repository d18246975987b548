//! Parses SCRAM client messages (RFC 5802 section 7).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The client-first message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFirst<'a> {
    /// The GS2 header, which the client-final message repeats.
    pub(super) header: &'a str,
    /// The message without the header, which both sides sign.
    pub(super) bare: &'a str,
    /// The authorization identity, if any.
    pub(super) authzid: Option<String>,
    pub(super) name: String,
    pub(super) nonce: &'a str,
}

/// The client-final message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFinal<'a> {
    /// The GS2 header, decoded from the channel binding attribute.
    pub(super) header: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
    /// Everything before the proof, which both sides sign.
    pub(super) without_proof: &'a str,
}

/// Decodes a `saslname`, whose only escapes are `=2C` for a comma and `=3D` for an equals sign.
fn name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (character, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            (None, None) => return None,
        };
        name.push(character);
        name.push_str(rest);
    }
    (!name.is_empty() && !name.contains('\0')).then_some(name)
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && byte != b',')
}

impl<'a> ClientFirst<'a> {
    /// Parses `n,[a=<name>],n=<name>,r=<nonce>[,...]`. `None` if it is malformed or requires an
    /// unsupported feature.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(3, ',');
        // Channel binding is not supported. `p` requires it; `y` only says that the client supports
        // it.
        if !matches!(parts.next()?, "n" | "y") {
            return None;
        }
        let authzid = match parts.next()? {
            "" => None,
            other => Some(name(other.strip_prefix("a=")?)?),
        };
        let bare = parts.next()?;
        let header = text.strip_suffix(bare)?;
        let mut attributes = bare.split(',');
        // This also rejects a leading `m=`, which marks a mandatory extension.
        let name = name(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = attributes.next()?.strip_prefix("r=")?;
        is_nonce(nonce).then_some(Self {
            header,
            bare,
            authzid,
            name,
            nonce,
        })
    }
}

impl<'a> ClientFinal<'a> {
    /// Parses `c=<header>,r=<nonce>[,...],p=<proof>`.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        let header = STANDARD.decode(attributes.next()?.strip_prefix("c=")?);
        Some(Self {
            header: header.ok()?,
            nonce: attributes.next()?.strip_prefix("r=")?,
            proof: STANDARD.decode(proof).ok()?,
            without_proof,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_first_message_is_parsed() {
        let first = ClientFirst::parse("y,a=x=2Cy,n=a=3Db=2C,r=abc,e=1").expect("valid");
        assert_eq!(first.header, "y,a=x=2Cy,");
        assert_eq!(first.bare, "n=a=3Db=2C,r=abc,e=1");
        assert_eq!(first.authzid.as_deref(), Some("x,y"));
        assert_eq!((&*first.name, first.nonce), ("a=b,", "abc"));
    }

    #[test]
    fn malformed_client_first_messages_are_rejected() {
        for text in [
            "",
            "n",
            "n,,",
            "n,,n=,r=a",
            "n,,n=a",
            "n,,n=a,r=",
            "n,,r=a,n=a",
            "n,,n=a=2c,r=a",
            "n,,n=a=,r=a",
            "n,,n=a\0,r=a",
            "n,x,n=a,r=a",
            "n,,m=x,n=a,r=a",
            "n,,n=a,r=\u{fc}",
            "p=tls-exporter,,n=a,r=a",
            "x,,n=a,r=a",
        ] {
            assert_eq!(ClientFirst::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_client_final_message_is_parsed() {
        let last = ClientFinal::parse("c=biws,r=abc,x=1,p=AAEC").expect("valid");
        assert_eq!((&*last.header, last.nonce), (&b"n,,"[..], "abc"));
        assert_eq!(
            (&*last.proof, last.without_proof),
            (&[0, 1, 2][..], "c=biws,r=abc,x=1")
        );
        for text in [
            "",
            "p=AAEC",
            "c=biws,r=abc",
            "c=?,r=a,p=AAEC",
            "r=a,c=biws,p=AAEC",
            "c=biws,r=a,p=?",
        ] {
            assert_eq!(ClientFinal::parse(text), None, "{text:?}");
        }
    }
}
