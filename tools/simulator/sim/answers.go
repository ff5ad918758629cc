package sim

// begins takes note of what had been shown when an operation began.
func (x *Witness) begins(o *operation) {
	x.operations = append(x.operations, o)
	o.number = len(x.operations)
	if o.kind == scan {
		o.floors = x.floors(o.shard)
		return
	}
	k := x.history(o.shard).key(o.key)
	o.floor, o.lapsed = k.shown, k.lapsed
}

// ends checks what became of an operation.
func (x *Witness) ends(o *operation) {
	if o.forgiven {
		return
	}
	switch o.fate {
	case refused:
		if o.effect != 0 {
			x.world.fail("%v was refused, and took effect at sequence %d", o, o.effect)
		}
	case answered:
		if o.kind == scan {
			x.showsAll(o)
			return
		}
		x.shows(o, o.sight())
	}
}

// shows checks that an answer shows a state which the history has, and which
// is no older than what was shown before the operation began.
func (x *Witness) shows(o *operation, s seen) {
	h := x.history(o.shard)
	k := h.key(o.key)
	at := x.sequence(o.shard, s.version)
	switch {
	case s.absent:
		at = x.absence(o, h, k)
	case s.effect && o.kind == remove:
		at = x.claim(o, h, k, at)
	default:
		x.compare(o, h, s, at)
	}
	if at < o.floor {
		x.world.fail("%v shows sequence %d of its key, and sequence %d was shown before it began: stale", o, at, o.floor)
	}
	k.shown = max(k.shown, at)
}

// compare checks a record that was shown.
func (x *Witness) compare(o *operation, h *history, s seen, at uint64) {
	e := h.at(at)
	if e == nil || e.key != o.key || e.deleted || e.value != s.value {
		x.world.fail("%v shows %q at sequence %d, and the history has %v there", o, s.value, at, e)
		return
	}
	x.lives(o, e, at, o.lapsed)
	if s.effect && e.operation != o {
		x.world.fail("%v was acknowledged with the effect of %v", o, e.operation)
	}
	if s.effect && at <= o.floor {
		x.world.fail("%v took effect at sequence %d, and sequence %d was shown before it began", o, at, o.floor)
	}
}

// absence is the oldest time, not before the floor, at which the key was not
// there.
func (x *Witness) absence(o *operation, h *history, k *keyHistory) uint64 {
	if o.floor == 0 {
		return 0
	}
	for _, at := range k.changes {
		switch e := h.at(at); {
		case at < o.floor:
		case e.deleted:
			return at
		case x.mayLapse(e):
			k.lapsed = max(k.lapsed, at)
			return at
		}
	}
	x.world.fail("%v found nothing, and the key was there from sequence %d on, which was shown before it began: stale", o, o.floor)
	return o.floor
}

// claim finds a delete's effect: the change that follows what it deleted.
func (x *Witness) claim(o *operation, h *history, k *keyHistory, previous uint64) uint64 {
	for i, at := range k.changes {
		if at != previous {
			continue
		}
		if i+1 == len(k.changes) || !h.at(k.changes[i+1]).deleted {
			x.world.fail("%v was acknowledged, and the record that it deleted at sequence %d is still there", o, previous)
			return previous
		}
		at := k.changes[i+1]
		e := h.at(at)
		if e.operation != nil {
			x.world.fail("%v was acknowledged with the effect of %v", o, e.operation)
		}
		if o.guard != nil && h.at(previous).value != o.expect {
			x.world.fail("%v deleted %q, and its condition demands %q", o, h.at(previous).value, o.expect)
		}
		e.operation, o.effect = o, at
		k.removes--
		return at
	}
	x.world.fail("%v says that it deleted sequence %d, which the key never had", o, previous)
	return previous
}

// promised checks that what a store tells a client is in its own state (R13).
func (x *Witness) promised(n *node, o *operation) {
	s := o.sight()
	if p := n.reached(o.shard); x.sequence(o.shard, s.version) > p.sequence {
		x.world.fail("store %v shows sequence %d to %v, and has applied %d", n.id, x.sequence(o.shard, s.version), o, p.sequence)
	}
}

// unclaimed checks at the end that every delete in the history is somebody's.
func (x *Witness) unclaimed() {
	open := map[*keyHistory]int{}
	for _, o := range x.operations {
		if o.kind == remove && o.effect == 0 && (o.fate == unknown || o.fate == underWay) {
			open[x.history(o.shard).key(o.key)]++
		}
	}
	for _, id := range x.world.shardIDs() {
		for name, k := range x.history(id).keys {
			if k.removes > open[k] {
				x.world.fail("key %q of shard %v was deleted %d times by nobody", name, id, k.removes-open[k])
			}
		}
	}
}
