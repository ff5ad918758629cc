package store

// checkEngine asks the engine which spaces hold corrupt data, and suspends their replicas (R47). This catches
// corruption that no request has run into. The engine detects it during background work such as compactions, and may
// remember it from before a restart.
func (wr *workerRepairs) checkEngine() {
	e, ok := wr.store.config.Engine.(tableFiles)
	if !ok || wr.worker.ticks%checkTicks != 1 {
		return
	}
	for space, err := range e.DamagedSpaces() {
		damageFound{space, err}.handle(wr.worker)
	}
}
