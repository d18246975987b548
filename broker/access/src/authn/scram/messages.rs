//! Messages of SCRAM, taken apart: RFC 5802 section 7.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The client's first message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct First<'a> {
    /// What stands before the rest, to be said again in the last message.
    pub(super) header: &'a str,
    /// The rest, which both sides sign.
    pub(super) bare: &'a str,
    /// As whom it wants to act, if it says so.
    pub(super) acts_as: Option<String>,
    pub(super) name: String,
    pub(super) nonce: &'a str,
}

/// The client's last message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Last<'a> {
    /// The header of the first message.
    pub(super) header: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
    /// Everything before the proof, which both sides sign.
    pub(super) unproved: &'a str,
}

/// `=2C` and `=3D` stand for a comma and an equals sign, and nothing else begins with one.
fn name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            (None, None) => return None,
        };
        name.push(sign);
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

impl<'a> First<'a> {
    /// `n,[a=<name>],n=<name>,r=<nonce>[,...]`; `None`: it is none, or wants what there is not.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(3, ',');
        // `p`: bound to a TLS connection. `y`: it could be, if we could.
        if !matches!(parts.next()?, "n" | "y") {
            return None;
        }
        let acts_as = match parts.next()? {
            "" => None,
            other => Some(name(other.strip_prefix("a=")?)?),
        };
        let bare = parts.next()?;
        let header = text.strip_suffix(bare)?;
        let mut attributes = bare.split(',');
        // `m=` in front would be an extension that has to be understood.
        let name = name(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = attributes.next()?.strip_prefix("r=")?;
        is_nonce(nonce).then_some(Self {
            header,
            bare,
            acts_as,
            name,
            nonce,
        })
    }
}

impl<'a> Last<'a> {
    /// `c=<header>,r=<nonce>[,...],p=<proof>`; `None`: it is none.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (unproved, proof) = text.rsplit_once(",p=")?;
        let mut attributes = unproved.split(',');
        let header = STANDARD.decode(attributes.next()?.strip_prefix("c=")?);
        Some(Self {
            header: header.ok()?,
            nonce: attributes.next()?.strip_prefix("r=")?,
            proof: STANDARD.decode(proof).ok()?,
            unproved,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_message_is_taken_apart() {
        let first = First::parse("y,a=x=2Cy,n=a=3Db=2C,r=abc,e=1").expect("valid");
        assert_eq!(first.header, "y,a=x=2Cy,");
        assert_eq!(first.bare, "n=a=3Db=2C,r=abc,e=1");
        assert_eq!(first.acts_as.as_deref(), Some("x,y"));
        assert_eq!((&*first.name, first.nonce), ("a=b,", "abc"));
    }

    #[test]
    fn what_is_no_first_message_is_refused() {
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
            assert_eq!(First::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_last_message_is_taken_apart() {
        let last = Last::parse("c=biws,r=abc,x=1,p=AAEC").expect("valid");
        assert_eq!((&*last.header, last.nonce), (&b"n,,"[..], "abc"));
        assert_eq!(
            (&*last.proof, last.unproved),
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
            assert_eq!(Last::parse(text), None, "{text:?}");
        }
    }
}
