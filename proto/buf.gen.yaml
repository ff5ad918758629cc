version: v2
plugins:
  - local: protoc-gen-go
    out: .
    opt: paths=source_relative
  - local: protoc-gen-go-grpc
    out: .
    opt: paths=source_relative
  - local: protoc-gen-go-vtproto
    out: .
    opt:
      - paths=source_relative
      - features=marshal+unmarshal+size
    # The fast codec is large and slow to compile, so only the data path has it.
    types:
      - miruvor.kv.v1
      - miruvor.meta.v1
      - miruvor.peer.v1
      - miruvor.relay.v1
      - miruvor.pd.v1.ReplicaReport # a store encodes one per replica and heartbeat, to find those that changed
      - miruvor.pd.v1.EarlyExpiry # these are parts of it in another file, which buf does not add by itself
      - miruvor.pd.v1.Redating
