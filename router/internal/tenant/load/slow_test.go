package load

import (
	"net"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// twoTenants returns the callers of an administrator, of ann in the namespace "one", and of bob in "two".
func twoTenants(authenticates bool) (*guard.Guard, map[string]*guard.Caller) {
	policy := &pdpb.AccessPolicy{
		Enabled: authenticates, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "one", Id: 1}, {Name: "two", Id: 2}},
	}
	g, callers := guard.Open(), map[string]*guard.Caller{}
	for _, u := range []*pdpb.User{
		{Name: "root", Roles: []string{"admin"}},
		{Name: "ann", Namespace: "one", Grants: []*pdpb.Grant{{Read: true}}},
		{Name: "bob", Namespace: "two", Grants: []*pdpb.Grant{{Read: true}}},
	} {
		token, secret := access.NewToken("t")
		u.Tokens, policy.Users = []*pdpb.Secret{secret}, append(policy.Users, u)
		callers[u.Name] = g.NewCaller(protocol.Redis, &net.TCPAddr{})
		callers[u.Name].Present(nil, "Bearer "+token)
	}
	g.Enforce(policy)
	return g, callers
}

func TestATenantLearnsNeitherTheNameNorTheKeysOfAnother(t *testing.T) {
	g, callers := twoTenants(true)
	key := keyspace.Namespace{Name: "two"}.Database(3).Key([]byte("count"))
	bob := work.TenantOf(key, work.Sum([]byte("bob")))
	recorder := &Recorder{}
	callers["ann"].Err()
	for _, w := range []*kvpb.Wait{
		{Cause: kvpb.Wait_CAUSE_LOCK, Key: key},
		{Cause: kvpb.Wait_CAUSE_OTHER_WORK, NamespaceSum: bob.Namespace, UserSum: bob.User},
	} {
		recorder.AddSlow(callers["ann"], nil, &loadpb.SlowRequest{Waited: WaitOf(g, w)})
	}

	for user, want := range map[string]string{"root": "the work of user bob in namespace two, the lock on KEY", "ann": "the work of another tenant, a lock"} {
		viewer, _ := callers[user].View("test")
		list := recorder.slow.list(viewer, "")
		if got := list[0].Waited.Text("") + ", " + list[1].Waited.Text("KEY"); got != want {
			t.Errorf("%s sees %q", user, got)
		}
	}
	callers["bob"].Err()
	if ann, bob := callers["ann"].NameKey(key), callers["bob"].NameKey(key); ann != "" || bob != `"count"` {
		t.Errorf("an error names the key to ann as %s, and to bob as %s", ann, bob)
	}
}

func TestWithoutAuthenticationAWaitNamesOnlyTheViewersNamespace(t *testing.T) {
	g, callers := twoTenants(false)
	recorder := &Recorder{}
	callers["ann"].Err()
	two := work.Sum(keyspace.Namespace{Name: "two"}.Prefix())
	recorder.AddSlow(callers["ann"], nil, &loadpb.SlowRequest{Waited: WaitOf(g, &kvpb.Wait{Cause: kvpb.Wait_CAUSE_OTHER_WORK, NamespaceSum: two})})

	for user, want := range map[string]string{"root": "two", "bob": "two", "ann": ""} {
		viewer, _ := callers[user].View("test")
		if got := recorder.slow.list(viewer, "")[0].Waited.Namespace; got != want {
			t.Errorf("%s sees the namespace %q", user, got)
		}
	}
}

func TestOnlyAWaitForATenantNamesTheDefaultUser(t *testing.T) {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{Name: access.DefaultUser, Anonymous: true}}})
	if sum := work.UserSum(access.DefaultUser); sum != 0 {
		t.Fatalf("the default user has the sum %x", sum)
	}
	for cause, want := range map[kvpb.Wait_Cause]string{
		kvpb.Wait_CAUSE_FREEZE: access.DefaultUser, kvpb.Wait_CAUSE_OTHER_WORK: access.DefaultUser, kvpb.Wait_CAUSE_LOCK: "",
	} {
		if got := WaitOf(g, &kvpb.Wait{Cause: cause}).User; got != want {
			t.Errorf("%v names %q", cause, got)
		}
	}
}
