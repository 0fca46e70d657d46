"""Prints encryption-v1.json. It uses libsodium, so the vectors depend on neither client's libraries.

Needs libsodium and the Python package `cryptography`.
"""

import base64
import ctypes
import ctypes.util
import hashlib
import json
import unicodedata

from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

sodium = ctypes.CDLL(ctypes.util.find_library("sodium"))
assert sodium.sodium_init() >= 0
u64 = ctypes.c_ulonglong
ARGON2ID = 2
PART = 65536
SCOPE = "teams/7.e2ee/"


def fixed(label, length=32):
    return hashlib.sha256(label.encode()).digest()[:length]


def b64(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def derive(secret, label, name, length):
    return HKDF(SHA256(), length, None, f"driftwood e2ee 1 {label}\0{name}".encode()).derive(secret)


def seal(key, nonce, associated, plain):
    out = ctypes.create_string_buffer(len(plain) + 16)
    encrypt = sodium.crypto_aead_xchacha20poly1305_ietf_encrypt
    assert encrypt(out, None, plain, u64(len(plain)), associated, u64(len(associated)), None, nonce, key) == 0
    return out.raw


def document(name, secret):
    shared = derive(secret, "document", name, 32)
    derived = derive(shared, "keys", name, 70)
    bodies = []
    for purpose, key, plain in [("delta", derived[:32], bytes(range(70))), ("presence", derived[32:64], b'{"at":7}')]:
        nonce, associated = fixed(purpose + b64(shared), 24), fixed(purpose, 13)
        body = nonce + seal(key, nonce, associated, plain)
        bodies.append({"purpose": purpose, "associated": associated.hex(), "plain": plain.hex(), "body": body.hex()})
    return {
        "name": name,
        "key": "k1" + b64(secret),
        "shared": "d1" + b64(shared),
        "deltaKey": derived[:32].hex(),
        "presenceKey": derived[32:64].hex(),
        "keyId": derived[64:].hex(),
        "bodies": bodies,
    }


def wrap(keys, passphrase):
    salt, nonce, secret = fixed("salt", 16), fixed("nonce", 24), ctypes.create_string_buffer(32)
    text = unicodedata.normalize("NFC", passphrase).encode()
    assert sodium.crypto_pwhash(secret, u64(32), text, u64(len(text)), salt, u64(3), ctypes.c_size_t(64 << 20), ARGON2ID) == 0
    derived = derive(secret.raw, "wrap", SCOPE, 64)
    blob = "w1" + b64(salt + nonce + derived[32:] + seal(derived[:32], nonce, b"w1", ".".join(keys).encode()))
    return {"passphrase": passphrase, "salt": salt.hex(), "nonce": nonce.hex(), "blob": blob}


def file(length):
    key, plain, sealed = fixed(f"file {length}"), bytes(i % 251 for i in range(length)), b"\1"
    for number, at in enumerate(range(0, max(length, 1), PART)):
        nonce = number.to_bytes(8, "little") + bytes([at + PART >= length]) + bytes(15)
        sealed += seal(key, nonce, b"\1", plain[at : at + PART])
    entry = {"length": length, "key": b64(key), "size": len(sealed), "sha256": hashlib.sha256(sealed).hexdigest()}
    return entry | ({"sealed": sealed.hex()} if length < 100 else {})


secrets = [fixed("new key"), fixed("old key")]
keys = ["k1" + b64(secret) for secret in secrets]
key = keys[0]
vectors = {
    "about": "Written by encryption-v1.py. Bytes are hexadecimal. The blob holds `keys`, and its passphrase is not in NFC. Byte i of a plain file is i % 251.",
    "scope": SCOPE,
    "keys": keys,
    "malformedKeys": ["", "k1", key[2:], "k2" + key[2:], key[:-1], key + "A", key + "=", key + "\n", key[:-1] + "B", "k1+" + key[3:], "k\u00e9" + key[3:]],
    "documents": [document(SCOPE + name, secret) for name in ["plan", "caf\u00e9/\U0001f332"] for secret in secrets],
    "wrapped": wrap(keys, "cafe\u0301 \ufb01ve \U0001f332"),
    "files": [file(length) for length in [0, 1, 70, PART - 1, PART, PART + 1, 2 * PART]],
}
print(json.dumps(vectors, indent=2))
