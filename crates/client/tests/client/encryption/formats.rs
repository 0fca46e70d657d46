//! The formats of keys, bodies, blobs and files, against vectors that libsodium has produced.

use std::io::{self, Cursor, ErrorKind, Read};
use std::sync::{Arc, LazyLock, Mutex};

use anyhow::Result;
use driftwood_client::{DocumentName, Vault, generate_key};
use driftwood_client_core::vault::{FileKey, Keys, Random, VaultError, sealed_size};
use driftwood_sync::encryption::{Cipher as _, KeyId, OpenError, Purpose};
use ring::digest::{SHA256, digest};
use serde_json::Value;

use super::{PLAN, SCOPE, code, new_vault};

static VECTORS: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!(
        "../../../../../tests/vectors/encryption-v1.json"
    ))
    .expect("JSON")
});

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn hex(value: &Value) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text(value)[at..at + 2], 16).expect("hexadecimal");
    (0..text(value).len()).step_by(2).map(byte).collect()
}

/// A source that supplies these bytes, and then fails.
fn fixed(bytes: &[u8]) -> Random {
    let bytes = Mutex::new(Cursor::new(bytes.to_vec()));
    Arc::new(move |buffer| bytes.lock().expect("no panic").read_exact(buffer).is_ok())
}

fn all_keys(random: &[u8]) -> Result<Keys> {
    Ok(Keys::parse(
        text(&VECTORS["scope"]),
        list(&VECTORS["keys"]).iter().map(text),
        fixed(random),
    )?)
}

fn read_all(mut reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).map(|_| bytes)
}

#[test]
fn derived_keys_and_sealed_bodies_match_the_vectors() -> Result<()> {
    let reader = all_keys(&[])?;
    for document in list(&VECTORS["documents"]) {
        let name = DocumentName::new(text(&document["name"]))?;
        let id = KeyId::try_from(&hex(&document["keyId"])[..])?;
        for vector in list(&document["bodies"]) {
            let [associated, plain, mut body] =
                ["associated", "plain", "body"].map(|it| hex(&vector[it]));
            let (purpose, other) = match text(&vector["purpose"]) {
                "delta" => (Purpose::Delta, Purpose::Presence),
                _ => (Purpose::Presence, Purpose::Delta),
            };
            for (scope, key) in [(reader.scope(), "key"), (name.as_str(), "shared")] {
                let keys = Keys::parse(scope, [text(&document[key])], fixed(&body[..24]))?;
                assert_eq!(keys.key_id(&name), Some(id));
                assert_eq!(keys.share(&name)?, [text(&document["shared"])]);
                let seal = || keys.seal(&name, purpose, &associated, &plain);
                assert_eq!(seal().as_ref(), Some(&body));
                assert_eq!(seal(), None, "there is no further nonce");
            }
            let open = |purpose, id, associated: &[u8], body: &[u8]| {
                reader.open(&name, purpose, id, associated, body)
            };
            assert_eq!(open(purpose, id, &associated, &body), Ok(plain));
            assert_eq!(
                open(purpose, [0; 6], &associated, &body),
                Err(OpenError::UnknownKey)
            );
            assert_eq!(open(other, id, &associated, &body), Err(OpenError::Invalid));
            assert_eq!(open(purpose, id, &[], &body), Err(OpenError::Invalid));
            while body.pop().is_some() {
                assert_eq!(
                    open(purpose, id, &associated, &body),
                    Err(OpenError::Invalid)
                );
            }
        }
    }
    Ok(())
}

#[test]
fn a_blob_matches_the_vector_and_opens_only_unaltered() -> Result<()> {
    let vector = &VECTORS["wrapped"];
    let (blob, passphrase) = (text(&vector["blob"]), text(&vector["passphrase"]));
    let keys = all_keys(&[hex(&vector["salt"]), hex(&vector["nonce"])].concat())?;
    assert_eq!(keys.wrap(passphrase)?, blob);
    assert_eq!(keys.wrap(passphrase), Err(VaultError::NoRandomness));
    let unwrap = |blob: &str| Vault::unwrap(keys.scope(), blob, passphrase);
    assert_eq!(unwrap(blob)?.keys(), keys.encode());
    // These offsets are in the version, the check and the ciphertext.
    for at in [1, 70, 120] {
        let altered = format!("{}A{}", &blob[..at], &blob[at + 1..]);
        assert_eq!(code(unwrap(&altered)), "WRONG_PASSPHRASE");
    }
    for altered in ["", &blob[..62], &format!("{blob}=")] {
        assert_eq!(code(unwrap(altered)), "WRONG_PASSPHRASE");
    }
    Ok(())
}

#[test]
fn sealed_files_match_the_vectors() -> Result<()> {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

    for vector in list(&VECTORS["files"]) {
        let length = vector["length"].as_u64().expect("a number");
        let plain: Vec<_> = (0..length).map(|at| (at % 251) as u8).collect();
        let random = fixed(&BASE64_URL_SAFE_NO_PAD.decode(text(&vector["key"]))?);
        // A short read must not end a part.
        let (start, rest) = plain.split_at(plain.len() / 3);
        let (key, reader) = FileKey::seal(start.chain(rest), &random)?;
        let sealed = read_all(reader)?;
        assert_eq!(key.encode(), vector["key"]);
        assert_eq!(sealed_size(length), vector["size"]);
        assert_eq!(digest(&SHA256, &sealed).as_ref(), hex(&vector["sha256"]));
        assert!(read_all(key.open(&sealed[..]))? == plain, "{length} bytes");
    }
    Ok(())
}

#[test]
fn a_truncated_extended_or_reordered_file_does_not_open() -> Result<()> {
    let (key, reader) = FileKey::seal(io::repeat(7).take(2 * 65_536 + 1), &fixed(&[1; 32]))?;
    let sealed = read_all(reader)?;
    let [a, b, c] = sealed[1..].chunks(65_536 + 16).collect::<Vec<_>>()[..] else {
        panic!("the file has three parts")
    };
    let damaged: [&[&[u8]]; 7] = [
        &[],
        &[&[1]],
        &[&[2], a, b, c],
        &[&[1], a],
        &[&[1], a, c],
        &[&[1], b, a, c],
        &[&sealed, &[0]],
    ];
    for parts in damaged {
        let mut reader = key.open(Cursor::new(parts.concat()));
        for _ in 0..2 {
            assert_eq!(
                read_all(&mut reader).err().map(|it| it.kind()),
                Some(ErrorKind::InvalidData)
            );
        }
    }
    Ok(())
}

#[test]
fn invalid_arguments_are_refused_and_no_output_shows_a_key() -> Result<()> {
    let vault = new_vault();
    let keys = vault.keys();
    for malformed in list(&VECTORS["malformedKeys"]) {
        let result = vault.set_keys([&generate_key(), text(malformed)]);
        assert!(!format!("{result:?}").contains(&text(&VECTORS["keys"][0])[10..30]));
        assert_eq!(code(result), "INVALID_ARGUMENT");
    }
    assert_eq!(vault.keys(), keys);
    let shared = Vault::new(PLAN, vault.share(PLAN)?)?;
    let codes = [
        code(Vault::new("team/", &keys)),
        code(Vault::new(SCOPE, &keys[..0])),
        code(Vault::unwrap("team/", "", "passphrase")),
        code(vault.share("other.e2ee/plan")),
        code(shared.share(super::SIBLING)),
        code(vault.wrap("")),
    ];
    assert_eq!(codes, ["INVALID_ARGUMENT"; 6]);
    assert_eq!(format!("{vault:?}"), r#"Vault("team.e2ee/")"#);
    assert_eq!(
        format!("{:?}", all_keys(&[])?),
        r#"Keys { scope: "teams/7.e2ee/", .. }"#
    );
    Ok(())
}
