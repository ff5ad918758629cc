// Package snapshot copies the state of a replica to a follower that needs entries which its
// leader has compacted (R25-R27).
//
// A Source (source.go) splits a point-in-time view of a space into chunks. A Stage (stage.go)
// verifies the chunks and imports them into a new space. Neither uses the network: Sender
// (sender.go) and Receive do that in the daemon, and the simulator
// moves chunks itself.
//
//	goroutine             owns                             reached by
//	sender (per job)      its Source, the stream           Carry; bounded by Config.Senders
//	handler (per stream)  its reception, through the host  the stream
//
// Package store decides whether to accept a snapshot, installs it and resets the log.
//
//	to change                                 edit
//	the default rate                          config.go
//	the pauses while the store has clients    throttle.go, config.go
//	the size of a chunk                       config.go
//	the sender's timeout; the receiver's      config.go; kvnode/transport/config.go
//	how many are sent at once; received       config.go; kvnode/store/limits.go
//	how many the driver starts per store      pd/placement/rules.go
//	how long the log stays reserved after    shard/limits.go
package snapshot
