package sim

// noteBegin registers a new operation with the checker. It records the newest state that clients have observed so
// far, because the operation must not see an older one.
func (x *Checker) noteBegin(o *operation) {
	x.operations = append(x.operations, o)
	o.number, o.first = len(x.operations), o.shard
	if o.kind == scan {
		o.floors = x.floors(o.shard)
		return
	}
	o.shard = x.home(o.shard, o.key)
	k := x.history(o.shard).key(o.key)
	o.floor, o.expired = k.shown, k.expired
}

// checkEnd checks a finished client operation against the shard's history. For example, a refused operation must have
// written nothing.
func (x *Checker) checkEnd(o *operation) {
	if c := o.call; c != nil {
		c.ended, c.outcome = o.ended, o.outcome
		if o.outcome == answered {
			c.answer = c.asTxn(o.answer)
		}
		return
	}
	if o.lossAllowed {
		return
	}
	switch o.outcome {
	case refused:
		if o.effect != 0 {
			x.world.fail("%v was refused, and took effect at sequence %d", o, o.effect)
		}
	case answered:
		if o.kind == scan {
			x.checkScan(o)
			return
		}
		if o.built != nil {
			x.world.etcd.checkAnswer(o)
			return
		}
		x.checkObserved(o, o.observed())
	case pending, unknown: // the operation may or may not have taken effect
	}
}

// checkObserved checks the state of a key that a response shows. The key must really have had that state, and no
// client may have seen a newer one before the operation began.
func (x *Checker) checkObserved(o *operation, s observation) {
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

// compare checks a returned record against the history.
func (x *Checker) compare(o *operation, h *history, s observation, at uint64) {
	e := h.at(at)
	if e == nil || e.key != o.key || e.deleted || e.value != s.value {
		x.world.fail("%v shows %q at sequence %d, and the history has %v there", o, s.value, at, e)
		return
	}
	x.checkNotExpired(o, e, at, o.expired)
	if s.effect && e.operation != o {
		x.world.fail("%v was acknowledged with the effect of %v", o, e.operation)
	}
	if s.effect && at <= o.floor {
		x.world.fail("%v took effect at sequence %d, and sequence %d was shown before it began", o, at, o.floor)
	}
}

// absence explains why an operation has found its key absent. It returns the sequence number of a deletion, or of a
// record that may have expired. It picks the earliest one from o.floor on. If there is none to pick, the read was
// stale, and the run fails.
func (x *Checker) absence(o *operation, h *history, k *keyHistory) uint64 {
	if o.floor == 0 {
		return 0
	}
	for _, at := range k.changes {
		switch e := h.at(at); {
		case at < o.floor:
		case e.deleted:
			return at
		case x.mayHaveExpired(e):
			k.expired = max(k.expired, at)
			return at
		}
	}
	x.world.fail("%v found nothing, and the key was there from sequence %d on, which was shown before it began: stale", o, o.floor)
	return o.floor
}

// claim matches an acknowledged delete operation with a deletion in the shard's history. The operation's response
// says which record it has deleted, and "previous" is that record's sequence number. The key's next change must be
// the deletion. claim returns that change's sequence number.
func (x *Checker) claim(o *operation, h *history, k *keyHistory, previous uint64) uint64 {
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

// checkApplied checks that a store has applied what it returns to a client (R13).
func (x *Checker) checkApplied(n *node, o *operation) {
	s := o.observed()
	if p := n.respondsFrom(o.shard); x.sequence(o.shard, s.version) > p.sequence {
		x.world.fail("store %v shows sequence %d to %v, and has applied %d", n.id, x.sequence(o.shard, s.version), o, p.sequence)
	}
}

// checkUnclaimed checks, at the end of a run, that no key was deleted without a request. A deletion is unclaimed if
// it matches no acknowledged delete. For each such deletion, some client must have sent a delete whose outcome is
// unknown.
func (x *Checker) checkUnclaimed() {
	open := map[*keyHistory]int{}
	for _, o := range x.operations {
		if o.kind == remove && o.effect == 0 && (o.outcome == unknown || o.outcome == pending) {
			open[x.history(o.shard).key(o.key)]++
		}
	}
	for _, id := range x.world.shardIDs() {
		for name, k := range x.history(id).keys {
			if k.removes > open[k] && !isCheckedAtTheEnd(name) {
				x.world.fail("key %q of shard %v was deleted %d times without a request", name, id, k.removes-open[k])
			}
		}
	}
}
