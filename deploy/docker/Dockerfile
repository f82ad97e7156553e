# The images of Vivat: targets `master`, `worker` and `cli`.
#
# From source; nothing but Docker is needed:
#   docker build -f deploy/docker/Dockerfile --target worker -t vivat-worker .
#
# Around a binary that was built outside, without any registry:
#   cargo build --release --package vivat && deploy/docker/around target/release/vivat
#
# Each has one binary and what it links to: no shell, no package manager. It runs as user
# 65532 with a root file system that nobody needs to write to; all state is in /var/lib/vivat.
# To run programs of other languages on workers, copy /vivat into an image that has them:
# docs/setup.md shows it.

# Where the binary comes from: `source` or `outside`. For `outside`, the build's context has image/
# with /vivat and what it links to, and an empty state/.
ARG BINARY=source
ARG RUST=rust:1.100-slim-bookworm

FROM ${RUST} AS source
WORKDIR /source
COPY . .
# Links everything into one static file. The explicit target keeps the flag away from build scripts.
RUN target="$(rustc -vV | sed -n 's/^host: //p')" \
    && RUSTFLAGS='-C target-feature=+crt-static' \
        cargo build --release --locked --package vivat --features wasm --target "$target" \
    && mkdir -p /state /image/etc/ssl/certs \
    && cp "target/$target/release/vivat" /image/vivat \
    && cp /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/

FROM scratch AS outside
COPY . /

FROM ${BINARY} AS binary

FROM scratch AS base
COPY --from=binary /image /
# A volume takes its owner from the directory that it covers.
COPY --from=binary --chown=65532:65532 /state /var/lib/vivat
USER 65532:65532
WORKDIR /var/lib/vivat
ENV HOME=/var/lib/vivat TMPDIR=/var/lib/vivat

FROM base AS master
ENV VIVAT_MASTER_DIR=/var/lib/vivat/master \
    VIVAT_MASTER_LISTEN=0.0.0.0:7070 \
    VIVAT_MASTER_RAFT=0.0.0.0:7071 \
    VIVAT_MASTER_HTTP=0.0.0.0:7072 \
    VIVAT_HEALTH_DIR=/var/lib/vivat/master \
    VIVAT_CLUSTER_STEP_DOWN_DIR=/var/lib/vivat/master
EXPOSE 7070 7071 7072
VOLUME /var/lib/vivat
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 CMD ["/vivat", "health"]
ENTRYPOINT ["/vivat", "master"]

FROM base AS worker
# For VIVAT_WORKER_DIRS: a volume that several workers share.
COPY --from=binary --chown=65532:65532 /state /workers
ENV VIVAT_WORKER_DIR=/var/lib/vivat/worker \
    VIVAT_WORKER_LISTEN=0.0.0.0:7080 \
    VIVAT_WORKER_METRICS=0.0.0.0:7082 \
    VIVAT_HEALTH_DIR=/var/lib/vivat/worker
EXPOSE 7080 7082
VOLUME /var/lib/vivat
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 CMD ["/vivat", "health"]
ENTRYPOINT ["/vivat", "worker"]

FROM base AS cli
COPY --from=binary --chown=65532:65532 /state /work
WORKDIR /work
ENTRYPOINT ["/vivat"]
