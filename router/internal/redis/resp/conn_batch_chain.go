package resp

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/shard/write"
)

// chain lets a pipeline that alternates between jobs and other commands share commits (X28).
//
// A batch cannot order a request with a job, so each switch between the two would cost a commit. A chain runs all its
// commands as jobs instead, which follow each other through one queue. It has three steps:
//
//  1. The method begin starts to collect commands when such a switch has ended a short batch.
//  2. The method execute passes the commands to execute.Executor.RunChain, if they switch often enough for that to
//     pay.
//  3. The same method writes the replies of the commands that have run. The other commands go to the batch, as if
//     there had been no chain. So a client never sees a refusal that its command got only because it ran as a job.
//
// The batch is empty while the chain has commands. The connection's goroutine owns the chain.
type chain struct {
	conn *conn
	// collecting is set while new commands go to the chain instead of the batch.
	collecting bool
	// user is the user of all commands in the chain. A new access policy can change a connection's user between two
	// commands.
	user   string
	links  []link
	growth batchGrowth
	// requests counts the requests of all commands in the chain. Their memory is charged to Server.buffers.
	requests int
}

// link is one command of a chain.
type link struct {
	plan commandPlan
	call call
}

// follows reports whether a chain should begin with this command, which could not join the current batch.
func (ch *chain) follows(p *commandPlan) bool {
	b := ch.conn.batch
	hasJob := p.job != nil || b.tags.hasJobs
	return hasJob && b.used > 0 && b.used <= maxRequestsPerSwitch
}

// begin starts to collect commands for the chain. It does not do so if the connection needs the versions of keys,
// which the responses inside a job lack.
func (ch *chain) begin() {
	c := ch.conn
	ch.collecting = c.tracker == nil && c.batch.observe == nil && !c.batch.order.inDoubt && !c.server.runner.Confined()
	ch.user = c.caller.Name()
}

// add appends a command. If it returns false, the chain has ended, and the command belongs in the batch.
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

// admits reports whether a command has the same reply and effects in a job as in the batch.
func (ch *chain) admits(p *commandPlan, cmd *command) bool {
	switch {
	case ch.conn.caller.Name() != ch.user, len(p.requests) > window, !ch.growth.admits(ch.conn.caller, p, len(ch.links) == 0):
		return false
	case p.job != nil, len(p.requests) == 0:
		return true
	case cmd.Plan == nil && !cmd.runsQueue: // WATCH needs the versions of keys, which a job does not return
		return false
	}
	var ops []*kvpb.TxnOp
	for _, req := range p.requests {
		switch txn := req.Request.GetTxn(); {
		case req.Known != nil:
		case req.Request.GetBatchWrite() != nil, len(txn.GetCompare()) > 0:
			return false
		case txn != nil:
			ops = append(ops, txn.ThenOps...)
		default:
			ops = append(ops, write.ToTxn(req.Request))
		}
	}
	// A job commits only the last value of a string, as a SET. Keyspace events would thus differ for a command that
	// writes a key twice or edits a string, so such a command stays out of the chain.
	c := ch.conn
	return !overwrites(&kvpb.TxnRequest{ThenOps: ops}) &&
		(!slices.ContainsFunc(ops, execute.EditsString) || !c.server.eventClassesOf(c.namespace.Name).enabled())
}

// execute ends the chain, and reports whether all its commands have run. The commands that have not run are moved to
// the batch.
func (ch *chain) execute() (ranAll bool) {
	c, links, requests := ch.conn, ch.links, ch.requests
	*ch = chain{conn: c}
	defer c.server.buffers.Release(requests * requestBytes)
	if n := switchesOf(links); n < minSwitches || requests > n*maxRequestsPerSwitch {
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

// answer writes the reply of a command that has run in the chain. The reply goes through the batch, which counts and
// records each reply. The time waited is attributed only to the chain's first command.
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
	// Keep b.returning from adapting its limit to this batch, because these slots have not recorded the size of their
	// responses.
	b.returning.count = 0
	b.writeReplies(&c.writer, began)
}

// switchesOf estimates how often a sequence of commands switches between jobs and other commands. Without a chain,
// each switch would end a batch.
func switchesOf(links []link) (n int) {
	var last *commandPlan
	for i := range links {
		p := &links[i].plan
		if len(p.requests) == 0 {
			continue
		}
		if last != nil && !sameKind(last, p) {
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

// run runs the chain's commands as jobs. For each command that has run, it stores the responses in the Known fields
// of the command's requests.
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
