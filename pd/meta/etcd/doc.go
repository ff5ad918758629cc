// Package etcd runs an etcd member inside a placement driver, so that a small cluster needs no separate etcd.
//
// The type Server owns the member, its ports and its data directory. This is the only package that imports etcd's
// server code, and it imports no other part of the driver. Package pd/meta decides what is stored in etcd.
//
//	to change                                  edit
//	a fixed limit, timeout or interval         limits.go
//	the options of the embedded member         etcd.go
//	whether to bootstrap or to join            entry.go
//	the token of a new cluster                 bootstrap.go
//	how a new member gets its vote             learner.go
//	a start that stalls after a snapshot       stalled.go
//	a directory that is an old copy            outdated.go
//	questions to other members                 peers.go
//	a directory at a new address               relocation.go
//	a directory whose member was replaced      superseded.go
//	joining; the advertised addresses          join.go; advertise.go
//	checks before a start; the data directory  check.go; datadir.go
//	warnings about an external etcd            external.go
//	restarting one member at a time            restart.go, pd/member.go
//	the version that a member announces        version.go
//	how etcd's log lines are passed on         log.go
package etcd
