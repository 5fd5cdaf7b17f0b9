"""Writes tokens.json with PyJWT, so that the keys and tokens come from another implementation.

Run `pip install 'pyjwt[crypto]' && python3 generate.py`. The private keys are discarded.
"""

import hmac
import json
import pathlib

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from jwt.utils import base64url_encode

YEAR_2100 = 4102444800
CLAIMS = {"iss": "https://id.example", "aud": "shop", "exp": YEAR_2100, "sub": "ali"}
KEYS = {
    "rsa": ("RS256", rsa.generate_private_key(65537, 2048)),
    "rsa1024": ("RS256", rsa.generate_private_key(65537, 1024)),
    "p256": ("ES256", ec.generate_private_key(ec.SECP256R1())),
    "p384": ("ES384", ec.generate_private_key(ec.SECP384R1())),
    "ed": ("EdDSA", ed25519.Ed25519PrivateKey.generate()),
    "next": ("EdDSA", ed25519.Ed25519PrivateKey.generate()),
}


def jwk(name):
    algorithm, key = KEYS[name]
    return jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True) | {"kid": name}


def present(values):
    return {name: value for name, value in values.items() if value is not None}


def token(key="ed", alg=None, header=None, **claims):
    payload = json.dumps(present(CLAIMS | claims)).encode()
    return jwt.api_jws.encode(payload, KEYS[key][1], alg or KEYS[key][0], present({"kid": key} | (header or {})))


def forged(header, sign):
    message = b".".join(base64url_encode(json.dumps(part).encode()) for part in (header, CLAIMS))
    return (message + b"." + base64url_encode(sign(message))).decode()


def mac(key, encoding, form):
    secret = KEYS[key][1].public_key().public_bytes(encoding, form)
    return forged({"alg": "HS256", "kid": key}, lambda message: hmac.digest(secret, message, "sha256"))


head, _, signature = token().split(".")
tokens = {
    "keys": {name: jwk(name) for name in KEYS},
    "valid": {alg: token("rsa", alg) for alg in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]}
    | {
        "ES256": token("p256"),
        "ES384": token("p384"),
        "EdDSA": token(),
        "no kid": token(header={"kid": None}),
        "several audiences": token(aud=["other", "shop"]),
        "past nbf": token(nbf=1),
        "claims": token(
            groups=["a", "b,admin", "c"], level=3, verified=True, address={"a": 1}, note="a\r\nX-Admin: 1", role="admin "
        ),
    },
    "other": {
        "reader": token(realm_access={"roles": ["reader"]}, scope="read list", **{"kubernetes.io": {"namespace": "shop"}}),
        "writer": token(sub="bob", realm_access={"roles": ["reader", "writer"]}, scope="write", verified=True),
        "second issuer": token("next", iss="https://two.example", aud="two"),
        "second issuer, first audience": token("next", iss="https://two.example"),
        "second issuer, first key": token(iss="https://two.example", aud="two"),
    },
    "invalid": {
        "next key": token("next"),
        "another key with a known kid": token("next", header={"kid": "ed"}),
        "its own key in the header": token("next", header={"kid": None, "jwk": jwk("next")}),
        "the kid of another key type": token("p256", header={"kid": "rsa"}),
        "1024 bits": token("rsa1024"),
        "changed claims": ".".join([head, token(sub="root").split(".")[1], signature]),
        "no signature": token().rsplit(".", 1)[0] + ".",
        "zero signature": forged({"alg": "ES256", "kid": "p256"}, lambda _: bytes(64)),
        "alg none": forged({"alg": "none"}, lambda _: b""),
        "HMAC with the RSA key": mac("rsa", serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo),
        "HMAC with the Ed25519 key": mac("ed", serialization.Encoding.Raw, serialization.PublicFormat.Raw),
        "crit": forged({"alg": "EdDSA", "crit": ["b64"], "b64": True}, KEYS["ed"][1].sign),
        "expired": token(exp=1_000_000_000),
        "no exp": token(exp=None),
        "exp as text": token(exp=str(YEAR_2100)),
        "future nbf": token(nbf=YEAR_2100 - 1),
        "another issuer": token(iss="https://id.example/"),
        "several issuers": token(iss=["https://id.example", "other"]),
        "no issuer": token(iss=None),
        "another audience": token(aud="shop2"),
        "empty audience": token(aud=[]),
        "no audience": token(aud=None),
    },
}
pathlib.Path(__file__).with_name("tokens.json").write_text(json.dumps(tokens, indent=1) + "\n")
