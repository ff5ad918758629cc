package ident

// generationShift puts a shard's generation into the upper 32 bits of its Raft terms. Messages from an earlier
// generation thus have lower terms, and Raft itself rejects them (R20).
const generationShift = 32

// FirstTerm returns the lowest Raft term of a generation.
func FirstTerm(generation uint32) uint64 { return uint64(generation) << generationShift }

// GenerationOf returns the generation that a Raft term belongs to.
func GenerationOf(term uint64) uint32 { return uint32(term >> generationShift) }

// DriverTermJump is added to the placement driver's leadership term when the driver moves to a new etcd cluster.
// Terms must keep growing, but they come from etcd revisions, which start over in a new etcd. The jump is large
// enough to exceed the old terms even if the last of them is unknown. Routers also recognize a new etcd by this jump
// (S19).
const DriverTermJump = 1 << 32
