package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// callCheck checks the clients' calls on collections at the end of a run. It compares them with the shards'
// histories, which list all applied writes. It checks three things:
//
//   - No call is lost, duplicated or half applied. For this, each applied write is traced back to its call.
//   - Each op's reply is the one that the op gives on the checker's own copy of the collection.
//   - The calls are serializable (txn_order.go). Here, all writes of one call to one key count as a single write.
type callCheck struct {
	*collections
	own    map[operationID]*effect
	before map[*effect]*effect // for each write, the previous write to the same key; nil for none
	// "states" lists the successive states of each key. If a call writes a key several times, only its last write
	// counts as a state.
	//
	// "names" maps each such write to a unique label, such as "the state of call 7". The serializability check
	// identifies states by these labels.
	states    map[string][]*effect
	names     map[*effect]string
	writes    map[*bankCall][]keyWrite
	byVersion map[keyVersion]*effect
	// reaps lists the removals of expired hash fields. The serializability check treats each as a separate write
	// (C29).
	reaps []*step
}

type operationID struct {
	call  *bankCall
	index int
}

type keyVersion struct {
	key     string
	version uint64
}

func (x *collections) checkCalls() {
	k := &callCheck{
		collections: x, own: map[operationID]*effect{}, before: map[*effect]*effect{}, states: map[string][]*effect{},
		names: map[*effect]string{}, writes: map[*bankCall][]keyWrite{}, byVersion: map[keyVersion]*effect{},
	}
	for _, key := range x.keys() {
		k.index(key.name)
	}
	steps := k.reaps
	for _, c := range x.calls {
		steps = append(steps, k.stepsOf(c)...)
	}
	if x.failure != "" {
		return
	}
	x.checkSerialOrder(steps, namesOf(x.keys()), func(key string) []*effect { return k.states[key] }, x.mayDelete)
	x.checkEachElementOnce()
}

// index goes through the history of one key, and fills callCheck's lookup maps with the key's writes and states. It
// fails the run if an operation took effect twice.
func (k *callCheck) index(key string) {
	var previous, first *effect // "first" is the current call's first write to the key
	changes := k.changes(key)
	for i, e := range changes {
		c := e.contents.call
		id := operationID{c, e.contents.index}
		if c != nil && k.own[id] != nil {
			k.fail("operation %d of %v took effect twice", id.index, c)
		}
		k.own[id], k.before[e], k.byVersion[keyVersion{key, e.version}] = e, previous, e
		if c == nil || previous == nil || previous.contents.call != c {
			first = e
		}
		previous = e
		goesOn := c != nil && i+1 < len(changes) && changes[i+1].contents.call == c
		if goesOn || (c != nil && e.deleted && !first.contents.found) {
			continue
		}
		state := &effect{key: key, deleted: e.deleted, expiry: e.expiry, version: e.version, at: e.at}
		switch {
		case e.deleted:
		case c == nil:
			state.value = fmt.Sprint("the state of the Reap with version ", e.version)
		default:
			state.value = fmt.Sprint("the state of call ", c.number)
		}
		k.names[e], k.states[key] = state.value, append(k.states[key], state)
		written := keyWrite{key: key, value: state.value}
		if c != nil {
			k.writes[c] = append(k.writes[c], written)
		} else if e.contents.op != nil {
			k.reaps = append(k.reaps, &step{
				name: fmt.Sprintf("the Reap of %q at %v", key, e.at), ended: never,
				reads: []keyRead{k.readOf(key, k.before[e])}, writes: []keyWrite{written},
			})
		}
	}
}

// readOf describes a read that saw the key's state after the write e. If e is nil, the read found the key absent.
func (k *callCheck) readOf(key string, e *effect) keyRead {
	if e == nil {
		return keyRead{key: key}
	}
	name, whole := k.names[e]
	if !whole {
		name = fmt.Sprint("the middle of call ", e.contents.call.number)
	}
	return keyRead{key: key, value: name}
}

func (k *callCheck) stepsOf(c *bankCall) []*step {
	s := &step{call: c, began: c.began, ended: c.ended, writes: k.writes[c]}
	tookEffect := false
	for i := range c.txn.ThenOps {
		tookEffect = tookEffect || k.own[operationID{c, i}] != nil
	}
	known := c.outcome == answered && !c.excused
	switch {
	case c.outcome == refused || (known && (!c.answer.Succeeded || !c.answer.Applied)):
		if tookEffect {
			k.fail("%v took effect, and was refused or answered with %v", c, c.answer)
		}
		k.checkRollback(c)
		return nil
	case !known && !tookEffect:
		return nil
	case !known:
		s.ended = never
	case c.answersDiffer:
		k.fail("%v was repeated in its session, and got two different results", c)
	case c.kind == rangeDeletion:
		var each []*step
		for _, op := range c.txn.ThenOps {
			each = append(each, &step{call: c, began: c.began, ended: c.ended, reads: []keyRead{{key: keyOf(op)}}})
		}
		return each
	case c.kind == staleRead:
		k.allowStaleness(s)
	}
	found := map[string]*effect{} // the state in which the call has left each key; nil if the key is absent
	for i := range c.txn.ThenOps {
		k.follow(s, i, known && !c.options.Quiet, found)
	}
	return []*step{s}
}

// checkRollback checks that a transaction was rolled back for a valid reason. The answer names the operation that
// failed, and that operation must be one that can fail.
func (k *callCheck) checkRollback(c *bankCall) {
	if c.outcome == refused || !c.answer.Succeeded || int(c.answer.FailedOp) >= len(c.answer.Answers) {
		return
	}
	op, answer := c.txn.ThenOps[c.answer.FailedOp], write.FromTxn(c.answer.Answers[c.answer.FailedOp])
	reply, _ := write.ReplyOf(answer) // a put has no reply
	isError := len(reply) > 0 && reply.Decode().Kind == collection.KindError
	mayFail := op.GetWrite().GetPut().GetCondition() != nil || op.GetWrite().GetExpire() != nil
	if !mayFail && (isQueue(keyOf(op)) || !isError) {
		k.fail("%v was rolled back for no reason: %v", c, answer)
	}
}

// follow examines one operation of a call that took effect. It finds the state of the key that the operation saw, and
// adds that state to s.reads for the serializability check. If hasAnswer is true, it also verifies the answer that
// the client got.
func (k *callCheck) follow(s *step, index int, hasAnswer bool, found map[string]*effect) {
	c := s.call
	op, e := c.txn.ThenOps[index], k.own[operationID{c, index}]
	key, w := keyOf(op), write.Of(op.GetWrite())
	_, touched := found[key]
	switch {
	case e != nil && e.key != key:
		k.fail("operation %d of %v took effect on %q", index, c, e.key)
	case e != nil:
		if before := k.before[e]; !touched && e.contents.found {
			k.checkNoExpiredField(s, before)
			s.reads = append(s.reads, k.readOf(key, before))
		} else if !touched && e.contents.op != nil {
			s.reads = append(s.reads, k.readOf(key, nil))
		}
		found[key] = e
		if hasAnswer {
			k.checkEffectAnswer(c, index, e)
		}
	case w.Op == command.Delete:
		s.reads = append(s.reads, k.readOf(key, nil))
		s.deletesBlindly, found[key] = c.kind == transaction, nil
	case w.Op == command.Put, c.options.Quiet, !hasAnswer && !c.txn.NonAtomic && c.adds[index]:
		k.fail("%v has applied, and its operation %d is missing", c, index)
	case !hasAnswer:
	case w.Op == command.Expire:
		// This Expire has set no expiry: it has either found no key, or deleted the key. Either way, the key is
		// absent afterwards. If the call has no other operation, record it as a read that found the key absent.
		if len(c.txn.ThenOps) == 1 {
			s.reads = append(s.reads, k.readOf(key, nil))
		}
	default:
		k.checkRead(s, index, found)
	}
}

// checkEffectAnswer checks that the answer to an operation matches e, the write that the operation has made.
func (k *callCheck) checkEffectAnswer(c *bankCall, index int, e *effect) {
	result := write.ResultOf(c.answer.Answers[index].GetWrite())
	versioned := e.deleted || result.Version == e.version || (result.Version == 0 && c.kind == transaction)
	reply := string(e.contents.reply)
	// Expect an empty reply if the request's Number field is set. That field holds the checksum of the reply that the
	// client expects, so the store does not send the reply itself.
	if c.txn.ThenOps[index].GetWrite().GetGeneric().GetNumber() != 0 {
		reply = ""
	}
	if !result.Applied || !versioned || result.Text != reply {
		k.fail("operation %d of %v is answered with version %d and %.200q, and has written version %d with the reply %.200q",
			index, c, result.Version, result.Text, e.version, reply)
	}
}

// checkRead checks the answer to an op that has changed nothing, or to a request for the B+tree nodes of a
// collection.
func (k *callCheck) checkRead(s *step, index int, found map[string]*effect) {
	c := s.call
	op, answer := c.txn.ThenOps[index], c.answer.Answers[index]
	key, result := keyOf(op), write.ResultOf(answer.GetWrite())
	encoded, exists, version := write.Of(op.GetWrite()).Value, result.Existed, result.Version
	if get := op.GetGet(); get != nil {
		encoded, exists, version = get.Op, answer.GetGet().GetFound(), answer.GetGet().GetVersion()
	}
	state, touched := found[key]
	switch {
	case touched:
	// If the answer lacks the key's version, skip it. That can happen for a write in a cross-shard transaction.
	// Without the version, the checker cannot tell which contents the collection had, and so cannot compute the
	// expected reply.
	case exists && version == 0 && c.kind == transaction:
		return
	case exists && k.byVersion[keyVersion{key, version}] == nil:
		k.fail("%v shows version %d of %q, which the key never had", c, version, key)
		return
	case exists:
		state = k.byVersion[keyVersion{key, version}]
		k.checkNoExpiredField(s, state)
		fallthrough
	default:
		s.reads = append(s.reads, k.readOf(key, state))
		found[key] = state
	}
	if c.kind == nodeFetch {
		k.checkFetched(c, state)
		return
	}
	if len(encoded) == 0 {
		if got, want := answer.GetGet(), state.stored(0).Body; got == nil || got.Type != kvpb.ValueType_VALUE_TYPE_STRING || !bytes.Equal(got.Value, want) {
			k.fail("operation %d of %v gets %v, and version %d of %q is %q", index, c, answer, version, key, want)
		}
		return
	}
	// The error can be ignored, because collection.Run below refuses a malformed op too.
	parsed, _ := collection.ParseOp(encoded)
	want, err := collection.Run(&parsed, state.stored(0))
	reply, refusal := write.ReplyOf(write.FromTxn(answer))
	switch {
	case err != nil || refusal != nil:
		k.fail("operation %d of %v fails: %v %v", index, c, refusal, err)
	case want.Effect != collection.Unchanged:
		k.fail("operation %d of %v was acknowledged, and its change of %q is missing", index, c, key)
	case !bytes.Equal(reply, want.Reply):
		k.fail("operation %d of %v has the reply %.200q, and version %d of %q gives %.200q", index, c, reply, version, key, want.Reply)
	}
}

// checkNoExpiredField fails the run if a call has seen a hash field that expired before the call began. Stale reads
// are exempt. So are requests for B+tree nodes (nodeFetch), because they only continue a read that began earlier.
func (k *callCheck) checkNoExpiredField(s *step, found *effect) {
	first := found.firstFieldExpiry()
	if first != 0 && first <= k.slowestAt(s.began) && s.call.kind != nodeFetch && s.call.kind != staleRead {
		k.fail("%v has found a field of %q that expired %d ms before it began", s, found.key, k.slowestAt(s.began)-first)
	}
}

// checkFetched checks the answer to a request for a collection's B+tree nodes. The answer holds the key's record and
// some nodes. All of them must come from the same version of the collection (C14).
func (k *callCheck) checkFetched(c *bankCall, state *effect) {
	if state == nil {
		return
	}
	head := string(c.answer.Answers[0].GetGet().Value)
	state = state.prunedTo(head)
	differs := func(n *kvpb.CollectionNode) bool { return !bytes.Equal(n.Data, state.contents.nodes[n.Number]) }
	if head != state.value || slices.ContainsFunc(c.nodes, differs) {
		k.fail("%v has a head or a node that version %d does not have", c, state.version)
	}
}

// mayDelete reports whether some client call could have caused the deletion e, through a delete, an Expire or a range
// deletion.
func (x *collections) mayDelete(e *effect) bool {
	deletes := func(op *kvpb.TxnOp) bool {
		kind := write.Of(op.GetWrite()).Op
		return keyOf(op) == e.key && (kind == command.Delete || kind == command.Expire)
	}
	return !isQueue(e.key) && slices.ContainsFunc(x.calls, func(c *bankCall) bool {
		over := c.outcome == answered && !c.excused && c.kind != transaction && c.ended < e.at
		return c.began <= e.at && c.outcome != refused && !over && (c.kind == rangeDeletion || slices.ContainsFunc(c.txn.ThenOps, deletes))
	})
}

// checkEachElementOnce checks that the queues have neither lost nor duplicated an element. Each element must have
// been popped as often as it was pushed, or once less if it is still in a queue.
//
// The other checks compute their expected results with package collection, so they would miss a bug in that package.
// This count can find such a bug.
func (x *collections) checkEachElementOnce() {
	balance := map[string]int{}
	for _, queue := range x.queues {
		for _, e := range x.changes(queue.name) {
			for _, arg := range e.contents.op.Args {
				balance[elementID(arg)]++
			}
			for _, element := range bulksOf(e.contents.reply) {
				balance[elementID(element)]--
				x.counts.Popped++
			}
		}
	}
	left := map[string]int{}
	for _, queue := range x.queues {
		all := x.readAll(queue.typ)
		result, err := collection.Run(&all, x.newest(queue.name).stored(0))
		if err != nil {
			x.fail("the copy of %q cannot be read: %v", queue.name, err)
		}
		for _, element := range bulksOf(result.Reply) {
			left[elementID(element)]++
		}
	}
	for id := range left {
		if _, pushed := balance[id]; !pushed {
			x.fail("a queue has element %s, which was never pushed", id)
		}
	}
	for id, n := range balance {
		if n != left[id] || n > 1 {
			x.fail("element %s was pushed %d times more than it was popped, and the queues have it %d times", id, n, left[id])
		}
	}
}

func bulksOf(reply collection.Reply) (bulks [][]byte) {
	for len(reply) > 0 {
		var v collection.Value
		if v, reply = reply.Next(); v.Kind == collection.KindBulk {
			bulks = append(bulks, v.Bytes)
		}
	}
	return bulks
}

func keyOf(op *kvpb.TxnOp) string {
	return string(write.TxnKey(&kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{op}}))
}
