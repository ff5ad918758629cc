apiVersion: v2
name: miruvor
description: A distributed, linearizable key-value store with gRPC, Redis, HTTP and etcd interfaces
type: application
# `make version` writes these two lines.
version: "1.0.0-rc.5"
appVersion: "1.0.0-rc.5"
kubeVersion: ">=1.28.0-0"
home: https://github.com/miruvor/miruvor
