# The three images. They need no base image: `cargo xtask release` stages the programs and their run-time files in
# target/images/context and builds this file with buildah. The cluster tests do the same with a debug build.
# To use another builder on that context:
#   docker build --file Containerfile --target controller|proxy|scalwsctl --build-arg VERSION=... target/images/context

FROM scratch AS base
# glibc, libgcc, the public CA certificates, licenses and /tmp.
COPY base/ /
ARG VERSION
ARG REVISION
LABEL org.opencontainers.image.version=$VERSION \
      org.opencontainers.image.revision=$REVISION \
      org.opencontainers.image.licenses=Apache-2.0
ENV PATH=/usr/local/bin
# Numeric, so that the kubelet can verify runAsNonRoot. Any other UID works too.
USER 65532:65532

FROM base AS controller
LABEL org.opencontainers.image.title=scalws-controller
COPY bin/scalws-controller /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/scalws-controller"]

# The agent and scalwsd containers share this image. The chart sets the command.
FROM base AS proxy
LABEL org.opencontainers.image.title=scalws-proxy
COPY bin/scalws-agent bin/scalwsd /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/scalws-agent"]

FROM base AS scalwsctl
LABEL org.opencontainers.image.title=scalwsctl
COPY bin/scalwsctl /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/scalwsctl"]
