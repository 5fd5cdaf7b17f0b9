# The images: `docker build --file Containerfile --target controller|proxy|scalwsctl --build-arg SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) .`
# For a release, pin both base images (--build-arg BUILD=rust@sha256:... --build-arg BASE=...@sha256:...).
ARG BUILD=docker.io/library/rust:1.95-bookworm
# The base image needs a CA bundle in /etc/ssl/certs, which scalwsd uses to verify backends and the controller to verify an ACME CA.
ARG BASE=gcr.io/distroless/cc-debian12:nonroot

FROM ${BUILD} AS build
ARG SOURCE_DATE_EPOCH=0
WORKDIR /src
COPY . .
# Keep build paths out of the binaries.
RUN RUSTFLAGS="--remap-path-prefix=/src=. --remap-path-prefix=${CARGO_HOME}=cargo" \
    cargo build --locked --release -p controller -p agent -p scalwsd -p scalwsctl && \
    mkdir /out && for binary in scalws-controller scalws-agent scalwsd scalwsctl; do \
        strip --strip-debug -o /out/$binary target/release/$binary && touch -d @${SOURCE_DATE_EPOCH} /out/$binary; done

FROM ${BASE} AS controller
COPY --from=build /out/scalws-controller /usr/local/bin/
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/scalws-controller"]

# The agent and scalwsd containers share this image. The chart sets the command.
FROM ${BASE} AS proxy
COPY --from=build /out/scalws-agent /out/scalwsd /usr/local/bin/
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/scalws-agent"]

FROM ${BASE} AS scalwsctl
COPY --from=build /out/scalwsctl /usr/local/bin/
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/scalwsctl"]
