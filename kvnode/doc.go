// Package kvnode is the storage node: it gives a store its identity, its
// engine, its log directory and its peers, serves routers, and reports to the
// placement driver.
//
// A registered node serves without a placement driver: it persists its IDs, its catalogue and
// its peers' addresses. Only a new data directory waits for one.
//
//	goroutine             owns                   ends
//	metrics server        its listener           with Run
//	gRPC server           its listener           with Run
//	streams               see internal/hop       with Run
//	registration          -                      when admitted, or with Run
//	reporter              the stream to PD       with Run
//	store's loops         see package store      with Run
//
// The engine comes in through Config, so that only main imports RocksDB. To add a flag, edit
// config.go and cmd/miruvor-kvnode/options.go, and pass it to the store in join.go. Start and
// stop are in node.go, health checks in monitor.go, heartbeats in report.go.
package kvnode
