// Package spread runs `miructl namespace spread`, which moves a namespace from one shard to all shards while it serves.
// docs/internals/spreading.md has the steps, the terms and the rules.
//
// The job keeps no files. The access policy holds its stage, and the shards hold its gates, so it may be killed at any
// instant. It reaches the cluster only through package admin and the Go client, and must not import package cli.
//
//	to change                                   edit
//	the steps; what a later run does            job.go
//	the pause and the commit                    switch.go
//	the stages                                  attempt.go
//	what a round reads; how it writes           copy.go; copy_write.go
//	the counts and the time left                progress.go
//	which routers it uses                       routers.go
//	what --dry-run names                        plan.go
//	a size, a time or a number of tries         limits.go
package spread
