# The certificates and keys that the other manifests refer to.
# DEMO KEYS: they are public, since they are in this repository. Never use them for anything else.

# For *.example.com and *.example.org, issued by credentials/server-ca.crt.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Secret
  type: kubernetes.io/tls
  metadata: {name: example-tls, namespace: shop}
  stringData: &certificate
    tls.crt: |
      -----BEGIN CERTIFICATE-----
      MIIBwzCCAWmgAwIBAgIURJkf70/7QUJNDRcFUlwGLfEavmcwCgYIKoZIzj0EAwIw
      GTEXMBUGA1UEAwwORGVtbyBzZXJ2ZXIgQ0EwIBcNMjUwMTAxMDAwMDAwWhgPMjEy
      NTAxMDEwMDAwMDBaMBYxFDASBgNVBAMMC2V4YW1wbGUuY29tMFkwEwYHKoZIzj0C
      AQYIKoZIzj0DAQcDQgAEgXWPVyyTKt5YlCz3pLuSc8A7Mczeuul5/dYvG6odMNbq
      6tEZiqwewYB/6s9UPbhmeuA9AVQqJuQEiWJyVFul7qOBjzCBjDAdBgNVHQ4EFgQU
      uSQVsKb/upUmbVdMZP/YFcLXtaowHwYDVR0jBBgwFoAUYW4z2lpfKptj2jkHTCng
      +sHLG6wwDAYDVR0TAQH/BAIwADAnBgNVHREEIDAegg0qLmV4YW1wbGUuY29tgg0q
      LmV4YW1wbGUub3JnMBMGA1UdJQQMMAoGCCsGAQUFBwMBMAoGCCqGSM49BAMCA0gA
      MEUCIQDsZsR+YjAGGCB3aTbjhrK4J3kbJymOJWWlfaiL/oAuAAIgVL9CfhDHpawc
      rIUJ0ktjbe0hroMoUlSh2LDWpEa/JoE=
      -----END CERTIFICATE-----
    tls.key: |
      -----BEGIN PRIVATE KEY-----
      MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg2HXYfZyEXhH+R688
      pS0o/uZT6V+Ho/qiGZmY+MNtW2uhRANCAASBdY9XLJMq3liULPeku5JzwDsxzN66
      6Xn91i8bqh0w1urq0RmKrB7BgH/qz1Q9uGZ64D0BVCom5ASJYnJUW6Xu
      -----END PRIVATE KEY-----
# In a cluster, cert-manager creates these for cert-manager.yaml.
- apiVersion: v1
  kind: Secret
  type: kubernetes.io/tls
  metadata: {name: news-com-tls, namespace: shop}
  stringData: *certificate
- apiVersion: v1
  kind: Secret
  type: kubernetes.io/tls
  metadata: {name: news-org-tls, namespace: shop}
  stringData: *certificate
- apiVersion: v1
  kind: Secret
  type: kubernetes.io/tls
  metadata: {name: wildcard-tls, namespace: scalws}
  stringData: *certificate
---
# The issuer of credentials/*.pem, for an Ingress.
apiVersion: v1
kind: Secret
metadata: {name: client-ca, namespace: shop}
stringData:
  ca.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBmjCCAT+gAwIBAgIUYox1m7hKcv7cHaE8bncJ7WJ8x5kwCgYIKoZIzj0EAwIw
    GTEXMBUGA1UEAwwORGVtbyBjbGllbnQgQ0EwIBcNMjUwMTAxMDAwMDAwWhgPMjEy
    NTAxMDEwMDAwMDBaMBkxFzAVBgNVBAMMDkRlbW8gY2xpZW50IENBMFkwEwYHKoZI
    zj0CAQYIKoZIzj0DAQcDQgAE8r6pZcU5uZ29or5hyIxu1lHcEyADcx4S7KEshk0z
    YrhdpBOPtKL0cOEeZHgJxKe1xLwdOeCDiyUBUAJC30P3DqNjMGEwHQYDVR0OBBYE
    FN4aHjTfUonRj4qGA0HosLd6I+owMB8GA1UdIwQYMBaAFN4aHjTfUonRj4qGA0Ho
    sLd6I+owMA8GA1UdEwEB/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgIEMAoGCCqGSM49
    BAMCA0kAMEYCIQCraPi+GOmZNjnLxPROpcaz89Lb2g7Gj4GbLl97iZx2TQIhAJQ/
    ROgKjeiBgtj/BLQ93Prqz85hO0ts0lTtCwDS8SIY
    -----END CERTIFICATE-----
---
# The same CA, for a Gateway.
apiVersion: v1
kind: ConfigMap
metadata: {name: client-ca, namespace: shop}
data:
  ca.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBmjCCAT+gAwIBAgIUYox1m7hKcv7cHaE8bncJ7WJ8x5kwCgYIKoZIzj0EAwIw
    GTEXMBUGA1UEAwwORGVtbyBjbGllbnQgQ0EwIBcNMjUwMTAxMDAwMDAwWhgPMjEy
    NTAxMDEwMDAwMDBaMBkxFzAVBgNVBAMMDkRlbW8gY2xpZW50IENBMFkwEwYHKoZI
    zj0CAQYIKoZIzj0DAQcDQgAE8r6pZcU5uZ29or5hyIxu1lHcEyADcx4S7KEshk0z
    YrhdpBOPtKL0cOEeZHgJxKe1xLwdOeCDiyUBUAJC30P3DqNjMGEwHQYDVR0OBBYE
    FN4aHjTfUonRj4qGA0HosLd6I+owMB8GA1UdIwQYMBaAFN4aHjTfUonRj4qGA0Ho
    sLd6I+owMA8GA1UdEwEB/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgIEMAoGCCqGSM49
    BAMCA0kAMEYCIQCraPi+GOmZNjnLxPROpcaz89Lb2g7Gj4GbLl97iZx2TQIhAJQ/
    ROgKjeiBgtj/BLQ93Prqz85hO0ts0lTtCwDS8SIY
    -----END CERTIFICATE-----
---
# The public key that verifies credentials/*.jwt.
apiVersion: v1
kind: ConfigMap
metadata: {name: token-keys, namespace: shop}
data:
  jwks.json: |
    {"keys": [{"kid": "demo", "kty": "OKP", "crv": "Ed25519", "x": "UgF0fLbZRwRW-6r07wDO_1JJT3Oz2EK2whEMbJr6-dg"}]}
---
# The OIDC client of single-sign-on.yaml.
apiVersion: v1
kind: Secret
metadata: {name: sso, namespace: shop}
stringData:
  client-secret: demo-client-secret
  cookie-key: demo-cookie-key-of-at-least-32-bytes
---
# The user of basic-authentication.yaml, whose password is "wonderland".
apiVersion: v1
kind: Secret
metadata: {name: staff-users, namespace: shop}
stringData:
  auth: alice:$2y$05$Qm9yaW5nRGVtb1NhbHQxMel.YImQusu6dylVCU6i9V5.tT6SbVj4G
---
# The issuer of credentials/ledger.pem, for an Ingress.
apiVersion: v1
kind: Secret
metadata: {name: backend-ca, namespace: shop}
stringData:
  ca.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBezCCASCgAwIBAgIUcxMyKTUS9QveOTtZjB9DRzk722gwCgYIKoZIzj0EAwIw
    GjEYMBYGA1UEAwwPRGVtbyBiYWNrZW5kIENBMCAXDTI1MDEwMTAwMDAwMFoYDzIx
    MjUwMTAxMDAwMDAwWjAaMRgwFgYDVQQDDA9EZW1vIGJhY2tlbmQgQ0EwWTATBgcq
    hkjOPQIBBggqhkjOPQMBBwNCAASNkkP2LHEZNqMerxjVsNWOBYN7QH7tS+8LgPBy
    +KwtzzMkdP4rpbvoEyUbIIis0Kt5R8J5HyLY5jEeI51e6AtAo0IwQDAPBgNVHRMB
    Af8EBTADAQH/MA4GA1UdDwEB/wQEAwICBDAdBgNVHQ4EFgQUcvoFYrMqpjxQN3GH
    tbP6O02GDkwwCgYIKoZIzj0EAwIDSQAwRgIhAIHzZYWBvBFO/JHkHWhlJBrqIxz8
    YSv9j6k6RsuZUjLUAiEAhDnNCfkoEIEkBeM1T50XG6kOwsxCDnPaLVe1bTFq8fE=
    -----END CERTIFICATE-----
---
# The same CA, for a BackendTLSPolicy.
apiVersion: v1
kind: ConfigMap
metadata: {name: backend-ca, namespace: shop}
data:
  ca.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBezCCASCgAwIBAgIUcxMyKTUS9QveOTtZjB9DRzk722gwCgYIKoZIzj0EAwIw
    GjEYMBYGA1UEAwwPRGVtbyBiYWNrZW5kIENBMCAXDTI1MDEwMTAwMDAwMFoYDzIx
    MjUwMTAxMDAwMDAwWjAaMRgwFgYDVQQDDA9EZW1vIGJhY2tlbmQgQ0EwWTATBgcq
    hkjOPQIBBggqhkjOPQMBBwNCAASNkkP2LHEZNqMerxjVsNWOBYN7QH7tS+8LgPBy
    +KwtzzMkdP4rpbvoEyUbIIis0Kt5R8J5HyLY5jEeI51e6AtAo0IwQDAPBgNVHRMB
    Af8EBTADAQH/MA4GA1UdDwEB/wQEAwICBDAdBgNVHQ4EFgQUcvoFYrMqpjxQN3GH
    tbP6O02GDkwwCgYIKoZIzj0EAwIDSQAwRgIhAIHzZYWBvBFO/JHkHWhlJBrqIxz8
    YSv9j6k6RsuZUjLUAiEAhDnNCfkoEIEkBeM1T50XG6kOwsxCDnPaLVe1bTFq8fE=
    -----END CERTIFICATE-----
