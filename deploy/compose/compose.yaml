# Three storage nodes, a placement driver and a router on one machine. For more
# than a trial, run each storage node on a machine of its own.
#
# The Raft logs are in the host's /dev/shm, so that they outlive the containers:
# each store makes its directory there, /dev/shm/miruvor-7400/<cluster>/<store>.
# Do not mount a directory of /dev/shm instead: it is gone after a reboot, and
# Docker recreates it writable only by root. With miruvor-pd --raft-log=disk each log
# is stored beside its data.

version: "3.8"

x-process: &process
  image: miruvor
  restart: always
  stop_grace_period: 30s

services:
  pd:
    <<: *process
    command: >-
      miruvor-pd --name=pd-1 --data-dir=/data --addr=0.0.0.0:7510 --advertise-addr=pd:7510
      --metrics-addr=0.0.0.0:7513 --initial-stores=3
    volumes:
      - pd:/data

  store-1:
    <<: *process
    command: >-
      miruvor-kvnode --data-dir=/data --addr=0.0.0.0:7610 --advertise-addr=store-1:7610
      --metrics-addr=0.0.0.0:7611 --pd=pd:7510 --label=host=store-1
    volumes:
      - store-1:/data
      - /dev/shm:/dev/shm

  store-2:
    <<: *process
    command: >-
      miruvor-kvnode --data-dir=/data --addr=0.0.0.0:7610 --advertise-addr=store-2:7610
      --metrics-addr=0.0.0.0:7611 --pd=pd:7510 --label=host=store-2
    volumes:
      - store-2:/data
      - /dev/shm:/dev/shm

  store-3:
    <<: *process
    command: >-
      miruvor-kvnode --data-dir=/data --addr=0.0.0.0:7610 --advertise-addr=store-3:7610
      --metrics-addr=0.0.0.0:7611 --pd=pd:7510 --label=host=store-3
    volumes:
      - store-3:/data
      - /dev/shm:/dev/shm

  router:
    <<: *process
    command: >-
      miruvor-router --addr=0.0.0.0:7400 --advertise-addr=router:7400
      --redis-addr=0.0.0.0:7401 --http-addr=0.0.0.0:7402 --metrics-addr=0.0.0.0:7403 --pd=pd:7510
    ports:
      - "127.0.0.1:7400:7400"
      - "127.0.0.1:7401:7401"
      - "127.0.0.1:7402:7402"

volumes:
  pd:
  store-1:
  store-2:
  store-3:
