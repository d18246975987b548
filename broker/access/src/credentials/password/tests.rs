//! Tests with hashes from other software and malformed ones.

use super::*;

const PASSWORD: &[u8] = b"correct horse";

/// Made with Python's hashlib, crypt and cryptography.
const HASHES: [&str; 26] = [
    "$argon2id$v=19$m=64,t=2,p=1$MDEyMzQ1Njc4OWFiY2RlZg$dPtrHTEawLtMiR9+/XloAkXZ+EtyrY+bvmHIbiufhk0",
    "$scrypt$ln=4,r=8,p=1$MDEyMzQ1Njc4OWFiY2RlZg$OAkZqUBelG6VIYdTJfYSENL5OmZRxMa3GwXn5oFliTg",
    "$pbkdf2-sha256$i=1000,l=32$MDEyMzQ1Njc4OWFiY2RlZg$cBg8D2DungRB9k76szThf5ehfyBz991ay6PT8Srwk4M",
    "$pbkdf2-sha512$i=1000,l=32$MDEyMzQ1Njc4OWFiY2RlZg$OM0FAoIqCVK1sWtxDiffVlBejtLa+ks4TP71JiecwuQ",
    "$6$MDEyMzQ1Njc4OWFiY2RlZg==$uIMBRJDYyi++ydl2YpjLqJsD4FEOY4x6dYBTjdryDtlK4nDiaGfezq9n4Yt9tUKSnHDcO95zcLlVgujbGyXJFg==",
    "$7$101$MDEyMzQ1Njc4OWFiY2RlZg==$XPqe9humsU0T/rV1u9JQFiFEJkv/zi01b0mUk9JrLh2CSXvl2uI0Zg+TJ6inuUdSbjhIRvxIc3/tsR2cqMZArA==",
    "$sha256$prefix$NaCl$cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504",
    "$sha512$suffix$NaCl$c5da89a0f672d33d884b25402e34ef068e71f409238859d6287d0db0e3f853cd8ace6c42444287940c00c2881ac336659a15bba938f57c9644edcbad02958518",
    "$sha1$none$$2f9e53523b62abc141a2b4d6019d23cba835dbd0",
    "$md5$prefix$NaCl$D897CC54E94FE33E4DA398599CBDFBEC",
    "$2b$04$abcdefghijklmnopqrstuujydOTSfIH/d5oUHpsygqV5X9xJLQc6e",
    "$plain$correct horse",
    "{SSHA}0/b187zl2pg9tf94ySa3vz9BSbsA/zEyMzQ1gA==",
    "{SHA}L55TUjtiq8FBorTWAZ0jy6g129A=",
    "{SSHA256}ty1jkJTAk/aHeB7G5xRdVmyyL/5xidLqKahBySdkvYUA/zEyMzQ1gA==",
    "{ssha512}5d9QjGmQr5FocFeDTvSqYUM6nPsTWCFr0Y7s/Xsos3ozNk00hKIyKDDs1+1hXf2mj+x76+KvQsp0xdOnSD6xjQD/MTIzNDWA",
    "{SMD5}hWqVDQRqL82PnIKfYLMaJAD/MTIzNDWA",
    "$pbkdf2$sha1$1000$NaCl$c138a3032a5c7a14dbf376b1de4911fde1c22e0d",
    "$pbkdf2$sha256$4096$NaCl$9E232173b33de1103c0af6da52900575568a079d1a79f5033ff53883174c9df0",
    "SCRAM-SHA-256$4096:MDEyMzQ1Njc4OWFiY2RlZg==$tSgetjYW5SQlNzIxJAKMryuDGH8Snw5oWcj1eOW0ZyI=:bbZ1dJMgYYaKKR1fU1oGHkWJzi9OQY4yU8Fuksa1t70=",
    "SCRAM-SHA-512$4096:MDEyMzQ1Njc4OWFiY2RlZg==$nRsMU6tbbBvv06ltWFRFSddKpGQEVhaK+IEWSsn+jb7G1XaYtDiE2vgIKc8a8GcjjiSEDE8LvWKrHwUsns4lYg==:Dl3PjxsTjBZnfxZ8vHs5U7V4sF7YhoQhlhY2k//MdhVn5KZ7cTH5duiqRrpFqCYUAQZXPpKi2oASc4PdaLQT4Q==",
    "{CRYPT}$2b$04$abcdefghijklmnopqrstuujydOTSfIH/d5oUHpsygqV5X9xJLQc6e",
    "$6$NaCl./0123456789$KkRyqJ4Hiw44cdMhM0KrPlCFurEFl/TQ44Mi8lzmNYj/KyYqqRIuij49kLCRMoIj/E.Ydk2affV5DO6TNFaMv1",
    "{CRYPT}$6$rounds=1000$NaCl$Tab4BLWeaCxHHEtpUxb4F4wjfA.8gjB.4u2ODpwn4RyRfBn.jZh3A/IjpEV9h2mstwWo3XSLqH0W4bIfDlpVM.",
    "$5$rounds=1000$NaCl$PTiIl.scC5EyEuT1k998BN/Z3uX38du2Ia8YsjO7nIB",
    "$sm3$suffix$NaCl$1620e6d31725a543fa408a85bcda85fa453413867516e17d3b008e069e002169",
];

#[test]
fn hashes_of_other_software_are_understood() {
    for hash in HASHES {
        let password = Password::new(hash).unwrap_or_else(|error| panic!("{hash}: {error}"));
        let mut memory = HashMemory::default();
        assert!(password.verify(PASSWORD), "{hash}");
        assert!(password.verify_with(&mut memory, PASSWORD), "{hash}");
        for other in [&b"correct horsf"[..], b"", b"correct horse "] {
            assert!(!password.verify(other), "{hash}");
            assert!(!password.verify_with(&mut memory, other), "{hash}");
        }
    }
}

#[test]
fn new_hashes_use_argon2id_and_verify() {
    let hash = hash_password(PASSWORD, b"0123456789abcdef").expect("hashes");
    assert!(
        hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"),
        "{hash}"
    );
    assert!(Password::new(&hash).expect("valid").verify(PASSWORD));
    assert_eq!(hash_password(PASSWORD, b"short"), Err(HashError::Input));
}

#[test]
fn slow_functions_are_recognized() {
    let hashed = HASHES.map(|hash| Password::new(hash).expect("valid"));
    let slow = hashed.iter().filter(|password| password.is_slow()).count();
    // Argon2, scrypt, PBKDF2 five times, bcrypt twice, SCRAM twice and SHA-crypt three times.
    assert_eq!(slow, 14);
    assert!(Password::decoy().is_slow());
}

#[test]
fn the_decoy_matches_no_password() {
    assert_eq!(Password::new(DECOY), Ok(Password::decoy()));
    assert!(!Password::decoy().verify(PASSWORD) && !Password::decoy().verify(b""));
}

#[test]
fn invalid_hashes_are_rejected() {
    for (text, expected) in [
        ("", HashError::Kind),
        ("secret", HashError::Kind),
        ("$1$salt$hash", HashError::Kind),
        ("$plain$", HashError::Malformed),
        ("$argon2id$", HashError::Malformed),
        (
            "$argon2id$v=19$m=64,t=2,p=1$MDEyMzQ1Njc4OWFiY2RlZg",
            HashError::Malformed,
        ),
        ("$2b$04$short", HashError::Malformed),
        ("$6$x", HashError::Malformed),
        ("{SSHA}AAAA", HashError::Malformed),
        ("{SSHA}?", HashError::Malformed),
        ("{CRYPT}$6$rounds=5000$salt$hash", HashError::Malformed),
        ("{CRYPT}$1$salt$hash", HashError::Kind),
        ("$5$salt$hash", HashError::Malformed),
        ("{NONE}x", HashError::Kind),
        ("SCRAM-SHA-256$4096:AAAA$AAAA:AAAA", HashError::Malformed),
        ("$7$0$AAAA$AAAA", HashError::Malformed),
        ("$6$AAAA$", HashError::Malformed),
        ("$7$101$AAAA$AAAA", HashError::Malformed),
        ("$sha256$prefix$NaCl$abcd", HashError::Malformed),
        (
            "$sha256$infix$NaCl$cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504",
            HashError::Malformed,
        ),
    ] {
        assert_eq!(Password::new(text), Err(expected), "{text}");
    }
}

#[test]
fn a_hash_that_needs_too_much_memory_matches_no_password() {
    let text = |head: &str| format!("{head}$MDEyMzQ1Njc4OWFiY2RlZg$MDEyMzQ1Njc4OWFiY2RlZg");
    let fits = |head: &str| fits_memory(&PasswordHash::new(&text(head)).unwrap());
    assert!(fits("$scrypt$ln=20,r=8,p=1") && fits("$argon2id$v=19$m=2097152,t=1,p=4"));
    for head in [
        "$scrypt$ln=40,r=8,p=1",
        "$scrypt$ln=1,r=8,p=100000000",
        "$argon2id$v=19$m=2097153,t=1,p=1",
    ] {
        assert!(!fits(head), "{head}");
        let password = Password::new(&text(head)).unwrap();
        assert!(!password.verify(b"x"));
        assert!(!password.verify_with(&mut HashMemory::default(), b"x"));
    }
}
