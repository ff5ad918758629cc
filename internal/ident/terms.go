package ident

// The upper half of a Raft term is the generation of its shard, so Raft itself rejects the messages of
// earlier generations (R20).
const generationShift = 32

// FirstTerm returns the lowest Raft term of a generation.
func FirstTerm(generation uint32) uint64 { return uint64(generation) << generationShift }

// GenerationOf returns the generation that a Raft term belongs to.
func GenerationOf(term uint64) uint32 { return uint32(term >> generationShift) }

// DriverTermJump is how many terms the placement driver skips when it continues with a new etcd, after a rebuild or a
// relocation. The placement driver's terms are etcd revisions. The jump is large enough to pass any revision that the
// former etcd can have reached unnoticed. Routers recognize a new etcd by this jump (S19).
const DriverTermJump = 1 << 32
