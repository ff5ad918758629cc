package guard

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// A function runs with the rights of its caller, so the record of a namespace's libraries is no ordinary key (X55). FUNCTION
// writes it within a job, under the router's identity. Any other write must come from a restore, which passes two checks:
//
//   - Its user agent says that it restores. An application does not, so no name of a key makes it change the libraries.
//   - It has the rights of FUNCTION RESTORE, because any client could present that agent.

// DescribeLibraries names a namespace's libraries of functions for errors and the audit log.
func DescribeLibraries(n keyspace.Namespace) string {
	if n.IsRoot() {
		return "the libraries of the root"
	}
	return "the libraries of namespace " + n.Name
}

// libraryWrite is a write to the record of a namespace's libraries.
type libraryWrite struct {
	namespace keyspace.Namespace
	// index is the write's position in its batch.
	index int
}

// libraryWrites allocates only if it finds any.
func libraryWrites(r *kvpb.Request) (found []libraryWrite) {
	visitWrites(r, func(index int, key []byte) {
		if keyspace.Reserved(key) && functionkey.Is(key) {
			n, _, _ := keyspace.NamespaceOf(key)
			found = append(found, libraryWrite{n, index})
		}
	})
	return found
}

// visitWrites visits the keys that a request may write, in both branches of a transaction. The index is the position in a batch.
func visitWrites(r *kvpb.Request, visit func(index int, key []byte)) {
	switch request.KindOf(r) {
	case request.Write:
		visit(0, write.Of(r).Key)
	case request.BatchWrite:
		for i, w := range r.GetBatchWrite().GetWrites() {
			visit(i, write.Of(w).Key)
		}
	case request.Txn, request.LargeTxn:
		for key, written := range write.TxnKeys(request.TxnOf(r)) {
			if written {
				visit(0, key)
			}
		}
	default:
	}
}

// libraries refuses a request that writes the record of any libraries, unless it is part of a restore. A caller without
// access is left to the other checks. So is a Redis client, for which no database has the key.
func (k check) libraries(r *kvpb.Request) *kvpb.ErrorDetail {
	if k.caller.guard == nil || k.caller.addsPrefix() || k.err != nil || !k.state.policy.HasKeyspaces() {
		return nil
	}
	for _, w := range libraryWrites(r) {
		if !k.caller.restores {
			target := DescribeLibraries(w.namespace)
			d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "the key %q holds %s: change them with FUNCTION, or restore them with miructl; "+
				"to use a plain key of this name, name the namespace", functionkey.Of(w.namespace), target)
			return k.caller.refuse(k.view, causeRights, k.action, target, d)
		}
		if d := k.span(access.Write, spanOfNamespace(w.namespace)); d != nil {
			return d
		}
	}
	return nil
}

// spanOfNamespace returns all keys for the root, whose functions an administrator may call.
func spanOfNamespace(n keyspace.Namespace) Span {
	return Span{n.Prefix(), kvpb.PrefixEnd(n.Prefix())}
}

// AuthorizeLibraryCode refuses a caller that may not see the source of its namespace's libraries. The source belongs to
// no key, and may name or hold anything, so it needs the right to read all keys.
func (c *Caller) AuthorizeLibraryCode(action string) *kvpb.ErrorDetail {
	k := c.begin(action)
	return k.span(access.Read, spanOfNamespace(access.NamespaceOf(k.namespace)))
}

// sparesLibraries reports whether the deletion of a range must leave the libraries of a namespace. Nil stands for the root.
func (k check) sparesLibraries(n *pdpb.Namespace) bool {
	mayRestore := func(u *access.User) bool {
		return spanOfNamespace(access.NamespaceOf(n)).coveredBy(spansOf(u, access.Write))
	}
	return !n.GetRemoving() && (!k.caller.restores || !k.allows(mayRestore))
}

func spanOfLibraries(n *pdpb.Namespace) Span {
	key := functionkey.Of(access.NamespaceOf(n))
	return Span{key, slices.Concat(key, []byte{0})}
}

// AuditRestore returns a function that passes a request's response on. If the request is part of a restore, that function
// first records each change of libraries in the audit log.
func (c *Caller) AuditRestore(r *kvpb.Request, respond func(*kvpb.Response)) func(*kvpb.Response) {
	if !c.restores && c.writesFor == nil {
		return respond
	}
	writes := libraryWrites(r)
	if len(writes) == 0 {
		return respond
	}
	return func(response *kvpb.Response) {
		for _, w := range writes {
			cmp.Or(c.writesFor, c).Audit("restore_libraries", w.effect(response))
		}
		respond(response)
	}
}

// effect returns nil if the write is known to have changed nothing.
func (w libraryWrite) effect(response *kvpb.Response) *Effect {
	failure, result := response.GetError(), write.ResultOf(response)
	switch batch := response.GetBatchWrite(); {
	case batch.GetApplied():
		failure, result = batch.Answers[w.index].GetError(), write.ResultOf(batch.Answers[w.index])
	case response.GetTxn() != nil:
		result.Applied = response.GetTxn().Applied
	}
	switch {
	case failure != nil && failure.Kind != kvpb.Kind_KIND_REFUSED:
		return &Effect{Target: DescribeLibraries(w.namespace), Err: kvpb.Error(failure)}
	case !result.Applied || (result.Op == command.Delete && !result.Existed):
		return nil
	}
	return &Effect{Target: DescribeLibraries(w.namespace)}
}
