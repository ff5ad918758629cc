// Package pd is the placement driver's server. It connects the gRPC services (service.go,
// admin*.go) to pd/meta, which stores records in etcd, and to pd/cluster, which holds the
// state that stores report. Background work starts in coordinator.go, and health.go collects
// the issues of cluster health. Metrics are in metrics.go.
//
// Every Server answers, but only the leader has state. Streams, the view and the right to
// write belong to a term and end with it. Other servers forward calls to the leader or return
// a leader hint.
//
// Goroutines of a Server: one campaigns and, while it leads, runs the coordinator;
// one follows the election; one watches the embedded etcd; two accept calls and
// metrics; one waits for the end. gRPC adds one per call, and each heartbeat or
// router stream one more that receives, as does a stream that is passed on. A
// term's view is guarded by a mutex that is
// never held during I/O.
//
// It calls no store: instructions travel in heartbeat responses. No client read or write waits
// for it. It must not import kvnode, router or shard beyond shard/partition.
package pd
