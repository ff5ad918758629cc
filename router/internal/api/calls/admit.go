package calls

import (
	"cmp"
	"context"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Row describes one kind of call, whose message has the type M. Only Action is required.
//
// [Row.Admit] takes these steps, and returns the first refusal:
//
//  1. namespace: Scope
//  2. the call's own checks: Prepare
//  3. shutdown: WhileStopping
//  4. rights: Administers and Ranges
//  5. rate and memory: Cost
//
// [Call.Done] then frees the memory and writes the line of Audit. The dispatcher refuses a caller that no row has
// admitted. It checks the rights and the quotas of data for the keys of each request, so a row needs Ranges only for keys
// that the dispatcher does not see, or that must all be allowed before the first request starts.
//
// A stream is admitted when it opens, and again for each message that it receives. It charges what it sends with
// guard.Caller.ChargeResponse.
type Row[M any] struct {
	// Action names the call in the audit log.
	Action string
	Scope  Scope
	// Prepare validates the message, and may add the prefix of Call.Keys to its keys.
	Prepare func(Call, M) *kvpb.ErrorDetail
	// WhileStopping admits the call even while the router stops.
	WhileStopping bool
	// Administers demands the right to administer the cluster.
	Administers bool
	// Ranges returns the keys that the call needs rights for. With protocol.ByLogin they are the client's keys, and the
	// grants of database 0 apply. Otherwise they are full keys. If the protocol has Records, only a row with this function
	// lets a user reach them.
	Ranges func(M) []Range
	// Cost runs only if a quota or a budget applies. The rate also counts a call that steps 2 to 4 have refused, because
	// that has cost the router as much. Without the function, the call is free.
	Cost func(M) Cost
	// Audit describes what the call has done, or returns nil if that needs no line.
	Audit func(M) *guard.Effect
}

// Scope says which keys a call can concern.
type Scope uint8

const (
	// InNamespace is for calls with keys of the client's namespace.
	InNamespace Scope = iota
	// WholeCluster refuses a client that has selected a namespace or a database.
	WholeCluster
	// Anywhere needs valid credentials, and ignores what the client has selected.
	Anywhere
)

// Range is a range of keys, and the right that a call needs on it.
type Range = guard.Range

// Cost is what a call counts towards the quotas of requests and bytes. It counts as at least one request.
type Cost struct {
	Requests, Bytes int
	// Action replaces Row.Action in the audit line of a refusal, unless it is empty.
	Action string
	// IsRenewal says that the call renews a lease or a lock, which has a bound of its own in place of the quotas.
	IsRenewal bool
	// Share is the tenant's part of Runner.Held. A protocol with that budget must set it.
	Share *budget.Share
	// PartBytes is the memory of the call's operations, which counts towards Runner.Held and towards no quota.
	PartBytes int
}

// HeldBytes returns what the call takes of Runner.Held.
func (c Cost) HeldBytes() int { return budget.Cost(c.Bytes) + budget.Cost(c.PartBytes) }

// Call is an admitted call. If its row has Audit or its Runner has Held, it must end with [Call.Done].
type Call struct {
	// Context is for the dispatcher, and has Caller.
	Context context.Context
	Caller  *guard.Caller
	// Keys translates the keys of a client that has selected a namespace or database by request. Nil changes no key.
	Keys *plainkeys.Keyspace
	// Refusal is set by [Row.Select] if the namespace cannot be used.
	Refusal *kvpb.ErrorDetail

	runner    *Runner
	share     *budget.Share
	heldBytes int
	audit     func(error)
}

// Admit decides whether a call may run. The context must have the caller of [Port.Identify]. A refused call needs no
// [Call.Done].
func (row *Row[M]) Admit(ctx context.Context, r *Runner, m M) (Call, *kvpb.ErrorDetail) {
	return row.AdmitSelected(row.Select(ctx, r, Call{}), m)
}

// Select is the first step of [Row.Admit], for a call that must know its namespace before the others. It waits while the
// namespace switches its layout. The requests of one batch wait only once, because each passes the previous result.
func (row *Row[M]) Select(ctx context.Context, r *Runner, previous Call) Call {
	c := Call{Context: ctx, Caller: guard.From(ctx), runner: r}
	if row.Scope == Anywhere || c.Caller.Protocol().Selects == protocol.ByLogin {
		c.Refusal = c.Caller.Authenticate(row.Action, "")
		return c
	}
	if row.Scope == InNamespace {
		c.Context = guard.SelectOwn(ctx)
		c.Caller = guard.From(c.Context)
	}
	if c.Caller == previous.Caller {
		return previous
	}
	c.Keys, c.Refusal = c.Caller.Keyspace(ctx, row.Action)
	if row.Scope == WholeCluster && c.Keys != nil {
		c.Refusal = kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED,
			"%s concerns the whole cluster: use a client without a namespace and a database", row.Action)
	}
	return c
}

// AdmitSelected takes the remaining steps of [Row.Admit] for a result of [Row.Select].
func (row *Row[M]) AdmitSelected(c Call, m M) (Call, *kvpb.ErrorDetail) {
	if row.Audit != nil {
		c.audit = row.auditor(c.Caller, m)
	}
	d := c.Refusal
	if d == nil {
		d = cmp.Or(row.check(c, m), row.charge(c, m))
	}
	if d == nil && row.Cost != nil && c.runner.Held != nil {
		d = c.hold(row.Cost(m))
	}
	if d != nil {
		c.Done(kvpb.Error(d))
		return Call{}, d
	}
	c.Caller.MarkAdmitted()
	return c, nil
}

func (row *Row[M]) check(c Call, m M) (d *kvpb.ErrorDetail) {
	if row.Prepare != nil {
		d = row.Prepare(c, m)
	}
	if d == nil && !row.WhileStopping {
		d = c.runner.CheckServing()
	}
	if d == nil && row.Administers {
		d = c.Caller.AuthorizeAdmin(row.Action)
	}
	if d != nil || row.Ranges == nil {
		return d
	}
	if d := c.Caller.AuthorizeRanges(row.Action, row.Ranges(m)); d != nil {
		return d
	}
	c.Caller.GrantRecords()
	return nil
}

func (row *Row[M]) charge(c Call, m M) *kvpb.ErrorDetail {
	if row.Cost == nil {
		return nil
	}
	return c.Caller.ChargeCall(func() (string, int, int, bool) {
		cost := row.Cost(m)
		return cmp.Or(cost.Action, row.Action), cost.Requests, cost.Bytes, cost.IsRenewal
	})
}

// hold counts the request against Runner.Held until [Call.Done].
func (c *Call) hold(of Cost) *kvpb.ErrorDetail {
	held, cost := c.runner.Held, of.HeldBytes()
	if !held.TryAcquireFor(of.Share, cost) {
		return c.runner.Dispatcher.Reject(dispatch.CauseReceiving, dispatch.SlowRetryMS,
			"running %s calls hold their namespace's share of %d MiB, this router's maximum%s: run fewer at once",
			c.Caller.Protocol().Title, held.Limit()>>20, held.Explain())
	}
	c.share, c.heldBytes = of.Share, cost
	return nil
}

// Done ends the call with its result. Further calls do nothing.
func (c *Call) Done(err error) {
	if c.heldBytes > 0 {
		c.runner.Held.ReleaseFor(c.share, c.heldBytes)
	}
	if c.audit != nil {
		c.audit(err)
	}
	c.heldBytes, c.audit = 0, nil
}

// auditor leaves out a call that has failed for lack of credentials, permissions or quota. The guard records such
// refusals, at a limited rate.
func (row *Row[M]) auditor(caller *guard.Caller, m M) func(error) {
	action, describe := row.Action, row.Audit
	return func(err error) {
		reason := kvpb.DetailOf(err).GetReason()
		if reason == kvpb.Reason_REASON_PERMISSION_DENIED || reason == kvpb.Reason_REASON_QUOTA_EXCEEDED || (err != nil && caller.Err() != nil) {
			return
		}
		if effect := describe(m); effect != nil {
			effect.Err = err
			caller.Audit(action, effect)
		}
	}
}
