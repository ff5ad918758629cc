package shard

// PauseWrites makes a leader keep all proposals in its queue, until ResumeWrites or the end of its
// leadership. Reads go on.
func (r *Replica) PauseWrites() { r.writes.paused = r.leaderTerm != 0 }

// ResumeWrites undoes PauseWrites. It does nothing if writes are not paused.
func (r *Replica) ResumeWrites() { r.writes.paused = false }

// AppliedAll returns the applied index. It also reports whether every entry that is proposed or in the log has been
// applied.
func (r *Replica) AppliedAll() (index uint64, all bool) {
	last, err := r.log.LastIndex()
	return r.applied, err == nil && last == r.applied && len(r.writes.pending) == 0
}

// LastIndex returns the index of the last entry in the log, or the applied one if the log cannot tell.
func (r *Replica) LastIndex() uint64 {
	last, err := r.log.LastIndex()
	if err != nil {
		return r.applied
	}
	return last
}
