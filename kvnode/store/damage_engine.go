package store

// checkEngine suspends the replicas whose damage no request has met yet. The engine has found such damage in its
// background work, or in a compaction before this start (R47).
func (wr *workerRepairs) checkEngine() {
	e, ok := wr.store.config.Engine.(tableFiles)
	if !ok || wr.worker.ticks%checkTicks != 1 {
		return
	}
	for space, err := range e.DamagedSpaces() {
		damageFound{space, err}.handle(wr.worker)
	}
}
