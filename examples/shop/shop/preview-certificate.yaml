# A self-signed certificate for preview.example.com.
# DEMO KEY: it is public, since it is in this repository. Never use it for anything else.
# Made with: openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 36500 -subj /CN=preview.example.com \
#   -addext subjectAltName=DNS:preview.example.com -addext basicConstraints=critical,CA:FALSE
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: preview-tls
  namespace: shop
stringData:
  tls.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBsDCCAVagAwIBAgIUVmISBqpEA6PzJuW2rzi2PSKX9jcwCgYIKoZIzj0EAwIw
    HjEcMBoGA1UEAwwTcHJldmlldy5leGFtcGxlLmNvbTAgFw0yNjEyMjUyMTUzMTFa
    GA8yMTI2MTIwMTIxNTMxMVowHjEcMBoGA1UEAwwTcHJldmlldy5leGFtcGxlLmNv
    bTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABArnOvvNNWIN6bI/epIjPZqCUDgq
    5VIsLBDOfgyfh2GL4JQNbqfiaKfSbXyMvmGBVI1BcqlvJhuHPvrmeFaCprOjcDBu
    MB0GA1UdDgQWBBTWuEl6sUwTs8MbeWznokoYTet7kjAfBgNVHSMEGDAWgBTWuEl6
    sUwTs8MbeWznokoYTet7kjAeBgNVHREEFzAVghNwcmV2aWV3LmV4YW1wbGUuY29t
    MAwGA1UdEwEB/wQCMAAwCgYIKoZIzj0EAwIDSAAwRQIgQYS8bvHnPqafNMTg2KDo
    dk3q+sGa4dbbKpqoAH99mEECIQDnBvuABwA1bgeCi/vEbhatUZCKUSD6vPmM06Vn
    +uTueg==
    -----END CERTIFICATE-----
  tls.key: |
    -----BEGIN PRIVATE KEY-----
    MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgp96QBcj5MyVPAMKA
    rLJfrZrp40C3UfPX1tBESqzqGDShRANCAAQK5zr7zTViDemyP3qSIz2aglA4KuVS
    LCwQzn4Mn4dhi+CUDW6n4min0m18jL5hgVSNQXKpbyYbhz765nhWgqaz
    -----END PRIVATE KEY-----
