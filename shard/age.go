package shard

// logEnds holds the last index of the log at each of the recent ticks, newest first.
type logEnds [MaxAgeTicks]uint64

func (e *logEnds) tick(last uint64) {
	copy(e[1:], e[:])
	e[0] = last
}

// AgeTicks returns how many ticks ago the entry at the given index was appended, up to MaxAgeTicks. It always returns
// MaxAgeTicks for a retired replica, which no longer takes part in Raft and so counts no ticks.
func (r *Replica) AgeTicks(index uint64) int {
	if r.retired {
		return MaxAgeTicks
	}
	age := 0
	for age < len(r.ends) && index <= r.ends[age] {
		age++
	}
	return age
}
