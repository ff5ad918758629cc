package backup

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// policies returns a cluster that the user me administers through a role and a certificate, and a
// backup that would take that away in every possible way.
func policies() (cluster, saved *pdpb.AccessPolicy, me Caller) {
	cluster = &pdpb.AccessPolicy{
		Enabled: true, Quota: &pdpb.Quota{Keys: 1},
		Roles: []*pdpb.AccessRole{{Name: "ops", Grants: []*pdpb.Grant{{Admin: true}}}},
		Users: []*pdpb.User{{Name: "me", Roles: []string{"ops"}, Certificates: []string{"laptop"}}, {Name: "ann"}},
	}
	saved = &pdpb.AccessPolicy{
		Quota: &pdpb.Quota{Keys: 2},
		Roles: []*pdpb.AccessRole{{Name: "ops"}, {Name: "shop"}},
		Users: []*pdpb.User{
			{Name: "me", Disabled: true},
			{Name: "laptop"},
			{Name: "ann", Roles: []string{"shop"}},
			{Name: "bob", Tokens: []*pdpb.Secret{{Id: "ci", Hash: make([]byte, 32)}}},
		},
	}
	return cluster, saved, Caller{"me", &x509.Certificate{Subject: pkix.Name{CommonName: "laptop"}}}
}

func TestUsersFollowThePolicyAndNeverLockOutTheCaller(t *testing.T) {
	for existing, replaces := range map[Existing]bool{Skip: false, Overwrite: true} {
		cluster, saved, me := policies()
		changes, err := MergeUsers(cluster, saved, existing, me)
		if err := errors.Join(err, access.Validate(cluster)); err != nil || len(changes) != 7 {
			t.Fatalf("%s: %v, %v", existing, changes, err)
		}
		policy := access.Compile(cluster)
		if id := policy.Certificate(me.Certificate); id.User != "me" || !policy.User("me").Administers() || policy.User("me").Record().Disabled || !cluster.Enabled {
			t.Errorf("%s: the caller is %v in %v", existing, id, cluster)
		}
		if !proto.Equal(access.Find(cluster.Users, "bob"), saved.Users[3]) {
			t.Errorf("%s: bob is not restored: %v", existing, cluster)
		}
		if proto.Equal(access.Find(cluster.Users, "ann"), saved.Users[2]) != replaces || (cluster.Quota.Keys == 2) != replaces {
			t.Errorf("%s: %v", existing, cluster)
		}
	}
	cluster, saved, me := policies()
	if _, err := MergeUsers(cluster, saved, Fail, me); !errors.Is(err, ErrUserConflict) {
		t.Errorf("fail: %v", err)
	}
}

func TestAnOpenClusterStaysOpenAndIsReported(t *testing.T) {
	saved, _, _ := policies()
	cluster := &pdpb.AccessPolicy{}
	changes, err := MergeUsers(cluster, saved, Fail, Caller{})
	if err != nil || cluster.Enabled || len(cluster.Users) != 2 || !strings.Contains(fmt.Sprint(changes), "auth enable") {
		t.Errorf("%v after %v, %v", cluster, changes, err)
	}
}

// The cluster would refuse the whole policy, and only after the keys have been restored.
func TestAUserWithTheCertificateOfAnotherIsLeftOut(t *testing.T) {
	for existing, want := range map[Existing]string{Skip: "[root ann bob]", Overwrite: "[root cat ann bob]"} {
		cluster := &pdpb.AccessPolicy{Users: []*pdpb.User{
			{Name: "root", Certificates: []string{"laptop"}}, {Name: "ann", Certificates: []string{"shop"}},
		}}
		saved := &pdpb.AccessPolicy{Users: []*pdpb.User{
			{Name: "ops", Certificates: []string{"laptop"}}, {Name: "cat", Certificates: []string{"shop"}}, {Name: "ann"}, {Name: "bob"},
		}}
		changes, err := MergeUsers(cluster, saved, existing, Caller{User: "root"})
		var names []string
		for _, user := range cluster.Users {
			names = append(names, user.Name)
		}
		if err := errors.Join(err, access.Validate(cluster)); err != nil || fmt.Sprint(names) != want || !strings.Contains(changes[0].Note, "user root") {
			t.Errorf("%s: the users are %v after %v: %v", existing, names, changes, err)
		}
	}
}

func TestATokenIsRestoredOrNamed(t *testing.T) {
	with := func(name, namespace string) *pdpb.User {
		return &pdpb.User{Name: name, Tokens: []*pdpb.Secret{{Id: "ci", Namespace: namespace}}}
	}
	cluster := &pdpb.AccessPolicy{Users: []*pdpb.User{{Name: "lost"}, with("same", "shop"), with("moved", "other"), {Name: "me"}}}
	tokens, _ := MergeTokens(cluster, []*pdpb.User{with("lost", "shop"), with("same", "shop"), with("moved", "shop"), with("gone", "shop")}, Overwrite)
	saved := &pdpb.AccessPolicy{Users: []*pdpb.User{with("me", ""), with("lost", "shop"), with("moved", "other")}}
	users, _ := MergeUsers(cluster, saved, Skip, Caller{User: "me"})
	got := ""
	for _, c := range append(tokens, users...) {
		got += fmt.Sprintf("%s: %s\n", c.Outcome, c.What)
	}
	const want = `applied: token ci of user lost
not applied: token ci of user moved
not applied: token ci of user gone
skipped: user me
not applied: token ci of user me
`
	if got != want {
		t.Errorf("the changes are:\n%s", got)
	}
}

func TestKeyspaceEventsAreMergedAndMirrored(t *testing.T) {
	policy := func(root, shop *string) *pdpb.AccessPolicy {
		return &pdpb.AccessPolicy{KeyspaceEvents: root, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, KeyspaceEvents: shop}}}
	}
	saved, into := policy(new("Ex"), new("KEA")), policy(nil, new(""))
	if _, err := MergeUsers(into, saved, Skip, Caller{}); err != nil || !proto.Equal(into, policy(new("Ex"), new(""))) {
		t.Errorf("merged: %v, %v", into, err)
	}
	into = policy(new("Kg"), nil)
	if MirrorPolicy(into, saved, false, Caller{}); !proto.Equal(into, saved) {
		t.Errorf("mirrored: %v", into)
	}
}

func TestTheRedisModeIsMergedAndMirrored(t *testing.T) {
	policy := func(cluster bool) *pdpb.AccessPolicy {
		return &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, RedisCluster: cluster}}}
	}
	into := policy(false)
	if _, err := MergeUsers(into, policy(true), Skip, Caller{}); err != nil || !proto.Equal(into, policy(true)) {
		t.Errorf("merged: %v, %v", into, err)
	}
	for _, cluster := range []bool{false, true} {
		if MirrorPolicy(into, policy(cluster), false, Caller{}); !proto.Equal(into, policy(cluster)) {
			t.Errorf("mirrored: %v", into)
		}
	}
}

func TestAMergeNeverMakesANamespaceEvictMore(t *testing.T) {
	const all, volatile = pdpb.Eviction_EVICTION_ALLKEYS_LRU, pdpb.Eviction_EVICTION_VOLATILE_LRU
	for name, c := range map[string]struct {
		own, saved *pdpb.Quota
		applied    bool
	}{
		"no quota":          {nil, &pdpb.Quota{Keys: 5, Eviction: all}, false},
		"eviction off":      {&pdpb.Quota{Keys: 5}, &pdpb.Quota{Keys: 5, Eviction: volatile}, false},
		"a wider policy":    {&pdpb.Quota{Keys: 5, Eviction: volatile}, &pdpb.Quota{Keys: 5, Eviction: all}, false},
		"a lower limit":     {&pdpb.Quota{Keys: 6, Eviction: all}, &pdpb.Quota{Keys: 5, Eviction: all}, false},
		"a further limit":   {&pdpb.Quota{Keys: 5, Eviction: all}, &pdpb.Quota{Keys: 5, StorageBytes: 9, Eviction: all}, false},
		"a higher limit":    {&pdpb.Quota{Keys: 4, Eviction: all}, &pdpb.Quota{Keys: 5, Eviction: all}, true},
		"a narrower policy": {&pdpb.Quota{Keys: 5, Eviction: all}, &pdpb.Quota{Keys: 5, Eviction: volatile}, true},
		"no eviction":       {&pdpb.Quota{Keys: 5, Eviction: all}, &pdpb.Quota{Keys: 1}, true},
	} {
		own := &pdpb.Namespace{Name: "shop", Quota: c.own}
		saved := &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Quota: c.saved}}}
		changes, err := MergeUsers(&pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{own}}, saved, Overwrite, Caller{})
		if err != nil || len(changes) != 1 || proto.Equal(own.Quota, c.saved) != c.applied || strings.Contains(changes[0].Note, "quota set") == c.applied {
			t.Errorf("%s: the quota is %v after %v, %v", name, own.Quota, changes, err)
		}
	}
}
