// Package protocols makes the calls of a history through the Go client (grpc.go), a Redis
// client (redis.go) and plain HTTP (http.go), or as transactions (transactions.go).
//
// Each client classifies a failure as refused or as an unknown outcome. Only the Go client
// retries, within its session. Watches by gRPC and HTTP are in watch.go, the
// tellers of the bank in bank*.go, and the calls on collections in queue*.go and hash.go.
package protocols
