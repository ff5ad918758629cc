// Package protocols has the clients that miruchaos uses. Calls for the linearizability check go through the Go client
// (grpc.go), a Redis client (redis.go) or plain HTTP (http.go). They can also run as transactions (transactions.go).
//
// Each client classifies a failure as refused or as an unknown outcome. Only the Go client retries, within its
// session. Watches over gRPC and HTTP are in watch.go, money transfers in bank*.go, and the calls on collections in
// queue*.go and hash.go. etcd.go has the calls, watches and leases of etcd's client.
package protocols
