# The store and its console; see docs/how-to/replace-minio.md. The base must be Debian 12 or later.
ARG BASE=debian:12-slim

FROM ${BASE} AS runtime
RUN apt-get update \
    && apt-get install -y --no-install-recommends python3 libstdc++6 ca-certificates curl tini \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/*-old /var/log/apt

FROM runtime AS compiler
RUN apt-get update \
    && apt-get install -y --no-install-recommends gcc libc6-dev libssl-dev python3-dev python3-venv \
    && python3 -m venv /opt/pip

FROM compiler AS build
# A wheel in dist/ to install instead of compiling the sources.
ARG WHEEL
ARG ATOLL_INTERPRETED
ARG PIP_INDEX_URL
ARG PIP_CERT
COPY . /source
RUN sh /source/container/install.sh

FROM runtime AS trimmed
COPY --from=build /opt/atoll /opt/atoll
COPY container/bin/ /usr/local/bin/
COPY container/trim.sh /
# A new named volume inherits the mode of its mount point, which lets any uid write to it.
RUN sh /trim.sh && rm /trim.sh && mkdir -p -m 1777 /data /data1 /data2 /data3 /data4 /bitnami/minio/data
# MinIO's Helm chart runs the entry point by this name, through `/bin/sh -ce`. Bash replaces itself
# with that command. Dash would stay as process 1, and ignore the signal to stop.
RUN ln -s /usr/local/bin/entrypoint /usr/bin/docker-entrypoint.sh && ln -sf bash /bin/sh

# One layer, so that the removed files take no space.
FROM scratch
COPY --from=trimmed / /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin ATOLL_DATA=/data/.atoll
VOLUME /data
EXPOSE 9000 9001
# Docker 27 and later check every 5 s during the start period. Older builders refuse --start-interval.
HEALTHCHECK --interval=30s --timeout=10s --start-period=60s CMD ["healthcheck"]
ENTRYPOINT ["entrypoint"]
CMD ["server", "/data"]
