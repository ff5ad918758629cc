package resp

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// chain saves commits in a pipeline that alternates between jobs and other commands (X28).
//
// A batch of concurrent commands cannot keep a plain request and a job in order. Each switch between the two would
// therefore need a new batch, and another commit. A chain runs all its commands as jobs instead. The jobs pass
// through one queue, so they stay in order and can share a commit. There are three steps:
//
//  1. chain.begin starts to collect commands when such a switch has ended a short batch.
//  2. chain.execute runs the commands as jobs if there are enough switches, and writes their replies.
//  3. Commands that have not run go to the ordinary batch. This includes commands that were refused as jobs, so a
//     chain causes no extra errors for the client.
//
// The batch is empty while the chain has commands. The connection's goroutine owns the chain.
type chain struct {
	conn *conn
	// collecting is true while new commands are collected here in order to run them all as jobs. Otherwise they go to
	// the connection's ordinary batch.
	collecting bool
	// user is the user under which all the collected commands run. It is checked for each command, because a new
	// access policy can change a connection's user at any time.
	user   string
	links  []link
	growth batchGrowth
	// requests counts the store requests of all the collected commands. Their memory is reserved in Server.buffers.
	requests int
}

// link is one command of a chain. A chain is a series of pipelined commands that all run as jobs, so that they can
// share a commit.
type link struct {
	plan commandPlan
	call call
}

// follows reports whether to start a chain with the command p, which could not join the current batch. A chain runs a
// series of commands as jobs, so that they can share a commit. The result is true if the batch is short, and either
// the batch or p has a job.
func (ch *chain) follows(p *commandPlan) bool {
	b := ch.conn.batch
	hasJob := p.job != nil || b.tags.hasJobs
	return hasJob && b.used > 0 && b.used <= maxRequestsPerSwitch
}

// begin starts a chain. Jobs return no key versions, so no chain starts while the connection needs versions. CLIENT
// TRACKING needs them.
func (ch *chain) begin() {
	c := ch.conn
	ch.collecting = c.tracker == nil && !c.batch.order.inDoubt
	ch.user = c.caller.Name()
}

// add appends a command to the chain. If the command cannot join, add executes the chain and returns false. The caller
// must then add the command to the connection's ordinary batch.
func (ch *chain) add(p commandPlan, c call) bool {
	if ch.requests+len(p.requests) > window || len(ch.links) == maxBatchCalls {
		if ranAll := ch.execute(); ranAll {
			ch.begin()
		}
	}
	if !ch.collecting || !ch.admits(&p, c.cmd) || !ch.conn.server.buffers.TryAcquire(len(p.requests)*requestBytes) {
		ch.execute()
		return false
	}
	p.requests = slices.Clone(p.requests) // the planner reuses the slice
	ch.links = append(ch.links, link{p, c})
	ch.requests += len(p.requests)
	return true
}

// admits reports whether a command may join the chain. admits refuses any command that would have a different reply or
// effect as a job.
func (ch *chain) admits(p *commandPlan, cmd *command) bool {
	switch {
	case ch.conn.caller.Name() != ch.user, len(p.requests) > window, !ch.growth.admits(ch.conn.caller, p, len(ch.links) == 0):
		return false
	case p.job != nil, len(p.requests) == 0:
		return true
	// Do not run WATCH as a job. WATCH needs the versions of its keys, and a job does not return them. No other
	// command matches this case.
	case cmd.Plan == nil && !cmd.runsQueue:
		return false
	}
	var ops []*kvpb.TxnOp
	for _, req := range p.requests {
		switch txn := req.Request.GetTxn(); {
		case req.Known != nil:
		case req.Request.GetBatchWrite() != nil, len(txn.GetCompare()) > 0, req.OutsideLog():
			return false
		case txn != nil:
			ops = append(ops, txn.ThenOps...)
		default:
			ops = append(ops, write.ToTxn(req.Request))
		}
	}
	// Do not run a command as a job if that would change its keyspace events. A job commits only the final value of a
	// string, as one SET. That matters if the command writes a key twice, or edits a string as APPEND does.
	c := ch.conn
	return !overwrites(&kvpb.TxnRequest{ThenOps: ops}) &&
		(!slices.ContainsFunc(ops, execute.EditsString) || !c.server.eventClassesOf(c.namespace.Name).enabled())
}

// execute runs the collected commands as jobs, if that saves enough commits, and empties the chain. Any command that
// has not run moves to the connection's ordinary batch. The result is true if the chain has run and all its commands
// have been answered.
func (ch *chain) execute() (ranAll bool) {
	c, links, requests := ch.conn, ch.links, ch.requests
	*ch = chain{conn: c}
	defer c.server.buffers.Release(requests * requestBytes)
	if n := switchesOf(links, c.batch.order.on); n < minSwitches || requests > n*maxRequestsPerSwitch {
		for _, l := range links {
			ch.moveToBatch(l)
		}
		return false
	}
	began := time.Now()
	results := ch.run(links)
	ranAll = true
	for i, l := range links {
		if results[i].Ran {
			ch.answer(l, began, i == 0)
		} else {
			ranAll = ranAll && len(l.plan.requests) == 0
			ch.moveToBatch(l)
		}
		c.server.budget.Release(results[i].HeldBytes)
	}
	if ranAll {
		c.executeBatch()
	}
	return ranAll
}

func (ch *chain) moveToBatch(l link) {
	if c := ch.conn; !c.batch.add(l.plan, l.call) {
		c.executeBatch()
		c.batch.add(l.plan, l.call)
	}
}

// answer writes the reply to one command of a chain. It passes the reply through the connection's batch, which updates
// the statistics and SLOWLOG. The chain is timed as a whole, so SLOWLOG records only its first command.
func (ch *chain) answer(l link, began time.Time, first bool) {
	c, b := ch.conn, ch.conn.batch
	c.executeBatch()
	l.plan.group = nil
	for i := range l.plan.requests {
		r := b.push(l.plan.request(i))
		r.slot.response.Store(r.slot.Known)
		b.refs = append(b.refs, r)
	}
	b.calls = append(b.calls, l.call)
	b.begun, b.waited = b.used, first
	// A zero count keeps the batch from adjusting its limit on writes that return values, such as GETDEL. The
	// adjustment needs the sizes of the responses, which were not recorded here.
	b.returning.count = 0
	b.writeReplies(&c.writer, began)
}

// switchesOf estimates how often a series of commands alternates between jobs and other commands. For example, EVAL,
// SET, EVAL has two switches. To keep the commands in order, each switch normally starts a new batch with its own
// commit. In an ordered pipeline, so does a job that goes to another queue than the one before it.
func switchesOf(links []link, ordered bool) (n int) {
	var last *commandPlan
	for i := range links {
		p := &links[i].plan
		if len(p.requests) == 0 {
			continue
		}
		if last != nil && (!sameKind(last, p) || (ordered && changesQueue(last, p))) {
			n++
		}
		last = p
	}
	return n
}

func sameKind(a, b *commandPlan) bool {
	if a.job == nil || b.job == nil {
		return a.job == b.job
	}
	return a.job.Exclusive() == b.job.Exclusive() && a.job.DeclaresKeys() == b.job.DeclaresKeys()
}

func changesQueue(a, b *commandPlan) bool {
	return b.job != nil && !b.job.Exclusive() && partition.Of(a.requests[0].Key) != partition.Of(b.requests[0].Key)
}

// run executes the given pipelined commands as jobs, in order. The result says which commands were executed. Each
// response is saved in KeyRequest.Known, so that chain.answer can write the reply later.
func (ch *chain) run(links []link) []execute.Link {
	c, all := ch.conn, make([]execute.Link, len(links))
	for i, l := range links {
		if j := l.plan.job; j != nil {
			l.call.describeTo(j)
			all[i].Function = j.Prepare(makeKnown(&l.plan.requests[0]))
			continue
		}
		for n := range l.plan.requests {
			if req := &l.plan.requests[n]; req.Known == nil {
				all[i].Requests = append(all[i].Requests, execute.Request{Request: req.Request, Respond: makeKnown(req)})
			}
		}
	}
	c.flush() // send the replies of the previous batch before waiting
	c.server.executor.RunChain(c.batch.client, &c.server.budget, all)
	return all
}

func makeKnown(req *commands.KeyRequest) func(*kvpb.Response) {
	return func(r *kvpb.Response) { req.Known = r }
}
