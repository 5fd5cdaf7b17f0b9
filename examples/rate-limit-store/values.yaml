# Chart values for the store in valkey.yaml.
fleet:
  rateLimitStore:
    url: rediss://rate-limit-store:6379
    password: {secretName: rate-limit-store}
    ca: {secretName: rate-limit-store-tls, key: tls.crt}
