package ident

// generationShift puts a shard's generation into the upper 32 bits of its Raft terms. Messages from an earlier
// generation thus have lower terms, and Raft itself rejects them (R20).
const generationShift = 32

// FirstTerm returns the lowest Raft term of a generation.
func FirstTerm(generation uint32) uint64 { return uint64(generation) << generationShift }

// GenerationOf returns the generation that a Raft term belongs to.
func GenerationOf(term uint64) uint32 { return uint32(term >> generationShift) }

// DriverTermJump is added to the placement driver's term when the driver moves to a new etcd cluster. The term
// numbers the driver's leaderships, and must keep growing. But it comes from etcd's revision, which starts over in a
// new cluster.
//
// The jump is so large that the exact previous term need not be known. When routers see such a jump, they know that
// etcd was replaced (S19).
const DriverTermJump = 1 << 32
