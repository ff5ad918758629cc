# The messages of the SDKs: those of kv.proto that they use, without what passes only between routers
# and stores. scripts/sdk runs this in a directory with an image of proto/.
version: v2
plugins:
  - protoc_builtin: python
    out: .
  - local: protoc-gen-mypy
    out: .
    opt: quiet
  - local: protoc-gen-es
    out: .
    opt: target=ts
inputs:
  - binary_image: image.binpb
    types:
      - miruvor.kv.v1.Requests
      - miruvor.kv.v1.Responses
      - miruvor.kv.v1.ScanRequest
      - miruvor.kv.v1.ScanResponse
      - miruvor.kv.v1.WatchRequest
      - miruvor.kv.v1.WatchResponse
      - miruvor.kv.v1.CreateSnapshotRequest
      - miruvor.kv.v1.CreateSnapshotResponse
      - miruvor.kv.v1.GetSnapshotRequest
      - miruvor.kv.v1.BatchGetResponse
      - miruvor.kv.v1.ScanSnapshotRequest
      - miruvor.kv.v1.ReleaseSnapshotRequest
      - miruvor.kv.v1.ReleaseSnapshotResponse
      - miruvor.kv.v1.DumpRequest
      - miruvor.kv.v1.DumpResponse
      - miruvor.kv.v1.ErrorTrailer
    exclude_types:
      - miruvor.meta.v1.Epoch
      - miruvor.kv.v1.Target
      - miruvor.kv.v1.Successor
      - miruvor.kv.v1.LeaderHint
      - miruvor.kv.v1.TxnLock
      - miruvor.kv.v1.Gate
      - miruvor.kv.v1.SetGateRequest
      - miruvor.kv.v1.SetGateResponse
      - miruvor.kv.v1.GenericWrite
      - miruvor.kv.v1.GenericResult
      - miruvor.kv.v1.ScanPageRequest
      - miruvor.kv.v1.ScanPageResponse
      - miruvor.kv.v1.DeletePageRequest
      - miruvor.kv.v1.DeletePageResponse
      - miruvor.kv.v1.FeedPageRequest
      - miruvor.kv.v1.FeedPageResponse
      - miruvor.kv.v1.LargeTxnRequest
      - miruvor.kv.v1.LargeTxnResponse
      - miruvor.kv.v1.TxnPrepareRequest
      - miruvor.kv.v1.TxnPrepareResponse
      - miruvor.kv.v1.TxnDecideRequest
      - miruvor.kv.v1.TxnDecision
      - miruvor.kv.v1.TxnFinishRequest
      - miruvor.kv.v1.TxnFinishResponse
      - miruvor.kv.v1.TxnAbortRequest
      - miruvor.kv.v1.TxnForgetRequest
      - miruvor.kv.v1.TxnForgetResponse
      - miruvor.kv.v1.FetchRequest
      - miruvor.kv.v1.FetchResponse
      - miruvor.kv.v1.OpenTxnsRequest
      - miruvor.kv.v1.OpenTxnsResponse
      - miruvor.kv.v1.FetchNodesRequest
      - miruvor.kv.v1.FetchNodesResponse
      - miruvor.kv.v1.WaitRequest
      - miruvor.kv.v1.WaitResponse
      - miruvor.kv.v1.CountersRequest
      - miruvor.kv.v1.CountersResponse
      - miruvor.kv.v1.EvictRequest
      - miruvor.kv.v1.EvictResponse
      - miruvor.kv.v1.SetFreezeRequest
      - miruvor.kv.v1.SetFreezeResponse
      - miruvor.kv.v1.PolicyNotice
      - miruvor.kv.v1.CutStepRequest
      - miruvor.kv.v1.CutStepResponse
      - miruvor.kv.v1.PinPageRequest
      - miruvor.kv.v1.PinGetRequest
