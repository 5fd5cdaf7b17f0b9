#!/bin/sh
# Regenerates the test certificates in this directory. It needs OpenSSL 3.0 or 3.1: later releases never write version 1 by default.
# Run it as `faketime 2020-01-01 ./generate.sh`, so that the tests do not depend on the date. All clients share client.key.
set -eu
cd "$(dirname "$0")"
keys=$(mktemp -d)
trap 'rm -r "$keys"' EXIT
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out client.key

# root NAME SUBJECT [OPTION...]
root() {
    name=$1 subject=$2
    shift 2
    openssl req -x509 -newkey rsa:2048 -noenc -keyout "$keys/$name" -subj "/CN=$subject" -days 36500 -out "$name.crt" "$@"
}
# issue NAME ISSUER [OPTION...]
issue() {
    name=$1 issuer=$2
    shift 2
    openssl req -new -key client.key -subj "/CN=$name" |
        openssl x509 -req -CA "$issuer.crt" -CAkey "$keys/$issuer" -set_serial 1 -days 36500 -out "$name.crt" "$@"
}
# self_signed NAME [OPTION...]
self_signed() {
    name=$1
    shift
    openssl req -x509 -key client.key -subj "/CN=$name" -days 36500 -out "$name.crt" "$@"
}

root ca ca
root impostor ca
root constrained constrained -addext 'nameConstraints=critical,permitted;DNS:a.example'
root not-a-ca not-a-ca -config /dev/null -addext basicConstraints=CA:FALSE
issue v1 ca
issue v1-expired ca -days -1
issue v1-sha1 ca -sha1
issue v1-constrained constrained
issue v1-of-leaf not-a-ca
echo basicConstraints=CA:TRUE >"$keys/extensions"
issue intermediate ca -extfile "$keys/extensions"
cp client.key "$keys/intermediate"
issue v1-of-intermediate intermediate
self_signed self-signed
self_signed for-servers -addext extendedKeyUsage=serverAuth
self_signed for-signing -addext keyUsage=keyCertSign
