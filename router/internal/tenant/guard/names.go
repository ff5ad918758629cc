package guard

import (
	"strconv"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
)

// maxNamedKeyBytes is how much of a key an error quotes.
const maxNamedKeyBytes = 128

// tenantNames has the names of a policy by the sums that stores know them by.
type tenantNames struct{ namespaces, users map[uint32]string }

// NamesOf returns the names of a tenant. A name is empty if the policy lacks it. The Guard may be nil.
func (g *Guard) NamesOf(t work.Tenant) (namespace, user string) {
	if g == nil {
		return "", ""
	}
	s := g.state.Load()
	if s.policy == nil {
		return "", ""
	}
	names := s.names.Load()
	if names == nil {
		names = &tenantNames{map[uint32]string{}, map[uint32]string{}}
		for _, n := range s.policy.Record().GetNamespaces() {
			names.namespaces[work.Sum(access.NamespaceOf(n).Prefix())] = n.Name
		}
		for _, u := range s.policy.Record().GetUsers() {
			names.users[work.UserSum(u.Name)] = u.Name
		}
		s.names.Store(names)
	}
	return names.namespaces[t.Namespace], names.users[t.User]
}

// NameKey quotes a stored key as the client names it, for an error. The result is empty unless the client may read the
// key. It is also empty for the router's own requests, whose errors may reach any client.
func (c *Caller) NameKey(full []byte) string {
	if _, isClient := c.LoggedIn(); !isClient || len(full) == 0 || c.protocol.Records != nil || !c.MayRead(full) {
		return ""
	}
	v := c.current()
	key := v.keys.PlainKey(full)
	if db, sent, ok := keyspace.Parse(full); ok && c.addsPrefix() && db.Namespace == access.NamespaceOf(v.namespace) {
		key = sent
	}
	if len(key) > maxNamedKeyBytes {
		return strconv.Quote(string(key[:maxNamedKeyBytes])) + "..."
	}
	return strconv.Quote(string(key))
}
