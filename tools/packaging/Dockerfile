# From the top of the checkout: docker build --file tools/packaging/Dockerfile --tag corelog:0.1.6 .
# How to run it: broker/docs/containers.md
FROM docker.io/library/rust:1-slim-trixie AS build
RUN apt-get update && apt-get install --yes --no-install-recommends g++ make python3
WORKDIR /source
COPY . .
# The commit that `--version` shows. `build.sh docker` passes it.
ARG BUILT_REVISION
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    CARGO_PROFILE_RELEASE_DEBUG=false tools/packaging/build.sh --out /programs programs

# `build.sh --bins DIR docker` replaces this stage, so that nothing is compiled.
FROM scratch AS programs
COPY --from=build /programs /

FROM docker.io/library/debian:stable-slim
# The authorities verify the server of OAUTHBEARER's keys. netcat is for health checks such as
# `nc -z localhost 9092`; curl and jq are for corelog-rollout.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl jq netcat-openbsd \
    && rm -r /var/lib/apt/lists/*
# dash drops variables whose names have a hyphen or a dot, such as a listener's security settings.
# Testcontainers and many compose files start the broker through `sh -c`.
RUN ln --symbolic --force bash /bin/sh
# Existing volumes belong to 999. Group 0 serves platforms that pick the user, such as OpenShift.
RUN groupadd --system --gid 999 corelog \
    && useradd --system --uid 999 --gid 999 --no-create-home --home-dir /var/lib/corelog corelog \
    && install --directory --owner 999 --group 0 --mode 0770 /var/lib/corelog
# Where compose files for Kafka keep their logs, under any `user:`. A new volume takes the mode of
# the directory that it covers; without one, only root could write to it.
RUN install --directory --owner 999 --group 0 --mode 1777 /var/lib/kafka /var/lib/kafka/data \
    /bitnami/kafka /bitnami/kafka/data /opt/kafka /tmp/kafka-logs \
    /tmp/kraft-combined-logs /tmp/kraft-broker-logs /tmp/kraft-controller-logs
COPY --from=programs corelog* /usr/bin/
COPY --from=programs copyright third-party-notices /usr/share/doc/corelog/
COPY tools/packaging/corelog-entrypoint tools/packaging/corelog-rollout /usr/bin/
COPY tools/packaging/kafka-docker-run /etc/kafka/docker/run
COPY tools/packaging/kafka-server-start /usr/bin/
# `corelog` answers to the names of Kafka's scripts. Apache's and Bitnami's images have them in /opt.
RUN set -e; mkdir --parents /opt/kafka/bin /opt/bitnami/kafka; \
    for name in cub kafka-broker-api-versions kafka-cluster kafka-console-consumer \
        kafka-console-producer kafka-consumer-groups kafka-server-start kafka-storage kafka-topics; do \
        [ -e /usr/bin/$name ] || ln --symbolic corelog /usr/bin/$name; \
        for link in /usr/bin/$name.sh /opt/kafka/bin/$name /opt/kafka/bin/$name.sh; do \
            ln --symbolic /usr/bin/$name $link; \
        done; \
    done; \
    ln --symbolic /opt/kafka/bin /opt/bitnami/kafka/bin
# Testcontainers and many compose files edit Confluent's start scripts, as the image's user.
COPY tools/packaging/confluent/* /etc/confluent/docker/
RUN ln --symbolic /etc/kafka/docker/run /etc/confluent/docker/launch \
    && chown --recursive 999:0 /etc/confluent/docker && chmod --recursive g+w /etc/confluent/docker
# Kubernetes checks runAsNonRoot only against a number.
USER 999:999
WORKDIR /var/lib/corelog
# None of Kafka's directories: the entrypoint takes a mount there for the user's choice.
VOLUME /var/lib/corelog
# The CORELOG_IMAGE_ variables yield to the user's, such as KAFKA_LOG_DIRS.
ENV CORELOG_KAFKA_ENVIRONMENT=true \
    CORELOG_IMAGE_DATA_DIR=/var/lib/corelog \
    CORELOG_IMAGE_KAFKA_LISTEN=0.0.0.0:9092 \
    CORELOG_IMAGE_LISTEN=0.0.0.0:9190 \
    CORELOG_IMAGE_HTTP_LISTEN=0.0.0.0:9191
EXPOSE 9092 9190 9191
# A start after a crash may take a while; /health answers 503 until it is over.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10m \
    CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/9191 && printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3 && head -n 1 <&3 | grep -q ' 200 '"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["corelog-entrypoint"]
