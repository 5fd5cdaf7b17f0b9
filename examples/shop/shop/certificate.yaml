# A self-signed certificate for shop.example.com and *.shop.example.com.
# DEMO KEY: it is public, since it is in this repository. Never use it for anything else.
# Made with: openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 36500 -subj /CN=shop.example.com \
#   -addext subjectAltName=DNS:shop.example.com,DNS:*.shop.example.com -addext basicConstraints=critical,CA:FALSE
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: shop-tls
  namespace: shop
stringData:
  tls.crt: |
    -----BEGIN CERTIFICATE-----
    MIIB4jCCAYigAwIBAgIUddN6lpyTkQ+4JyQ5zAv7NkTFTxQwCgYIKoZIzj0EAwIw
    GzEZMBcGA1UEAwwQc2hvcC5leGFtcGxlLmNvbTAgFw0yNjExMzAwNDM4MDZaGA8y
    MTI2MTEwNjA0MzgwNlowGzEZMBcGA1UEAwwQc2hvcC5leGFtcGxlLmNvbTBZMBMG
    ByqGSM49AgEGCCqGSM49AwEHA0IABAm7ThI22D7OhNUTpVLJ/wuLvBxo2nmyQO7x
    OiAWjyTWvg1ErAdnLnRkdmYfc70TLU0D+0OFmlhBsopPJ84P3hSjgacwgaQwHQYD
    VR0OBBYEFGFAkmnz+mHBwW/GGj9ys3F5nc9sMB8GA1UdIwQYMBaAFGFAkmnz+mHB
    wW/GGj9ys3F5nc9sMC8GA1UdEQQoMCaCEHNob3AuZXhhbXBsZS5jb22CEiouc2hv
    cC5leGFtcGxlLmNvbTAMBgNVHRMBAf8EAjAAMA4GA1UdDwEB/wQEAwIHgDATBgNV
    HSUEDDAKBggrBgEFBQcDATAKBggqhkjOPQQDAgNIADBFAiEA3AG8mePlC8OfO/+M
    4FcGgnYvgfDa2wRbRvgJcWtm4XcCIEzisAJSOTTJe8ersyKI+QAMLvp/YXA0kjko
    0X6HPknn
    -----END CERTIFICATE-----
  tls.key: |
    -----BEGIN PRIVATE KEY-----
    MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgFmx+VfEz6TCdIEVt
    qRfYYM9hHSyZtb0qnesh3FgU1WWhRANCAAQJu04SNtg+zoTVE6VSyf8Li7wcaNp5
    skDu8TogFo8k1r4NRKwHZy50ZHZmH3O9Ey1NA/tDhZpYQbKKTyfOD94U
    -----END PRIVATE KEY-----
