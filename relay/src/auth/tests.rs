//! Tests of key loading, token verification and claims.

use std::path::PathBuf;

use driftwood_sync::{DocumentName, Right};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

const NOW: Time = Time::from_millis(1_700_000_000_000);

struct Ring {
    folder: TempDir,
}

impl Ring {
    fn new() -> Self {
        let folder = TempDir::new().expect("temporary folder");
        Self { folder }
    }

    fn key(&self, kind: KeyKind, name: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        make_key(kind, &path).expect("a key");
        path
    }

    fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).expect("written");
        path
    }
}

fn keys(paths: &[PathBuf]) -> Keys {
    Keys::read(paths, None).expect("keys").expect("some")
}

fn claims(value: Value) -> Claims {
    serde_json::from_value(value).expect("claims")
}

fn good() -> Value {
    json!({"sub": "ada", "exp": 1_700_000_100, "docs": [{"prefix": "notes/", "right": "write"}]})
}

fn with(change: impl FnOnce(&mut Value)) -> Value {
    let mut claims = good();
    change(&mut claims);
    claims
}

/// Signs these claims with a trusted key, and returns the result of verifying the token.
fn outcome(value: &Value) -> Result<Rights, TokenError> {
    let ring = Ring::new();
    let path = ring.key(KeyKind::Hs256, "key");
    crypto::install();
    let key = key::read(&path).expect("a key").remove(0);
    let mut header = Header::new(key.algorithm);
    header.kid.clone_from(&key.id);
    let signs = key.signs.expect("private");
    let token = jsonwebtoken::encode(&header, value, &signs).expect("signed");
    keys(&[path]).verify(token.as_bytes(), NOW)
}

#[test]
fn valid_hs256_and_eddsa_tokens_grant_their_rights() {
    let ring = Ring::new();
    for kind in [KeyKind::Hs256, KeyKind::Eddsa] {
        let path = ring.key(kind, &format!("{kind:?}"));
        let token = sign(&path, &claims(good())).expect("signed");
        let rights = keys(&[path]).verify(token.as_bytes(), NOW).expect("good");
        assert_eq!((&*rights.principal, rights.relay), ("ada", false));
        assert_eq!(rights.expires, Some(Time::from_millis(1_700_000_100_000)));
        let to = |name: &str| rights.to(&DocumentName::new(name).expect("a name"));
        assert_eq!(to("notes/a"), Some(Right::Write));
        assert_eq!(to("plans"), None);
    }
}

#[test]
fn deleting_a_key_file_invalidates_its_tokens() {
    let ring = Ring::new();
    let paths = ["a", "b"].map(|name| ring.key(KeyKind::Eddsa, name));
    let tokens = [0, 1].map(|at| sign(&paths[at], &claims(good())).expect("signed"));
    let keys = keys(&paths);
    let are_good = || [0, 1].map(|at| keys.verify(tokens[at].as_bytes(), NOW).is_ok());
    assert_eq!(are_good(), [true, true]);
    for (path, left) in paths.iter().zip([[false, true], [false, false]]) {
        std::fs::remove_file(path).expect("deleted");
        keys.reload();
        assert_eq!(are_good(), left);
    }
}

#[test]
fn reload_drops_a_deleted_key_even_if_another_key_file_is_invalid() {
    let ring = Ring::new();
    let paths = ["a", "b"].map(|name| ring.key(KeyKind::Eddsa, name));
    let tokens = [0, 1].map(|at| sign(&paths[at], &claims(good())).expect("signed"));
    let keys = keys(&paths);
    ring.file("a", "{");
    std::fs::remove_file(&paths[1]).expect("deleted");
    keys.reload();
    let are_good = tokens.map(|token| keys.verify(token.as_bytes(), NOW).is_ok());
    assert_eq!(are_good, [true, false]);
}

#[test]
fn kid_selects_the_key_and_unknown_kid_is_refused() {
    let ring = Ring::new();
    let paths = [
        ring.key(KeyKind::Hs256, "a"),
        ring.key(KeyKind::Eddsa, "b"),
        ring.key(KeyKind::Eddsa, "c"),
    ];
    let all = keys(&paths);
    for path in &paths {
        let token = sign(path, &claims(good())).expect("signed");
        assert!(all.verify(token.as_bytes(), NOW).is_ok());
    }
    let peer = ring.key(KeyKind::Eddsa, "d");
    let token = sign(&peer, &claims(good())).expect("signed");
    assert_eq!(all.verify(token.as_bytes(), NOW), Err(TokenError::Unknown));
}

#[test]
fn a_token_without_kid_is_tried_against_each_key() {
    let ring = Ring::new();
    let nameless = format!(
        "{{\"kty\":\"oct\",\"alg\":\"HS256\",\"k\":\"{}\"}}",
        "A".repeat(43)
    );
    let nameless = ring.file("nameless", &nameless);
    let token = sign(&nameless, &claims(good())).expect("signed");
    let one = keys(std::slice::from_ref(&nameless));
    assert!(one.verify(token.as_bytes(), NOW).is_ok());
    let two = keys(&[ring.key(KeyKind::Hs256, "a"), nameless]);
    assert!(two.verify(token.as_bytes(), NOW).is_ok());
}

#[test]
fn reload_replaces_keys_unless_the_file_is_invalid() {
    let ring = Ring::new();
    let (path, other) = (ring.key(KeyKind::Eddsa, "a"), ring.key(KeyKind::Hs256, "b"));
    let old = sign(&path, &claims(good())).expect("signed");
    let new = sign(&other, &claims(good())).expect("signed");
    let keys = keys(std::slice::from_ref(&path));
    let known = |token: &str| keys.verify(token.as_bytes(), NOW).is_ok();
    ring.file("a", "{\"kty\":");
    keys.reload();
    assert!(known(&old) && !known(&new));
    std::fs::copy(&other, &path).expect("copied");
    keys.reload();
    assert!(!known(&old) && known(&new));
}

#[test]
fn public_key_verifies_but_cannot_sign() {
    let ring = Ring::new();
    let private = ring.key(KeyKind::Eddsa, "private");
    crypto::install();
    let public = ring.file("public", &public_key(&private).expect("a public key"));
    let token = sign(&private, &claims(good())).expect("signed");
    let relay = keys(std::slice::from_ref(&public));
    assert!(relay.verify(token.as_bytes(), NOW).is_ok());
    let error = sign(&public, &claims(good())).expect_err("no private key");
    assert!(error.to_string().contains("private key"), "{error}");
    assert!(public_key(&ring.key(KeyKind::Hs256, "secret")).is_err());
}

#[test]
fn token_with_any_character_changed_is_refused() {
    let ring = Ring::new();
    for kind in [KeyKind::Hs256, KeyKind::Eddsa] {
        let path = ring.key(kind, &format!("{kind:?}"));
        let token = sign(&path, &claims(good())).expect("signed");
        let keys = keys(&[path]);
        // The last base64 character is skipped, because it has unused bits.
        for at in 0..token.len() - 1 {
            let mut changed = token.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            assert!(keys.verify(&changed, NOW).is_err(), "{kind:?} at {at}");
        }
    }
}

#[test]
fn unsigned_tokens_and_garbage_are_refused() {
    let ring = Ring::new();
    let keys = keys(&[ring.key(KeyKind::Eddsa, "a")]);
    // {"alg":"none","typ":"JWT"}
    let none = "eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0.eyJzdWIiOiJhZGEifQ.";
    for token in [none, "", "a.b.c", "....", "\u{fffd}"] {
        assert_eq!(
            keys.verify(token.as_bytes(), NOW),
            Err(TokenError::Malformed),
            "{token}"
        );
    }
}

#[test]
fn public_key_is_not_accepted_as_hmac_secret() {
    // Algorithm confusion: an HS256 token signed with the public key as the secret.
    let ring = Ring::new();
    let path = ring.key(KeyKind::Eddsa, "a");
    crypto::install();
    let key = key::read(&path).expect("a key").remove(0);
    let jsonwebtoken::DecodingKeyKind::SecretOrDer(public) = key.checks.kind() else {
        unreachable!("an Ed25519 key is stored as bytes");
    };
    let mut header = Header::new(jsonwebtoken::Algorithm::HS256);
    header.kid.clone_from(&key.id);
    let secret = jsonwebtoken::EncodingKey::from_secret(public).unwrap();
    let token = jsonwebtoken::encode(&header, &good(), &secret).expect("signed");
    assert_eq!(
        keys(&[path]).verify(token.as_bytes(), NOW),
        Err(TokenError::Unknown)
    );
}

#[test]
fn exp_and_nbf_are_enforced() {
    let at = |exp: u64, nbf: Option<u64>| {
        outcome(&with(|claims| {
            claims["exp"] = exp.into();
            claims["nbf"] = nbf.into();
        }))
        .map(drop)
    };
    assert_eq!(at(1_700_000_001, None), Ok(()));
    assert_eq!(at(1_700_000_000, None), Err(TokenError::Expired));
    assert_eq!(at(u64::MAX, None), Ok(()));
    let until = |exp: f64| outcome(&with(|claims| claims["exp"] = exp.into())).map(drop);
    assert_eq!(until(1_700_000_001.75), Ok(()));
    assert_eq!(until(1_700_000_000.75), Err(TokenError::Expired));
    assert_eq!(until(-1.0), Err(TokenError::Expired));
    assert_eq!(
        at(1_700_000_100, Some(1_700_000_060)),
        Ok(()),
        "clock skew is tolerated"
    );
    assert_eq!(
        at(1_700_000_100, Some(1_700_000_061)),
        Err(TokenError::Early)
    );
}

#[test]
fn missing_or_invalid_claims_are_refused() {
    let refused = |value: Value| matches!(outcome(&value), Err(TokenError::Claims(_)));
    assert!(!refused(good()));
    for missing in ["sub", "exp"] {
        let claims =
            with(|claims| drop(claims.as_object_mut().expect("an object").remove(missing)));
        assert!(refused(claims), "{missing}");
    }
    assert!(refused(with(|claims| claims["sub"] = "".into())));
    assert!(refused(with(
        |claims| claims["sub"] = "x".repeat(257).into()
    )));
    assert!(refused(with(|claims| claims["exp"] = "soon".into())));
    for role in [json!("authenticated"), json!(["relay"]), json!(7)] {
        assert!(
            !outcome(&with(|claims| claims["role"] = role))
                .expect("ignored")
                .relay
        );
    }
    for doc in [
        json!({"right": "read"}),
        json!({"name": "a", "prefix": "b", "right": "read"}),
        json!({"name": "a", "right": "own"}),
        json!({"name": "a"}),
        json!({"name": "a", "right": "read", "rihgt": "write"}),
    ] {
        let claims = with(|claims| claims["docs"] = json!([doc.clone()]));
        assert!(refused(claims), "{doc}");
    }
    // Unknown claims are ignored.
    assert!(!refused(with(|claims| claims["iss"] = "login".into())));
}

#[test]
fn token_for_another_audience_is_refused() {
    let ring = Ring::new();
    let path = ring.key(KeyKind::Hs256, "key");
    let signer = Signer::read(&path).expect("a key");
    let header = Header::new(signer.key.algorithm);
    let outcome = |aud: Value, name: Option<&str>| {
        let value = with(|claims| claims["aud"] = aud);
        let token = jsonwebtoken::encode(&header, &value, &signer.signs).expect("signed");
        let keys = keys(std::slice::from_ref(&path)).named(name.map(str::to_owned), false);
        keys.verify(token.as_bytes(), NOW).map(drop)
    };
    for aud in [json!("notes"), json!(["mail", "notes"])] {
        assert_eq!(outcome(aud.clone(), Some("notes")), Ok(()));
        assert_eq!(
            outcome(aud.clone(), Some("mail2")),
            Err(TokenError::Audience)
        );
        assert_eq!(outcome(aud, None), Err(TokenError::Audience));
    }
    assert_eq!(outcome(Value::Null, None), Ok(()));
    assert_eq!(
        outcome(Value::Null, Some("notes")),
        Err(TokenError::NoAudience)
    );
}

#[test]
fn highest_right_wins_when_several_grants_match() {
    let docs = json!([
        {"prefix": "notes/", "right": "read"},
        {"name": "notes/mine", "right": "admin"},
        {"name": "notes/m", "right": "write"},
    ]);
    let rights = outcome(&with(|claims| claims["docs"] = docs)).expect("good");
    let to = |name: &str| rights.to(&DocumentName::new(name).expect("a name"));
    assert_eq!(to("notes/mine"), Some(Right::Admin));
    assert_eq!(to("notes/m"), Some(Right::Write));
    assert_eq!(to("notes/mine2"), Some(Right::Read));
    assert_eq!(to("other"), None);
    let rights = outcome(&with(|claims| claims["docs"] = json!([]))).expect("valid without grants");
    assert_eq!(rights.to(&DocumentName::new("a").expect("a name")), None);
}

#[test]
fn relay_token_without_admin_on_all_documents_is_refused() {
    let relay = |docs: Value| {
        outcome(&with(|claims| {
            claims["role"] = "relay".into();
            claims["docs"] = docs;
        }))
    };
    let all = json!([{"prefix": "", "right": "admin"}]);
    assert!(relay(all).expect("good").relay);
    for less in [
        json!([]),
        json!([{"prefix": "", "right": "write"}]),
        json!([{"prefix": "a", "right": "admin"}]),
    ] {
        assert!(matches!(relay(less), Err(TokenError::Claims(_))));
    }
}

#[test]
fn document_claim_is_parsed_from_name_colon_right_syntax() {
    let parsed = |text: &str| text.parse::<DocClaim>().map(|claim| json!(claim));
    assert_eq!(
        parsed("notes/*:write"),
        Ok(json!({"prefix": "notes/", "right": "write"}))
    );
    assert_eq!(parsed("*:read"), Ok(json!({"prefix": "", "right": "read"})));
    assert_eq!(
        parsed("a:b:admin"),
        Ok(json!({"name": "a:b", "right": "admin"}))
    );
    for (text, history) in [("a+b:read+history", true), ("a+b:read+no-history", false)] {
        let expected = json!({"name": "a+b", "right": "read", "history": history});
        assert_eq!(parsed(text), Ok(expected));
    }
    for bad in [
        "notes",
        ":read",
        "notes:",
        "notes:own",
        "",
        "a:history",
        "a:read+",
        "a:read+write",
    ] {
        assert!(parsed(bad).is_err(), "{bad}");
    }
}

#[test]
fn invalid_key_error_explains_the_problem_without_leaking_the_key() {
    let ring = Ring::new();
    let short = "{\"kty\":\"oct\",\"alg\":\"HS256\",\"k\":\"c2VzYW1l\"}";
    for (text, wanted) in [
        ("sesame", "not a JSON Web Key"),
        ("{\"kty\":\"RSA\",\"n\":\"sesame\"}", "not a JSON Web Key"),
        ("{\"keys\":[]}", "no keys"),
        ("", "the file is empty; create a key"),
        ("\n\n{\"k\":\"sesame\",\n}", "line 3 has a trailing comma"),
        ("// staging\n{\"k\":\"sesame\"}", "line 1 has a comment"),
        ("-----BEGIN PRIVATE KEY-----\nsesame", "PEM format"),
        ("[{\"k\":\"sesame\"}]", "a list of keys must have the form"),
        ("{\"kty\":\"sesame\"}", "`kty` must be"),
        (
            "{\"keys\":[{\"kty\":\"oct\",\"k\":\"sesame\"}]}",
            "key 1 of the set: `alg` is missing",
        ),
        (
            "{\"kty\":\"RSA\",\"n\":\"sesame\",\"e\":65537}",
            "`e` must be a string",
        ),
        (short, "32 bytes"),
        (
            "{\"kty\":\"oct\",\"alg\":\"HS512\",\"k\":\"c2VzYW1l\"}",
            "HS256",
        ),
        (
            "{\"kty\":\"OKP\",\"crv\":\"X25519\",\"x\":\"c2VzYW1l\"}",
            "Ed25519",
        ),
        (
            "{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"c2VzYW1l\"}",
            "32 bytes",
        ),
        (
            "{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"c2Vz\",\"d\":\"c2Vz\"}",
            "do not match",
        ),
    ] {
        let path = ring.file("key", text);
        let error = Keys::read(&[path], None)
            .err()
            .expect("an error")
            .to_string();
        assert!(error.contains(wanted), "{text}: {error}");
        assert!(
            !error.contains("sesame") && !error.contains("c2Vz"),
            "{error}"
        );
    }
    let missing = Keys::read(&[ring.folder.path().join("none")], None);
    let error = missing.err().expect("an error").to_string();
    assert!(error.contains("none"), "{error}");
}

#[test]
fn key_set_parsing_keeps_only_supported_public_keys() {
    let ring = Ring::new();
    let public = public_key(&ring.key(KeyKind::Eddsa, "a")).expect("a pair");
    let secret = std::fs::read_to_string(ring.key(KeyKind::Hs256, "b")).expect("a secret");
    let rsa = "{\"kty\":\"RSA\",\"n\":\"c2VzYW1l\",\"e\":\"AQAB\"}";
    let set = format!("{{\"keys\":[{rsa},{secret},{public}]}}");
    let keys = super::key::public_set(set.as_bytes()).expect("a valid key set");
    assert_eq!(keys.len(), 1);
    // A set without usable keys is valid: the provider has withdrawn its last key.
    let none = super::key::public_set(format!("{{\"keys\":[{rsa},{secret}]}}").as_bytes());
    assert!(none.is_ok_and(|keys| keys.is_empty()));
    let error = super::key::public_set(b"<html>sesame</html>").err();
    assert_eq!(error, Some("response is not a JSON Web Key Set"));
    let error = KeySet::new(
        Some("login.example"),
        None,
        &crate::util::http_client::Outbound::default(),
    )
    .err()
    .expect("an invalid URL");
    assert!(error.to_string().contains("https://"), "{error}");
}

#[cfg(unix)]
#[test]
fn key_generation_creates_a_private_file_and_refuses_to_overwrite_it() {
    use std::os::unix::fs::PermissionsExt as _;
    let ring = Ring::new();
    let path = ring.key(KeyKind::Eddsa, "a");
    let mode = std::fs::metadata(&path)
        .expect("the key file exists")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(make_key(KeyKind::Eddsa, &path).is_err());
}
