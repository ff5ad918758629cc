# Builds one image with every binary; the compose file and the chart choose which one runs.
# Without a command it runs a whole cluster.
#
#     docker build -t miruvor -f deploy/docker/Dockerfile .

# A release replaces this stage with the tarball that it has tested (scripts/image).
FROM docker.io/library/golang:1.27-bookworm AS build
COPY --from=docker.io/mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN make tarball && mkdir /tarball && tar -xf dist/*.tar.gz -C /tarball --strip-components=1

# The default command, the health checks and the chart's hooks need bash, coreutils and grep.
FROM docker.io/library/debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 7400 miruvor \
    && useradd --uid 7400 --gid 7400 --no-create-home --shell /usr/sbin/nologin miruvor
# A container that is given another user ID has group 0.
RUN install -d -o 7400 -g 0 -m 0775 /data /etc/miruvor
COPY --from=build /tarball/bin /usr/local/bin
COPY --from=build /tarball/share/doc /usr/local/share/doc
COPY deploy/docker/miruvor-playground deploy/docker/miruvor-health /usr/local/bin/
# Kubernetes can check runAsNonRoot only for a number.
USER 7400:7400
VOLUME /data
# The default command serves etcd's API on 7407, and the chart and the compose file on 2379.
EXPOSE 2379 7400 7401 7402 7404 7405 7406 7407
HEALTHCHECK --interval=5s --timeout=5s --start-period=2m CMD ["miruvor-health"]
CMD ["miruvor-playground"]
