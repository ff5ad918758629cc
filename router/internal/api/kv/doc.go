// Package kv serves the calls for keys, scans, snapshots and backups, which the gRPC and HTTP listeners share. Each call
// begins with its calls.Row, which stands above it and says what the call needs, costs and writes to the audit log.
//
//	to change                           edit
//	a limit                             limits.go
//	the calls that are one request      service.go; getrange.go
//	BatchGet, also of one moment        batchget.go
//	Scan and DeleteRange                scan.go, package scan
//	how a scan gets one state           scan_state.go
//	Dump and Load                       collection_dump.go, collection_load.go
//	cuts for backups                    cut.go, cut_changes.go, package cut
//	snapshots for clients               snapshot.go, package cut
//	when either is renewed              cut_renew.go
//	the calls of a standby              standby.go, standby_edit.go, standby_mode.go
//	the calls of a spreading            spread.go
//	how an etcd is created              etcd.go
//
// A [Service] owns the renewals of cuts and the mode that it has observed. The package must not import a listener.
// Most of its tests are in package rpc, because they call it as a gRPC client does.
package kv
