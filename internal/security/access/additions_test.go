package access

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func edited(current *pdpb.AccessPolicy, edit func(*pdpb.AccessPolicy)) *pdpb.AccessPolicy {
	next := proto.CloneOf(current)
	edit(next)
	next.Revision++
	next.Nonces = append([]uint64{100 + next.Revision}, next.Nonces...)
	CountAdditions(current, next)
	return next
}

func TestOnlyHarmlessChangesCountAsAdditions(t *testing.T) {
	type policy = pdpb.AccessPolicy
	grant := func(prefix string) *pdpb.Grant { return &pdpb.Grant{Prefix: []byte(prefix), Read: true} }
	current := &policy{
		Revision: 5, Nonces: []uint64{1}, Namespaces: []*pdpb.Namespace{{Name: "shop"}},
		Roles: []*pdpb.AccessRole{{Name: "reader", Grants: []*pdpb.Grant{grant("a")}}},
		Users: []*pdpb.User{{Name: "ann", Roles: []string{"reader"}, Tokens: []*pdpb.Secret{{Id: "one"}}}},
	}
	tenant := func(u *pdpb.User) func(*policy) {
		return func(p *policy) {
			u.Name, u.Namespace = "new", "new"
			p.Users, p.Namespaces, p.WatchKey = append(p.Users, u), append(p.Namespaces, &pdpb.Namespace{Name: "new"}), []byte("key")
		}
	}
	for want, edits := range []map[string]func(*policy){
		0: {
			"authentication":             func(p *policy) { p.Enabled = true },
			"a quota":                    func(p *policy) { p.Users[0].Quota = &pdpb.Quota{Keys: 1} },
			"a replaced token":           func(p *policy) { p.Users[0].Tokens[0].Hash = []byte("other") },
			"a narrower grant":           func(p *policy) { p.Roles[0].Grants[0] = grant("ab") },
			"a role is taken":            func(p *policy) { p.Users[0].Roles = nil },
			"a user is removed":          func(p *policy) { p.Users = nil },
			"a user moves":               func(p *policy) { p.Users[0].Namespace = "shop" },
			"a namespace is removed":     func(p *policy) { p.Namespaces[0].Removing = true },
			"the default user":           func(p *policy) { p.Users = append(p.Users, &pdpb.User{Name: DefaultUser}) },
			"a tenant takes over a name": tenant(&pdpb.User{Certificates: []string{"app.example.com"}}),
			"a tenant without secrets":   tenant(&pdpb.User{}),
		},
		1: {
			"a role":                      func(p *policy) { p.Roles = append(p.Roles, &pdpb.AccessRole{Name: "new"}) },
			"a grant":                     func(p *policy) { p.Roles[0].Grants = append(p.Roles[0].Grants, grant("b")) },
			"a token":                     func(p *policy) { p.Users[0].Tokens = append(p.Users[0].Tokens, &pdpb.Secret{Id: "two"}) },
			"a tenant with a token":       tenant(&pdpb.User{Tokens: []*pdpb.Secret{{Id: "one"}}}),
			"a tenant with a certificate": tenant(&pdpb.User{Certificates: []string{TenantCertificateName("new")}}),
		},
	} {
		for name, edit := range edits {
			if got := TrailingAdditions(edited(current, edit)); got != uint64(want) {
				t.Errorf("%s: %d additions, want %d", name, got, want)
			}
		}
	}
}

func TestAPasswordOfTheDefaultUserIsNoAddition(t *testing.T) {
	current := &pdpb.AccessPolicy{Users: []*pdpb.User{{Name: DefaultUser}}}
	next := edited(current, func(p *pdpb.AccessPolicy) { p.Users[0].Passwords = []*pdpb.Secret{{Id: "one"}} })
	if got := TrailingAdditions(next); got != 0 {
		t.Errorf("%d additions, want 0", got)
	}
}

func TestAdditionsAddUpUntilAnotherChange(t *testing.T) {
	p := &pdpb.AccessPolicy{}
	for _, name := range []string{"a", "b"} {
		p = edited(p, func(p *pdpb.AccessPolicy) { p.Roles = append(p.Roles, &pdpb.AccessRole{Name: name}) })
	}
	if got := TrailingAdditions(p); got != 2 {
		t.Errorf("%d additions, want 2", got)
	}
	// A driver that does not know the count keeps it as an unknown field.
	p.Revision, p.Nonces, p.Roles = p.Revision+1, append([]uint64{7}, p.Nonces...), nil
	if got := TrailingAdditions(p); got != 0 {
		t.Errorf("%d additions after a change that was not counted, want 0", got)
	}
}
