# A worker that runs Python and shell scripts. Build vivat-worker first. Jobs of functions need the
# version of Python that submits them, and its C library must not be older than the binary's.

ARG PYTHON=python:3.13-slim
ARG WORKER=vivat-worker

FROM ${WORKER} AS worker

FROM ${PYTHON}
COPY --from=worker /vivat /vivat
# A volume takes its owner from the directory that it covers.
COPY --from=worker --chown=65532:65532 /workers /workers
COPY --from=worker --chown=65532:65532 /workers /var/lib/vivat
USER 65532:65532
WORKDIR /var/lib/vivat
ENV HOME=/var/lib/vivat TMPDIR=/var/lib/vivat
ENV VIVAT_WORKER_DIR=/var/lib/vivat/worker \
    VIVAT_WORKER_LISTEN=0.0.0.0:7080 \
    VIVAT_WORKER_METRICS=0.0.0.0:7082 \
    VIVAT_HEALTH_DIR=/var/lib/vivat/worker
EXPOSE 7080 7082
VOLUME /var/lib/vivat
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 CMD ["/vivat", "health"]
ENTRYPOINT ["/vivat", "worker"]
