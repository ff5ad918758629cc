// Package meta stores the placement driver's records in etcd: the cluster's identity and settings, stores and their
// boots, shards and their generations. keys.go lists the keys.
//
// One driver leads at a time, and its period as leader is called a Term. All writes go through Term.commit, and
// succeed only while the driver's election key exists. So a leader that was deposed without noticing changes nothing.
// In addition, store and shard records change by compare-and-swap. When a Term ends, callers must discard all that
// they have read. The only cache in this package is the RecordSet, from which stores get their backup copies of the
// records.
//
// A write whose response was lost may have taken effect. Every method is therefore made safe to retry: it reads the
// current record and continues from there.
//
// State that is kept only in memory belongs to pd/cluster. Neither package imports the other; they share the messages
// of proto/metapb.
//
//	to change                                      edit
//	a fixed limit, timeout or interval             limits.go
//	a key or an encoding; reading all records      keys.go; records.go
//	which store may register                       stores.go
//	a new cluster and its first shards             bootstrap.go; their stores: pd/schedule/first.go
//	the default number of shards and first stores  pd/cmd/miruvor-pd/flags.go, pd/config.go
//	a shard's record: formed; moved; recovered     forming.go; moving.go; resolving.go
//	the steps of a split; new shard IDs            split.go
//	stored settings; users and roles               config.go; access.go
//	the stores' copies; a rebuild from them        rebuild_copy.go; rebuild_image.go, rebuild.go
//	the stop grant, the list of routers            processes.go
//	the list of recent events                      events.go
//	the unit of the stores' weights                weights.go
//	how long a stop grant lasts                    pd/cluster/limits.go
//	the election; its lease time                   election.go; pd/config.go
//	the timeout and size of a write                limits.go
package meta
