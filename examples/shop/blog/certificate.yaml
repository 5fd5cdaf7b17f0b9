# A self-signed certificate for blog.example.com.
# DEMO KEY: it is public, since it is in this repository. Never use it for anything else.
# Made with: openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 36500 -subj /CN=blog.example.com \
#   -addext subjectAltName=DNS:blog.example.com -addext basicConstraints=critical,CA:FALSE
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: blog-tls
  namespace: blog
stringData:
  tls.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBzjCCAXSgAwIBAgIUc3weop7wXdhW1SeVwXjO0sIHmmMwCgYIKoZIzj0EAwIw
    GzEZMBcGA1UEAwwQYmxvZy5leGFtcGxlLmNvbTAgFw0yNjExMzAwNDM4MDZaGA8y
    MTI2MTEwNjA0MzgwNlowGzEZMBcGA1UEAwwQYmxvZy5leGFtcGxlLmNvbTBZMBMG
    ByqGSM49AgEGCCqGSM49AwEHA0IABBSVun5+zt5z2XBtxaxCQupkBx/vIdVepvg3
    Xj5tJmPJ0kUeMoff0EnxplqSYIugvMie7EIw4jU8797qFSjyK5yjgZMwgZAwHQYD
    VR0OBBYEFNIsuhCSbf7T7uMzYvYB/3lf8XIFMB8GA1UdIwQYMBaAFNIsuhCSbf7T
    7uMzYvYB/3lf8XIFMBsGA1UdEQQUMBKCEGJsb2cuZXhhbXBsZS5jb20wDAYDVR0T
    AQH/BAIwADAOBgNVHQ8BAf8EBAMCB4AwEwYDVR0lBAwwCgYIKwYBBQUHAwEwCgYI
    KoZIzj0EAwIDSAAwRQIhANp0/6gnuNRwfcnKuElw4INhhGfju2kDhzjvLtxmCtJa
    AiBr9uSq2P+ffiah52EyKFhskEa+P9IbSa+sYqGOw/7QDA==
    -----END CERTIFICATE-----
  tls.key: |
    -----BEGIN PRIVATE KEY-----
    MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgS3OnGvXpIa6QGlyt
    rFTpSF7HLQXy1So+VzHrhPU4Y0qhRANCAAQUlbp+fs7ec9lwbcWsQkLqZAcf7yHV
    Xqb4N14+bSZjydJFHjKH39BJ8aZakmCLoLzInuxCMOI1PO/e6hUo8iuc
    -----END PRIVATE KEY-----
