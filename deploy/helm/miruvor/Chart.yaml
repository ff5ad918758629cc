apiVersion: v2
name: miruvor
description: A distributed, linearizable key-value store with gRPC, Redis and HTTP interfaces
type: application
version: 0.5.0
kubeVersion: ">=1.28.0-0"
home: https://github.com/miruvor/miruvor
