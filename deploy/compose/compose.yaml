# Three storage nodes, a placement driver and a router on one machine. For more
# than a trial, run each storage node on a machine of its own. docs/operations/kubernetes.md
# shows how to get the authority and the administrator's password.
#
# The project is named after this directory, and its volumes after the project: a `name:` here
# would leave existing volumes unused.
#
# The Raft logs are in the host's /dev/shm, so that they outlive the containers:
# each store makes its directory there, /dev/shm/miruvor-7400/<cluster>/<store>.
# Do not mount a directory of /dev/shm instead: it is gone after a reboot, and
# Docker recreates it writable only by root.
#
# A new cluster has the default mode of durability, and an existing one keeps its mode.
# miructl cluster durability changes it. In the disk mode each log is beside its data.

x-process: &process
  image: miruvor
  restart: always
  stop_grace_period: 30s
  healthcheck: {disable: true} # the image's check is for its default command
  depends_on:
    setup: {condition: service_completed_successfully}
  environment:
    MIRUVOR_TLS_CA: /etc/miruvor/ca.pem
    MIRUVOR_TLS_CERT: /etc/miruvor/node.pem
    MIRUVOR_TLS_KEY: /etc/miruvor/node.key
    MIRUVOR_TLS_REQUIRE_ROLE: "true"
    MIRUVOR_TLS_CLIENT_AUTH: optional
    # For miructl.
    MIRUVOR_PROFILE: /etc/miruvor/profile.yaml
    MIRUVOR_PASSWORD_FILE: /etc/miruvor/admin-password

services:
  # Creates the authority and the password once, and renews the certificate at every `up`.
  setup:
    image: miruvor
    command:
      - sh
      - -ec
      - |
        cd /etc/miruvor
        [ -e /data/ca.pem ] || miructl certs init --dir /data
        miructl certs issue node pd store-1 store-2 store-3 router --dir /data
        cp /data/ca.pem /data/node.pem /data/node.key .
        printf 'tls_%s: /etc/miruvor/%s\n' ca ca.pem cert node.pem key node.key >profile.yaml
        umask 077
        [ -s admin-password ] || head -c 18 /dev/urandom | base64 | tr +/ xy >admin-password
        sync . ./*
    volumes:
      - authority:/data
      - secrets:/etc/miruvor

  pd:
    <<: *process
    command: >-
      miruvor-pd --name=pd-1 --data-dir=/data --addr=0.0.0.0:7510 --advertise-addr=pd:7510
      --metrics-addr=0.0.0.0:7513 --initial-stores=3 --admin-password-file=/etc/miruvor/admin-password --memory=256MiB
    volumes:
      - pd:/data
      - secrets:/etc/miruvor:ro

  store-1:
    <<: *process
    command: >-
      miruvor-kvnode --data-dir=/data --addr=0.0.0.0:7610 --advertise-addr=store-1:7610
      --metrics-addr=0.0.0.0:7611 --pd=pd:7510 --label=host=store-1 --memory=1GiB
    volumes:
      - store-1:/data
      - secrets:/etc/miruvor:ro
      - /dev/shm:/dev/shm

  store-2:
    <<: *process
    command: >-
      miruvor-kvnode --data-dir=/data --addr=0.0.0.0:7610 --advertise-addr=store-2:7610
      --metrics-addr=0.0.0.0:7611 --pd=pd:7510 --label=host=store-2 --memory=1GiB
    volumes:
      - store-2:/data
      - secrets:/etc/miruvor:ro
      - /dev/shm:/dev/shm

  store-3:
    <<: *process
    command: >-
      miruvor-kvnode --data-dir=/data --addr=0.0.0.0:7610 --advertise-addr=store-3:7610
      --metrics-addr=0.0.0.0:7611 --pd=pd:7510 --label=host=store-3 --memory=1GiB
    volumes:
      - store-3:/data
      - secrets:/etc/miruvor:ro
      - /dev/shm:/dev/shm

  router:
    <<: *process
    command: >-
      miruvor-router --addr=0.0.0.0:7400 --advertise-addr=router:7400
      --redis-addr=0.0.0.0:7401 --http-addr=0.0.0.0:7402 --metrics-addr=0.0.0.0:7403 --pd=pd:7510 --memory=512MiB
      --sentinel-addr=0.0.0.0:7404
      --sentinel-master-addr=0.0.0.0:7406
      --etcd-addr=0.0.0.0:2379
    healthcheck:
      # Judges the router alone; miructl cluster health judges the cluster. The image has no curl.
      test:
        - CMD
        - bash
        - -c
        - exec 3<>/dev/tcp/127.0.0.1/7403 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && grep -q '^HTTP/1.. 200 ' <&3
      interval: 5s
      start_period: 1m
    volumes:
      - secrets:/etc/miruvor:ro
    ports:
      - "127.0.0.1:7400:7400"
      - "127.0.0.1:7401:7401"
      - "127.0.0.1:7402:7402"
      # Sentinel's port 7404 names router:7406, so it serves only the services of this file.
      # The port for etcd's API is not published, because an etcd on the host may have it:
      # - "127.0.0.1:2379:2379"

volumes:
  authority:
  secrets:
  pd:
  store-1:
  store-2:
  store-3:
