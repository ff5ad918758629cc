// Package adminview turns the placement driver's responses into views: plain structs that miructl prints and the
// console sends to its page. Both therefore give the same verdict on a cluster, in the same words.
//
// The JSON names are part of miructl's output (docs/reference/cli.md), so they do not change. The package has no
// state, sends no requests, and leaves the layout of the output to its callers.
//
//	to change                                   edit
//	when a cluster counts as healthy            health.go
//	what an issue means for clients             impact.go
//	the summary; its level and fixed settings   cluster.go; level.go, settled.go
//	a store; a shard; an operation; `why`       store.go; shard.go; operation.go; why.go
//	rates of shards; an operation's effect      hot.go; change.go
//	open transactions; events                   txn.go; event.go
//	the text of an issue                        package pd
package adminview
