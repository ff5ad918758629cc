package job

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const savedValue = "7"

// twoTenants has the namespaces blog and shop, each with a user.
func twoTenants() *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{
		Namespaces: []*pdpb.Namespace{{Name: "blog", Id: 1}, {Name: "shop", Id: 2}},
		Users:      []*pdpb.User{{Name: "ann", Namespace: "shop"}, {Name: "bob", Namespace: "blog"}},
	}
}

// newRestore backs up a cluster with a changed setting, the policy saved, and one key each in blog and shop.
// It returns a restore of that backup into a cluster that has the policy own.
func newRestore(t *testing.T, saved, own *pdpb.AccessPolicy) (*Restore, admintest.Cluster) {
	t.Helper()
	return newRestoreWithCut(t, CutRequire, saved, own)
}

func newRestoreWithCut(t *testing.T, cut CutMode, saved, own *pdpb.AccessPolicy) (*Restore, admintest.Cluster) {
	t.Helper()
	from, to, at := admintest.New(t, saved), admintest.New(t, own), backup.Directory(t.TempDir())
	for _, name := range []string{"blog", "shop"} {
		_, err := from.Put(t.Context(), keyspace.Namespace{Name: name}.Database(0).Key([]byte("k")), nil)
		check(t, err)
	}
	_, err := from.Driver.SetConfig(t.Context(), &pdpb.SetConfigRequest{Value: savedValue})
	check(t, err)
	terminal, shortfalls := &admintest.Terminal{}, &exit.Shortfalls{}
	c := &Create{Cluster: from.Admin, Terminal: terminal, Shortfalls: shortfalls, To: at, Users: true, Cut: cut}
	_, err = c.Run(t.Context())
	check(t, err)
	if err := shortfalls.Err("backup"); (err != nil) != access.HasRestoring(saved) {
		t.Fatalf("the backup reports %v", err)
	}
	return &Restore{Cluster: to.Admin, Terminal: terminal, Shortfalls: &exit.Shortfalls{}, From: at, At: backup.Latest}, to
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keysOf returns the namespace of each key of a cluster.
func keysOf(t *testing.T, c admintest.Cluster) (namespaces []string) {
	for r, err := range c.Scan(t.Context(), client.Range{}) {
		if err != nil {
			t.Error(err)
		}
		n, _, _ := keyspace.NamespaceOf(r.Key)
		namespaces = append(namespaces, n.Name)
	}
	return namespaces
}

func expectCluster(t *testing.T, c admintest.Cluster, want string) {
	t.Helper()
	var users []string
	p := c.Driver.Policy()
	for _, u := range p.Users {
		users = append(users, u.Name+"@"+u.Namespace)
	}
	got := fmt.Sprintf("setting %s, keys %v, namespaces %v, users %v", c.Driver.Value(), keysOf(t, c), namesOf(p.Namespaces), users)
	if got != want {
		t.Errorf("the cluster has %s\nwant %s", got, want)
	}
}

const untouched = "setting 1000, keys [], namespaces [], users []"

func TestARestoreAppliesSettingsBeforeTheKeysAndThePolicyAfterThem(t *testing.T) {
	r, to := newRestore(t, twoTenants(), nil)
	r.Users = true
	var steps []string
	to.Driver.OnChange(func(what string) error {
		steps = append(steps, fmt.Sprintf("%s at %d keys", what, len(keysOf(t, to))))
		return nil
	})
	_, err := r.Run(t.Context())
	check(t, errors.Join(err, r.CheckComplete()))
	expectCluster(t, to, "setting 7, keys [blog shop], namespaces [blog shop], users [ann@shop bob@blog]")
	if want := []string{"setting at 0 keys", "policy at 2 keys", "policy at 2 keys"}; !slices.Equal(steps, want) {
		t.Errorf("the changes were %q, want %q", steps, want)
	}
}

func TestARestoreChangesOnlyWhatWasChosen(t *testing.T) {
	for name, c := range map[string]struct {
		choose func(*Restore)
		want   string
	}{
		"a dry run": {func(r *Restore) { r.Users, r.Options.DryRun = true, true }, untouched},
		"a merge": {
			func(r *Restore) { r.Options.Merge = true },
			"setting 1000, keys [blog shop], namespaces [blog shop], users []",
		},
		"the settings alone": {
			func(r *Restore) { r.NoKeys, r.Settings = true, new(true) },
			"setting 7, keys [], namespaces [], users []",
		},
		"one namespace under another name": {
			func(r *Restore) { r.Users, r.Scope = true, Scope{Namespace: "shop", ToNamespace: "copy"} },
			"setting 1000, keys [copy], namespaces [copy], users [ann@copy]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, to := newRestore(t, twoTenants(), nil)
			c.choose(r)
			_, err := r.Run(t.Context())
			check(t, errors.Join(err, r.CheckComplete()))
			expectCluster(t, to, c.want)
		})
	}
}

func TestARefusedRestoreChangesNothing(t *testing.T) {
	for text, c := range map[string]struct {
		choose func(*Restore)
		code   int
	}{
		"has no namespace":          {func(r *Restore) { r.Scope = Scope{Namespace: "shp", ToNamespace: "shp"} }, exit.CodeNo},
		"no key with this --prefix": {func(r *Restore) { r.Scope = Scope{Prefix: "x", ToPrefix: "x"} }, exit.CodeNo},
		"need one of backup follow": {func(r *Restore) { r.ShiftExpiries = true }, exit.CodeUsage},
		"overwrite existing users":  {func(r *Restore) { r.Users, r.Options.Existing = true, backup.Overwrite }, exit.CodeUsage},
	} {
		t.Run(text, func(t *testing.T) {
			r, to := newRestore(t, twoTenants(), nil)
			c.choose(r)
			_, err := r.Run(t.Context())
			admintest.ExpectExit(t, err, c.code, text)
			expectCluster(t, to, untouched)
		})
	}
}

func TestANamespaceWithTheOtherLayoutStopsARestore(t *testing.T) {
	r, to := newRestore(t, twoTenants(), &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 9, Spread: true}}})
	_, err := r.Run(t.Context())
	admintest.ExpectExit(t, err, exit.CodeNo, "the other layout")
	expectCluster(t, to, "setting 1000, keys [], namespaces [shop], users []")
}

func TestARestoreCreatesTheNamespacesThatOnlyKeysName(t *testing.T) {
	r, to := newRestore(t, nil, nil)
	_, err := r.Run(t.Context())
	check(t, err)
	expectCluster(t, to, "setting 7, keys [blog shop], namespaces [blog shop], users []")
}

func TestARefusalAfterTheKeysDoesNotPromiseThatNothingChanged(t *testing.T) {
	r, to := newRestore(t, twoTenants(), nil)
	to.Driver.OnChange(func(string) error { return status.Error(codes.PermissionDenied, "no") })
	_, err := r.Run(t.Context())
	admintest.ExpectExit(t, err, exit.CodeIncomplete, "the keys are restored, but not their namespaces")
}

func TestARestoreIntoAClusterBelowTheFloorChangesNothing(t *testing.T) {
	r, to := newRestore(t, nil, nil)
	to.Driver.SetLevel(level.Oldest - 1)
	_, err := r.Run(t.Context())
	admintest.ExpectExit(t, err, exit.CodeRefused, "stop all processes")
	expectCluster(t, to, untouched)
}
