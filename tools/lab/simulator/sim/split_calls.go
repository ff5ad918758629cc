package sim

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// These scenarios run a batch, a scan and a range deletion during a split, using the real router/routing/parts and
// router/routing/routes (S19, S20). For each call, a response from the parent shard is dropped. The call must then
// finish on whichever shards own the keys afterwards.

// callsAcrossASplit begins a batch, a scan and a range deletion on a shard, and splits the shard. Its children must
// finish these calls.
func callsAcrossASplit(s *scene) {
	calls := s.startCalls()
	s.end()
	s.finishCalls(calls, s.children...)
}

// callsAcrossASplitAndBack tests client calls that are in progress while a split happens and is undone. A batch, a
// scan and a range deletion are redirected to the split's children, which never start serving. A recovery then
// restores the parent shard, where the calls must finish.
func callsAcrossASplitAndBack(s *scene) {
	calls := s.startCalls()
	s.quiet()
	away := s.followers[0]
	s.endUnreported(away)
	s.awaitRoutes(calls, s.children...)
	s.loseAllBut(away)
	s.awaitState(stateVoid)
	s.finishCalls(calls, targetShard)
	s.resumeClients()
	away.start()
}

// callKeys is the number of keys in each test batch, scan or range deletion. callPage is the number of keys in one
// page of a scan or range deletion.
const callKeys, callPage = 8, 2

// startCalls brings a split to the point just before the children take over. It then starts a batch, a scan and a
// range deletion. It keeps these calls from finishing by dropping their responses, and returns once each call has
// lost a response.
func (s *scene) startCalls() []*call {
	s.makeReady()
	scanned, deleted := s.keysOfBothChildren("1/scan/"), s.keysOfBothChildren("1/wipe/")
	filling := s.newCall(2)
	filling.batch(put, slices.Concat(scanned, deleted))
	s.await("the keys are written", func() bool { return filling.done })

	calls := []*call{s.newCall(0), s.newCall(1), s.newCall(s.rng.IntN(2))}
	calls[0].batch(increment, s.keysOfBothChildren("1/batch/"))
	calls[1].scan("1/scan/", scanned)
	calls[2].deleteRange("1/wipe/", deleted)
	s.await("each call has lost a response", func() bool { return !slices.ContainsFunc(calls, func(c *call) bool { return c.lost == 0 }) })
	return calls
}

// keysOfBothChildren returns sorted keys with the given prefix. Each of the split's two child shards owns half of
// them.
func (s *scene) keysOfBothChildren(prefix string) (keys []string) {
	for i := range callKeys {
		key := fmt.Sprint(prefix, i, "-", s.rng.IntN(100))
		for !inRange(s.pd.records[s.children[i%2]-1].Range, key) {
			key += "+"
		}
		keys = append(keys, key)
	}
	return keys
}

func (s *scene) awaitRoutes(calls []*call, shards ...ident.ShardID) {
	s.await(fmt.Sprintf("the calls are routed to %v", shards), func() bool {
		return !slices.ContainsFunc(calls, func(c *call) bool { return c.cache.Table().Routes()[0].Shard != shards[0] })
	})
}

// finishCalls completes the calls that startCalls has stalled by dropping their responses. It waits until the calls
// are routed to the given shards, and then lets the responses through. It returns when the calls are done.
func (s *scene) finishCalls(calls []*call, shards ...ident.ShardID) {
	s.awaitRoutes(calls, shards...)
	for _, c := range calls {
		c.responses = 10 * callKeys
	}
	s.await("the calls are done", func() bool { return !slices.ContainsFunc(calls, func(c *call) bool { return !c.done }) })
	rest := s.newCall(10 * callKeys)
	rest.scan("1/wipe/", nil)
	s.await("the deleted range is scanned", func() bool { return rest.done })
}

// call simulates a router that runs one batch, scan or range deletion.
type call struct {
	world   *World
	cache   routes.Cache
	session clientSession
	// responses is the number of responses that the call may still receive. All further responses are dropped, and
	// counted in "lost".
	responses, lost int
	done            bool
}

func (w *World) newCall(responses int) *call {
	w.sessions++
	c := &call{world: w, session: clientSession{client: w.sessions}, responses: responses}
	c.watchRoutes()
	return c
}

// watchRoutes periodically applies the driver's routing table to the call's cache of routes. The table can be older
// than the cache, because the call also learns of splits from the stores' errors. The run fails if the cache cannot
// cope with that.
func (c *call) watchRoutes() {
	w := c.world
	if c.done {
		return
	}
	if err := c.cache.Apply(proto.CloneOf(w.pd.newest().view.Routes(nil, w.wallTime()))); err != nil {
		w.fail("the driver's routes: %v", err)
	}
	w.after(w.between(10*millisecond, 100*millisecond), c.watchRoutes)
}

func (c *call) nextSession() *kvpb.Session {
	c.session.sequence++
	return &kvpb.Session{Client: c.session.client, Sequence: c.session.sequence, AnsweredBelow: c.session.sequence, FirstSentMs: c.world.clock()}
}

// send sends a request for the shard pin.Shard to random stores until one responds. The callback gets the response,
// or nil if other shards have replaced that shard in the routing table.
func (c *call) send(pin parts.Pin, request *kvpb.Request, then func(*kvpb.Response)) {
	w, route := c.world, pin.Route(c.cache.Table())
	if route == nil {
		then(nil)
		return
	}
	n, settled := pick(w, w.nodes...), false
	settle := func(r *kvpb.Response) {
		if settled {
			return
		}
		settled = true
		if c.accept(pin.Shard, r) {
			then(r)
			return
		}
		w.after(w.between(2*millisecond, 15*millisecond), func() { c.send(pin, request, then) })
	}
	w.after(100*millisecond, func() { settle(nil) })
	if !n.up() {
		return
	}
	sent := proto.CloneOf(request)
	sent.Id, sent.Target = 1, proto.CloneOf(route.Target)
	n.store.Submit(&store.Request{Call: sent, Respond: func(_ *store.Request, r *kvpb.Response) {
		r = proto.CloneOf(r)
		w.after(w.between(50*microsecond, 2*millisecond), func() { settle(r) })
	}})
	n.kick()
}

// accept reports whether a response is final, so that the request is not sent again. A nil response stands for a
// timeout. If the response says that the shard has split, accept adds the new shards to the routing table.
func (c *call) accept(from ident.ShardID, r *kvpb.Response) bool {
	switch d := r.GetError(); {
	case d.GetSuccessors() != nil:
		if err := c.cache.Split(from, d.Successors); err != nil {
			c.world.fail("a refusal: %v", err)
		}
	case r == nil, d != nil:
	case c.responses == 0:
		c.lost++
	default:
		c.responses--
		return true
	}
	return false
}

// begin creates an operation on a key, and tells the checker that the operation starts now.
func (c *call) begin(kind operationKind, key string) *operation {
	o := &operation{shard: targetShard, kind: kind, key: key, began: c.world.now}
	c.world.checker.noteBegin(o)
	return o
}

// batch puts or increments the keys. The checker verifies that each write takes effect once, and gets its own result.
func (c *call) batch(kind operationKind, keys []string) {
	var operations []*operation
	request := &kvpb.BatchWriteRequest{}
	for _, key := range keys {
		o := c.begin(kind, key)
		write := &kvpb.Write{Is: &kvpb.Write_Put{Put: o.request(nil).GetPut()}}
		if kind == increment {
			write.Is = &kvpb.Write_Increment{Increment: o.request(nil).GetIncrement()}
		}
		operations, request.Writes = append(operations, o), append(request.Writes, write)
	}
	c.sendParts(parts.NewBatch(request, 1<<20), c.nextSession(), operations)
}

func (c *call) sendParts(b *parts.Batch, session *kvpb.Session, operations []*operation) {
	if r := b.Response(); r != nil {
		c.endBatch(operations, r.GetBatchWrite().GetAnswers())
		return
	}
	for _, p := range b.Next(c.cache.Table()) {
		c.send(p.Pin, &kvpb.Request{Session: session, Call: &kvpb.Request_BatchWrite{BatchWrite: p.Request}}, func(r *kvpb.Response) {
			if r == nil {
				b.Moved(p, &parts.Doubt{Session: session})
			} else {
				b.Answered(p, r)
			}
			c.sendParts(b, session, operations)
		})
	}
}

func (c *call) endBatch(operations []*operation, answers []*kvpb.WriteAnswer) {
	c.done = true
	for i, o := range operations {
		o.ended, o.outcome = c.world.now, answered
		o.answer = &kvpb.Response{Answer: &kvpb.Response_Put{Put: answers[i].GetPut()}}
		if o.kind == increment {
			o.answer.Answer = &kvpb.Response_Increment{Increment: answers[i].GetIncrement()}
		}
		c.world.checker.checkEnd(o)
	}
}

// scan reads the keys with a prefix page by page. It fails the run unless it gets exactly the keys in "want", each
// once.
func (c *call) scan(prefix string, want []string) {
	var got []string
	var read func(hashes partition.Range, start []byte)
	open := 0
	read = func(hashes partition.Range, start []byte) {
		for _, piece := range parts.Divide(c.cache.Table(), hashes) {
			open++
			page := &kvpb.ScanPageRequest{Start: start, End: prefixEnd(prefix), Limit: callPage}
			c.send(piece.Pin, &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: page}}, func(r *kvpb.Response) {
				records := r.GetScanPage().GetRecords()
				switch {
				case r == nil:
					read(piece.Hashes, start)
				case r.GetScanPage().More:
					read(piece.Hashes, append(slices.Clone(r.GetScanPage().Last), 0))
				}
				for _, record := range piece.Own(records) {
					got = append(got, string(record.Key))
				}
				open--
				c.done = open == 0
				if slices.Sort(got); c.done && !slices.Equal(got, want) {
					c.world.fail("a scan across a split shows %q, and the keys are %q", got, want)
				}
			})
		}
	}
	read(partition.Whole, []byte(prefix))
}

// prefixEnd returns the exclusive upper bound of the keys with a prefix. The prefix must end in '/', which is the
// byte before '0'.
func prefixEnd(prefix string) []byte { return []byte(prefix[:len(prefix)-1] + "0") }

// deleteRange deletes the keys with a prefix, page by page. It fails the run unless the reported number of deletions
// is len(keys).
func (c *call) deleteRange(prefix string, keys []string) {
	for _, key := range keys {
		c.begin(remove, key).outcome = unknown // no response shows which records were deleted
	}
	d := parts.NewDeletion(partition.Whole, []byte(prefix))
	var step func(*kvpb.Session)
	step = func(session *kvpb.Session) {
		route, from := d.Next(c.cache.Table())
		page := &kvpb.DeletePageRequest{Start: from, End: prefixEnd(prefix), Limit: callPage}
		c.send(parts.PinOf(route), &kvpb.Request{Session: session, Call: &kvpb.Request_DeletePage{DeletePage: page}}, func(r *kvpb.Response) {
			if r == nil {
				step(session)
				return
			}
			d.Answered(route, r.GetDeletePage())
			c.done = d.Done()
			switch {
			case !c.done:
				step(c.nextSession())
			case d.Deleted() != uint64(len(keys)):
				c.world.fail("a range deletion across a split counts %d of %d keys", d.Deleted(), len(keys))
			}
		})
	}
	step(c.nextSession())
}
