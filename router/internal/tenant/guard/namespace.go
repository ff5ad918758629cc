package guard

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ErrNoNamespace is the error for a caller whose default namespace does not exist. Such a caller must not fall back
// to the root namespace.
var ErrNoNamespace = errors.New("does not exist")

// Namespace describes the namespace in which a caller works. The zero value is the root namespace.
type Namespace struct {
	keyspace.Namespace
	// ID distinguishes the namespace from a removed one that had the same name.
	ID uint64
	// ConcurrentPipelines lets pipelined Redis commands on different keys overtake each other. RedisCluster
	// makes routers appear as a Redis Cluster to the namespace's clients.
	ConcurrentPipelines, RedisCluster bool
	// Etcd says that the namespace serves etcd's API.
	Etcd bool
}

// NamespaceOf converts a namespace's record to a Namespace. A nil record stands for the root namespace.
func NamespaceOf(record *pdpb.Namespace) Namespace {
	return Namespace{access.NamespaceOf(record), record.GetId(), access.HasConcurrentPipelines(record), record.GetRedisCluster(), record.GetEtcd()}
}

// SetDefaultNamespace sets the namespace that the caller uses if neither its user nor its token names a namespace. It
// must be called before the caller's first check.
func (c *Caller) SetDefaultNamespace(name string) { c.defaultNamespace = name }

// Namespace returns the caller's namespace, which a login or a new access policy can change. The second result is
// false while the caller has no access at all. The result is cached, so the call is cheap and does not allocate.
func (c *Caller) Namespace() (Namespace, bool) {
	v := c.current()
	return NamespaceOf(v.namespace), v.err == nil
}

// FullSpan converts a range of the client's keys to full keys, if its protocol selects by login. They are then keys of
// database 0. The ranges of other protocols have their prefix already.
func (c *Caller) FullSpan(s Span) Span {
	namespace, _ := c.Namespace()
	if !c.addsPrefix() || namespace.IsRoot() {
		return s
	}
	db := namespace.Database(0)
	if len(s.End) == 0 {
		return Span{db.Key(s.Start), kvpb.PrefixEnd(db.Prefix())}
	}
	return Span{db.Key(s.Start), db.Key(s.End)}
}

// HasKeyspaces reports whether the cluster has enabled databases and namespaces, by reserving key prefixes for them.
// Until it has, every key belongs to database 0 of the root namespace, whatever its prefix.
func (g *Guard) HasKeyspaces() bool {
	p := g.Policy()
	return p != nil && p.HasKeyspaces()
}

// SetBlockingKey records why databases and namespaces cannot be enabled yet. They need reserved key prefixes, and the
// given key already uses one of those prefixes. Pass nil if no key is in the way.
func (g *Guard) SetBlockingKey(key []byte) { g.blockingKey.Store(&key) }

// AuthorizeDatabases returns an error unless databases other than 0 are enabled. They cannot be enabled while an
// existing key begins with a prefix that is reserved for them. The error then names that key, if the caller may read
// it.
func (c *Caller) AuthorizeDatabases(action string) *kvpb.ErrorDetail {
	v := c.current()
	switch {
	case v.err != nil:
		return c.refuseCaller(v, action, "")
	case c.guard == nil || v.state.policy.HasKeyspaces():
		return nil
	}
	key := c.guard.blockingKey.Load()
	if key == nil || *key == nil {
		return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "the cluster is checking that no key has the prefix of a database: try again")
	}
	name := "a key"
	if c.MayRead(*key) {
		name = describeKey(*key)
	}
	return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "this cluster has only database 0, because %s has a prefix that databases and namespaces need: "+
		"rename or delete such keys; miructl namespace ls names one", name)
}

// Throttles reports whether this router has recently refused a request because the namespace was over its quota.
func (g *Guard) Throttles(namespace string) bool {
	a := g.state.Load().accounts[namespaceAccount(namespace)]
	return a != nil && g.throttles(a)
}

// withDefault gives a client its default namespace, unless the client already has one. v holds the client's
// permissions, and is never modified: any change is made in a copy. The lock c.mu must be held.
func (c *Caller) withDefault(v *view) *view {
	if c.credentials == nil && c.guard.mayLackOwner(v.state, c.certificate) {
		return &view{state: v.state, err: ErrBehind}
	}
	if c.protocol.Records != nil && c.credentials == nil {
		if err := v.state.policy.CheckTenantCertificate(c.certificate); err != nil {
			return &view{state: v.state, err: err}
		}
	}
	name := c.defaultNamespace
	if name == "" || v.err != nil || v.namespace != nil {
		return v
	}
	// Such a user has no grants, but some calls of a protocol with records need none.
	if c.protocol.Records != nil && v.user != nil && v.user.Confined() {
		return &view{state: v.state, login: v.login, err: errBeingRemoved()}
	}
	namespace := v.state.policy.Namespace(name)
	if namespace == nil {
		err := fmt.Errorf("the namespace of this router's --%s %w: run miructl namespace create %s", c.protocol.NamespaceFlag, ErrNoNamespace, name)
		return &view{state: v.state, login: v.login, err: err}
	}
	return v.in(namespace)
}

func (v *view) in(namespace *pdpb.Namespace) *view {
	moved := *v
	moved.namespace = namespace
	if v.user != nil {
		moved.user = v.user.In(namespace)
	}
	moved.accounts = v.state.accountsFor(moved.accountNames()...)
	return &moved
}
