package guard

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Authorize checks that the caller has permission for everything in a request, and that the quotas on keys and
// storage allow it. It uses up no quota, so a request may be checked twice.
func (c *Caller) Authorize(action string, r *kvpb.Request) *kvpb.ErrorDetail {
	return c.AuthorizePart(action, r, Part{})
}

// AuthorizePart is like Authorize, but for a request that is only one part of a script or command. The argument
// "part" gives the quota check more context. For example, it can say that the request only moves data between keys,
// which is allowed even if the quota is used up.
func (c *Caller) AuthorizePart(action string, r *kvpb.Request, part Part) *kvpb.ErrorDetail {
	k := c.begin(action)
	k.part = part
	if d := cmp.Or(k.libraries(r), k.etcdRecords(r)); d != nil {
		return d
	}
	if k.err == nil && k.user == nil && len(k.accounts) == 0 {
		return k.refuseRestoring()
	}
	if d := rightsByKind[request.KindOf(r)](k, r); d != nil {
		return d
	}
	return k.session(r.Session)
}

// AuthorizeReads refuses unless the caller may read all the keys.
func (c *Caller) AuthorizeReads(action string, keys [][]byte) *kvpb.ErrorDetail {
	k := c.begin(action)
	for _, key := range keys {
		if d := k.key(access.Read, key); d != nil {
			return d
		}
	}
	return c.Authenticate(action, "")
}

// AuthorizeDeclared checks the keys that a script declares. For each key, the caller needs either read or write
// permission.
func (c *Caller) AuthorizeDeclared(action string, keys [][]byte) *kvpb.ErrorDetail {
	k := c.begin(action)
	for _, key := range keys {
		if !k.allows(func(u *access.User) bool { return u.Key(access.Read, key) || u.Key(access.Write, key) }) {
			return k.denyKey(access.Read, key)
		}
	}
	return nil
}

// AuthorizeSpan checks that the caller has the permission "need" for the whole key range s, including keys that do
// not exist yet. Otherwise it returns a refusal.
func (c *Caller) AuthorizeSpan(action string, need access.Right, s Span) *kvpb.ErrorDetail {
	return c.begin(action).span(need, s)
}

// AuthorizeAdmin refuses a caller that does not administer the cluster.
func (c *Caller) AuthorizeAdmin(action string) *kvpb.ErrorDetail {
	k := c.begin(action)
	// Some administrative calls read or write any key. Redis's, such as SCRIPT FLUSH, do not.
	if k.allows((*access.User).Administers) && (!k.onlyConfined() || c.addsPrefix()) {
		return nil
	}
	return k.deny(access.Admin, "the cluster")
}

// AuthorizeChannel refuses unless the caller may subscribe (Read) or publish (Write) to a
// channel, or to all channels with a prefix.
func (c *Caller) AuthorizeChannel(action string, need access.Right, name []byte, isPrefix bool) *kvpb.ErrorDetail {
	switch k := c.begin(action); {
	case isPrefix && !k.allows(func(u *access.User) bool { return u.ChannelPrefix(need, name) }):
		return k.denyChannel(need, "all channels with prefix", name)
	case !k.allows(func(u *access.User) bool { return u.Channel(need, name) }):
		return k.denyChannel(need, "channel", name)
	}
	return nil
}

// MayReceive reports whether the caller may see a Pub/Sub channel and its messages. A denial is neither counted nor
// logged.
func (c *Caller) MayReceive(channel []byte) bool {
	return c.current().allows(func(u *access.User) bool { return u.Channel(access.Read, channel) })
}

// MayReceiveAll is [Caller.MayReceive] for all channels with a prefix.
func (c *Caller) MayReceiveAll(prefix []byte) bool {
	return c.current().allows(func(u *access.User) bool { return u.ChannelPrefix(access.Read, prefix) })
}

// Readable returns the key ranges that the caller may read, in key order. It returns an error if the caller may not
// read any key.
func (c *Caller) Readable(action string) ([]Span, *kvpb.ErrorDetail) {
	k := c.begin(action)
	if d := k.refuseRestoring(); d != nil {
		return nil, d
	}
	if k.allows(func(u *access.User) bool { return u.Prefix(access.Read, nil) }) {
		return []Span{{}}, nil
	}
	if k.err == nil {
		if spans := spansOf(k.user, access.Read); len(spans) > 0 {
			return spans, nil
		}
	}
	return nil, k.deny(access.Read, "some keys")
}

func (v *view) allows(has func(*access.User) bool) bool {
	return v.err == nil && (v.user == nil || has(v.user))
}

// A check holds the inputs of one permission check: the caller, its current permissions, and the action that it wants
// to perform.
type check struct {
	*view
	caller *Caller
	action string
	part   Part
}

func (c *Caller) begin(action string) check {
	return check{view: c.current(), caller: c, action: action}
}

// rightsByKind holds the permission check for each kind of request. A test fails if a kind is missing.
var rightsByKind = [request.NumKinds]func(check, *kvpb.Request) *kvpb.ErrorDetail{
	request.Unknown: func(check, *kvpb.Request) *kvpb.ErrorDetail { return refuseUnknown() },
	request.Get: func(k check, r *kvpb.Request) *kvpb.ErrorDetail {
		return k.key(access.Read, r.GetGet().GetKey())
	},
	request.Write:      func(k check, r *kvpb.Request) *kvpb.ErrorDetail { return k.write(r) },
	request.BatchWrite: func(k check, r *kvpb.Request) *kvpb.ErrorDetail { return k.batch(r.GetBatchWrite()) },
	request.Txn:        func(k check, r *kvpb.Request) *kvpb.ErrorDetail { return k.txn(r.GetTxn()) },
	request.ScanPage: func(k check, r *kvpb.Request) *kvpb.ErrorDetail {
		return k.span(access.Read, Span{r.GetScanPage().GetStart(), r.GetScanPage().GetEnd()})
	},
	request.CutStep: func(k check, _ *kvpb.Request) *kvpb.ErrorDetail { return k.span(access.Admin, Span{}) },
	request.PinPage: func(k check, r *kvpb.Request) *kvpb.ErrorDetail {
		page := r.GetPinPage().GetPage()
		return k.span(access.Read, Span{page.GetStart(), page.GetEnd()})
	},
	request.PinGet: func(k check, r *kvpb.Request) *kvpb.ErrorDetail {
		return k.key(access.Read, r.GetPinGet().GetGet().GetKey())
	},
	request.Evict:      administersAllKeys,
	request.SetGate:    administersAllKeys,
	request.SetFreeze:  administersAllKeys,
	request.SetMode:    administersAllKeys,
	request.Counters:   administersAllKeys,
	request.FetchNodes: readsItsKey,
	request.Wait:       readsItsKey,
	request.DeletePage: func(k check, r *kvpb.Request) *kvpb.ErrorDetail {
		return k.span(access.Admin, Span{r.GetDeletePage().GetStart(), r.GetDeletePage().GetEnd()})
	},
	request.FeedPage: func(k check, _ *kvpb.Request) *kvpb.ErrorDetail { return k.span(access.Read, Span{}) },
	request.LargeTxn: func(k check, r *kvpb.Request) *kvpb.ErrorDetail { return k.txn(r.GetLargeTxn().GetTxn()) },
	request.Fetch: func(k check, r *kvpb.Request) *kvpb.ErrorDetail {
		return k.caller.AuthorizeReads(k.action, r.GetFetch().GetKeys())
	},
	// Only administrators may send the internal steps of a transaction directly. Ordinary users do not need to: the
	// router checks their whole transaction, and sends its steps under its own identity (X21).
	request.TxnPrepare: administersAllKeys,
	request.TxnDecide:  administersAllKeys,
	request.TxnFinish:  administersAllKeys,
	request.TxnAbort:   administersAllKeys,
	request.TxnForget:  administersAllKeys,
	request.OpenTxns:   administersAllKeys,
}

func readsItsKey(k check, r *kvpb.Request) *kvpb.ErrorDetail {
	return k.key(access.Read, request.Key(r))
}

func administersAllKeys(k check, _ *kvpb.Request) *kvpb.ErrorDetail {
	return k.span(access.Admin, Span{})
}

func refuseUnknown() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "this router knows no right that allows this kind of request")
}

func (k check) batch(b *kvpb.BatchWriteRequest) *kvpb.ErrorDetail {
	for _, w := range b.GetWrites() {
		if d := k.write(w); d != nil {
			return d
		}
	}
	return nil
}

// txn checks the permissions for a transaction. It checks both branches, because only the shard knows which branch
// will run.
func (k check) txn(t *kvpb.TxnRequest) (d *kvpb.ErrorDetail) {
	for _, compare := range t.GetCompare() {
		if r := compare.GetRange(); r != nil {
			start, end := write.Bounds(r)
			d = k.span(access.Read, Span{start, end}) // The records lie within it.
		} else {
			d = k.key(access.Read, compare.GetKey())
		}
		if d != nil {
			return d
		}
	}
	for _, op := range slices.Concat(t.GetThenOps(), t.GetElseOps()) {
		if get := op.GetGet(); get != nil {
			d = k.key(access.Read, get.Key)
		} else {
			d = k.write(op.GetWrite())
		}
		if d != nil {
			return d
		}
	}
	return nil
}

func (k check) write(call write.Call) *kvpb.ErrorDetail {
	w := write.Of(call)
	if w.Op == 0 {
		return refuseUnknown()
	}
	need := access.Write
	if reveals(&w) {
		need |= access.Read
	}
	if d := k.key(need, w.Key); d != nil || len(k.accounts) == 0 {
		return d
	}
	return k.roomFor(&w)
}

// reveals reports whether a write's result can tell the client something about the stored value. Such a write also
// needs read permission. For example, an increment returns the new value, and a conditional write shows whether its
// condition held. Any kind of write that is not listed here counts as revealing.
func reveals(w *write.Write) bool {
	switch w.Op {
	case command.Put, command.Delete, command.Append, command.SetRange, command.Expire:
		return w.ReturnPrevious || w.Condition != nil
	case command.Collection:
		code := collection.CodeOf(w.Value)
		return !code.Known() || code.Reads() || w.Condition != nil
	default:
		return true
	}
}

func (k check) key(need access.Right, key []byte) *kvpb.ErrorDetail {
	if k.allows(func(u *access.User) bool { return u.Key(need, key) }) || k.ownsRecords(Span{key, append(slices.Clip(key), 0)}) {
		return k.refuseRestoring()
	}
	if k.forgotSelection(key) {
		return k.refuseWithoutSelection(describeKey(key))
	}
	return k.denyKey(need, key)
}

func (k check) span(need access.Right, s Span) *kvpb.ErrorDetail {
	if k.allows(func(u *access.User) bool { return s.coveredBy(spansOf(u, need)) }) || k.ownsRecords(s) {
		return k.refuseRestoring()
	}
	if hasLeft(k.namespace, s.Start) {
		return otherLayout(k.namespace)
	}
	if k.forgotSelection(s.Start) {
		return k.refuseWithoutSelection(s.String())
	}
	start, end := k.keys.PlainRange(s.Start, s.End)
	return k.denyShowing(need, s.String(), Span{start, end}.String())
}

// This check refuses a session whose client ID is too small to be random. Another user could guess such an ID, and
// send a write with it. The shard would mistake that write for a retry, and reveal the result of the original write.
//
// Mixing the user's name into the ID would not be safe either. A new access policy can change a client's user between
// two attempts. The retry would then have another ID, and the write would be applied twice.
func (k check) session(s *kvpb.Session) *kvpb.ErrorDetail {
	if id := s.GetClient(); !k.authenticated() || id == 0 || id > math.MaxUint32 {
		return nil
	}
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "other users could guess the session's client ID: draw all its 64 bits at random")
}

// denyKey returns the permission error for a key. The error shows the key as the client sent it. The audit log gets
// the full key, including any prefix of its namespace and database.
func (k check) denyKey(need access.Right, full []byte) *kvpb.ErrorDetail {
	if hasLeft(k.namespace, full) {
		return otherLayout(k.namespace)
	}
	_, sent, ok := access.NamespaceOf(k.namespace).Split(full)
	if !ok || !k.caller.addsPrefix() {
		sent = k.keys.PlainKey(full)
	}
	return k.denyShowing(need, describeKey(full), describeKey(sent))
}

func (k check) denyChannel(need access.Right, kind string, full []byte) *kvpb.ErrorDetail {
	sent, ok := access.NamespaceOf(k.namespace).Cut(full)
	if !ok {
		sent = full
	}
	return k.denyShowing(need, fmt.Sprintf("%s %.64q", kind, full), fmt.Sprintf("%s %.64q", kind, sent))
}

func (k check) deny(need access.Right, target string) *kvpb.ErrorDetail {
	return k.denyShowing(need, target, target)
}

func (k check) denyShowing(need access.Right, target, shown string) *kvpb.ErrorDetail {
	if k.err != nil {
		return k.caller.refuseCaller(k.view, k.action, target)
	}
	if k.onlyConfined() {
		return k.refuseOutside(target, shown)
	}
	// The message leaves out k.action, which often names an internal step rather than the user's command. The audit
	// log does record it.
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "user %s has no permissions for this request: it needs %v on %s", k.login.User, need, shown)
	return k.caller.refuse(k.view, causeRights, k.action, target, d)
}

func describeKey(key []byte) string { return fmt.Sprintf("key %.64q", key) }
