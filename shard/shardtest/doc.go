// Package shardtest runs a whole Raft group in one goroutine, driven by test scripts. It uses the real replicas,
// state machines and logs. Workers, appliers, the storage of votes and logs, and the network are minimal fakes, which
// a script can pause.
//
// A script is a datadriven file. The commands above ---- run in order, and then the group runs until it is idle. The
// expected output follows:
//
//	put a=1 via 1
//	put b=2 via 1
//	----
//	put a: version 1|1
//	put b: version 1|2
//
// A replica gets all requests of one such block in the same turn. Time passes only by ticks. The commands are:
//
//	group 3 [rounds=2]                replicas 1..3 of shard 7
//	elect 3                           3 campaigns now, by its leader's consent
//	tick 12 [of 1 2]                  time passes for all, or for some
//	put|delete|increment|get ... via 1   see requests.go
//	wait 40                           ticks until all requests are complete
//	remove 3 under 5.1 via 1          see instructions.go
//	partition 1 | 2 3                 cut the group; heal joins it again
//	hold messages 2->1                also: turns 1, applies 1, votes 1
//	release messages 2->1             what was held goes on
//	crash 1, restart 1                the log and the applied state are kept
//	lose 3, join 3                    the log of 3, which is down, is gone: it
//	                                  has a new ID and asks to join
//	compact 1                         forget the log below the applied index
//	status 1, log 1, members 1, conf 1, flight   look
//
// Only tests import this package, so it may import whatever tests may.
package shardtest
