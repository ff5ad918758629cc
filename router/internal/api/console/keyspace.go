package console

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// keyspaceView tells the Keys page what to offer. Like a [sessionView], it grants nothing.
type keyspaceView struct {
	// Namespaces are those that the caller can choose, in order. The root has an empty name.
	Namespaces []namespaceChoice `json:"namespaces"`
	// Namespace is the chosen one. Without a choice it is the caller's own.
	Namespace string `json:"namespace"`
	// MayReadAll is true if the caller may read every key of the chosen database. Otherwise Readable lists the plain keys
	// and prefixes that it may read there.
	MayReadAll bool       `json:"may_read_all"`
	Readable   []readable `json:"readable,omitempty"`
}

type namespaceChoice struct {
	Name string `json:"name"`
	// Etcd is true if the namespace has an etcd that the caller may browse.
	Etcd bool `json:"etcd,omitempty"`
}

// readable is a key prefix that the caller may read. If the field Exact is set, it is a single key.
type readable struct {
	Prefix []byte `json:"prefix"`
	Exact  bool   `json:"exact"`
}

// maxReadable limits the length of keyspaceView.Readable.
const maxReadable = 100

// describeKeyspace answers from the router's access policy, so keys can be browsed while no placement driver runs.
func (c *Console) describeKeyspace(call *call) *kvpb.ErrorDetail {
	viewer, d := call.caller.View(call.action)
	if d != nil {
		return d
	}
	query := call.r.URL.Query()
	db, err := plainkeys.ParseDatabase(cmp.Or(query.Get("database"), "0"))
	if err != nil {
		return invalid("%v", err)
	}
	policy := c.config.Guard.Policy()
	own, _ := call.caller.Namespace()
	grants := call.caller.ReadGrants(db)
	view := keyspaceView{Namespace: cmp.Or(query.Get("namespace"), own.Name), Namespaces: choicesOf(policy, own, viewer, grants)}
	if !slices.ContainsFunc(view.Namespaces, func(n namespaceChoice) bool { return n.Name == view.Namespace }) {
		return call.reply(view)
	}
	chosen := access.NamespaceOf(policy.Namespace(view.Namespace)).Database(db)
	view.MayReadAll = viewer.SeesKey(chosen.Prefix(), true)
	if !view.MayReadAll {
		view.Readable = readableIn(chosen, grants, policy.HasKeyspaces())
	}
	return call.reply(view)
}

// choicesOf gives a tenant its own namespace. A user of the root also gets those in which it may read a key.
func choicesOf(policy *access.Policy, own guard.Namespace, viewer guard.Viewer, grants []*pdpb.Grant) []namespaceChoice {
	choices := []namespaceChoice{{own.Name, own.Etcd}}
	if !own.IsRoot() {
		return choices
	}
	granted := map[keyspace.Namespace]bool{}
	for _, g := range grants {
		n, _, _ := keyspace.NamespaceOf(g.Prefix)
		granted[n] = true
	}
	for _, record := range policy.Record().Namespaces {
		n := access.NamespaceOf(record)
		whole := viewer.SeesKey(n.Prefix(), true)
		if !record.Removing && (whole || granted[n]) {
			choices = append(choices, namespaceChoice{n.Name, record.Etcd && whole})
		}
	}
	slices.SortFunc(choices, func(a, b namespaceChoice) int { return cmp.Compare(a.Name, b.Name) })
	return choices
}

// readableIn offers a grant on full keys only in the database that it names.
func readableIn(chosen keyspace.Keyspace, grants []*pdpb.Grant, hasKeyspaces bool) (some []readable) {
	for _, g := range grants {
		if !hasKeyspaces {
			some = append(some, readable{g.Prefix, g.Exact})
		} else if k, plain, ok := keyspace.Parse(g.Prefix); ok && k == chosen && !keyspace.Reserved(plain) {
			some = append(some, readable{plain, g.Exact})
		}
	}
	slices.SortFunc(some, func(a, b readable) int { return bytes.Compare(a.Prefix, b.Prefix) })
	some = slices.CompactFunc(some, func(a, b readable) bool { return a.Exact == b.Exact && bytes.Equal(a.Prefix, b.Prefix) })
	return some[:min(len(some), maxReadable)]
}
