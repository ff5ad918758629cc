package guard

import (
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The records of an etcd refer to each other, so a put or deletion of one would damage it. Apart from etcd's own command, only a
// restore, a standby and the removal of the namespace may write them. A restore needs no exception: it writes before the
// namespace exists, or through a gate.

func servesEtcd(n *pdpb.Namespace) bool { return n.GetEtcd() && !n.Removing }

// protectsEtcd reports whether the namespace, which may be nil, has records that the caller's deletion of a range must leave.
// That of miructl takes them, because this router may not know yet that the namespace is being removed.
func (c *Caller) protectsEtcd(n *pdpb.Namespace) bool { return servesEtcd(n) && !c.derivesKeys }

// WithoutEtcd cuts the records of the caller's etcd, if it has one, out of spans.
func (c *Caller) WithoutEtcd(spans []Span) []Span {
	n, _ := c.Namespace()
	if !n.Etcd {
		return spans
	}
	records := spanOfEtcd(n.Name)
	return append(Span{End: records.Start}.Within(spans), Span{Start: records.End}.Within(spans)...)
}

// etcdRecords refuses a request that writes a record of an etcd. A caller without access is left to the other checks. So is one
// whose protocol adds the prefix: no Redis database has such a key, and an etcd's client sends only the command.
func (k check) etcdRecords(r *kvpb.Request) (d *kvpb.ErrorDetail) {
	if k.caller.guard == nil || k.caller.addsPrefix() || k.err != nil {
		return nil
	}
	visitWrites(r, func(_ int, key []byte) {
		if _, _, ok := keyspace.CutEtcd(key); !ok || d != nil {
			return
		}
		if n, _, _ := keyspace.NamespaceOf(key); servesEtcd(k.state.policy.Namespace(n.Name)) {
			d = k.refuseEtcdRecords(n.Name, describeKey(key))
		}
	})
	return d
}

func (k check) refuseEtcdRecords(namespace, target string) *kvpb.ErrorDetail {
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "the etcd in namespace %s owns %s: change it through etcd's API, "+
		"or use miructl backup restore --replace or namespace rm", namespace, target)
	return k.caller.refuse(k.view, causeRights, k.action, target, d)
}

func spanOfEtcd(name string) Span { return Span(keyspace.WithPrefix(keyspace.EtcdPrefix(name))) }

// etcdSpan refuses the deletion of a range that has nothing but records of an etcd.
func (k check) etcdSpan(s Span) *kvpb.ErrorDetail {
	n, _, _ := keyspace.NamespaceOf(s.Start)
	if k.caller.guard == nil || !n.OneShard() || !s.coveredBy([]Span{spanOfEtcd(n.Name)}) || !k.caller.protectsEtcd(k.state.policy.Namespace(n.Name)) {
		return nil
	}
	return k.refuseEtcdRecords(n.Name, s.String())
}

// GrantRecords lets a call use the records of its protocol in its namespace. Only calls.Row calls it, once the call has the
// rights for its keys.
func (c *Caller) GrantRecords() { c.hasRecords.Store(c.protocol.Records != nil) }

func (k check) ownsRecords(s Span) bool {
	return k.err == nil && k.namespace != nil && k.caller.hasRecords.Load() &&
		s.coveredBy([]Span{Span(keyspace.WithPrefix(k.caller.protocol.Records(k.namespace.Name)))})
}
