package job

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// withEtcd makes shop an etcd, or leaves it.
func withEtcd(etcd bool) *pdpb.AccessPolicy {
	p := twoTenants()
	p.Namespaces[1].Etcd = etcd
	return p
}

func TestNoRestoreLeavesAnEtcdIncompleteOrMixed(t *testing.T) {
	shop := Scope{Namespace: "shop", ToNamespace: "shop"}
	for _, c := range []struct {
		saved, own, replace bool
		scope               Scope
		want                string
	}{
		{true, true, false, shop, "cannot be merged"},
		{true, false, true, shop, "only an etcd can replace"},
		{false, true, true, shop, "only an etcd can replace"},
		{false, true, false, Scope{ToNamespace: "shop"}, "only an etcd can replace"},
		{true, true, false, Scope{Namespace: "shop", ToNamespace: "copy", Prefix: "k"}, "with all its keys"},
		{true, true, true, shop, "consistent snapshot"},
		{true, true, false, Scope{Prefix: "{__ns:shop", ToPrefix: "{__ns:shop"}, "the backup has no key"},
	} {
		r, to := newRestoreWithCut(t, CutOff, withEtcd(c.saved), withEtcd(c.own))
		r.Replace, r.Confirmed, r.Scope = c.replace, true, c.scope
		_, err := r.Run(t.Context())
		admintest.ExpectExit(t, err, exit.CodeNo, c.want)
		if keys := keysOf(t, to); len(keys) > 0 || to.Driver.Policy().Revision != 0 {
			t.Errorf("%s: it has written the keys of %v, or changed the policy", c.want, keys)
		}
	}
}

func TestARestoreOfEverythingReportsTheEtcdThatItLeavesOut(t *testing.T) {
	r, to := newRestore(t, withEtcd(true), withEtcd(true))
	_, err := r.Run(t.Context())
	check(t, err)
	admintest.ExpectExit(t, r.CheckComplete(), exit.CodeIncomplete, "keys of namespace shop")
	expectCluster(t, to, "setting 7, keys [blog], namespaces [blog shop], users [ann@shop bob@blog]")
}

// expectShop checks whether a namespace is an etcd, and whether it is closed.
func expectShop(t *testing.T, c admintest.Cluster, name string, closed bool) {
	t.Helper()
	if n := access.Find(c.Driver.Policy().Namespaces, name); !n.GetEtcd() || (n.Restoring != 0) != closed {
		t.Errorf("namespace %s is %v, and should be an etcd that is closed: %t", name, n, closed)
	}
}

func TestAnEtcdThatIsCreatedWithoutItsKeysIsClosed(t *testing.T) {
	halfRestored := withEtcd(true)
	halfRestored.Namespaces[1].Restoring = 9
	for name, c := range map[string]struct {
		saved  *pdpb.AccessPolicy
		noKeys bool
	}{"--no-keys": {withEtcd(true), true}, "no cut": {withEtcd(true), false}, "half restored": {halfRestored, false}} {
		t.Run(name, func(t *testing.T) {
			r, to := newRestoreWithCut(t, CutOff, c.saved, nil)
			r.Users, r.NoKeys = true, c.noKeys
			again := *r
			result, err := r.Run(t.Context())
			check(t, err)
			expectShop(t, to, "shop", true)
			if !strings.Contains(fmt.Sprint(result.Changes), "--namespace shop --replace") || to.Driver.Policy().Namespaces[0].Restoring != 0 {
				t.Errorf("it reports %v, and leaves %v", result.Changes, to.Driver.Policy())
			}
			again.Options.Merge = true
			_, err = again.Run(t.Context())
			check(t, err)
			expectShop(t, to, "shop", true)
		})
	}
}

// unlistedBackup has no list of namespaces. Shop is an etcd, and blog has a plain key with the name of a head.
func unlistedBackup(t *testing.T, withCut bool) backup.Location {
	from, at := admintest.New(t, nil), backup.Directory(t.TempDir())
	for key, value := range map[string][]byte{string(shopHead): headAt(5), "{__ns:blog__}er\xff": []byte("plain")} {
		_, err := from.Put(t.Context(), []byte(key), value)
		check(t, err)
	}
	c := &Create{Cluster: from.Admin, Terminal: &admintest.Terminal{}, Shortfalls: &exit.Shortfalls{}, To: at, Cut: CutOff}
	if withCut {
		c.Cut = CutRequire
	}
	_, err := c.Run(t.Context())
	check(t, err)
	return at
}

func TestABackupWithoutItsNamespacesShowsAnEtcdByItsHead(t *testing.T) {
	whole, mixed := unlistedBackup(t, true), unlistedBackup(t, false)
	restore := func(from backup.Location, own *pdpb.AccessPolicy, scope Scope, replace bool) (admintest.Cluster, error) {
		to := admintest.New(t, own)
		r := &Restore{Cluster: to.Admin, Terminal: &admintest.Terminal{}, Shortfalls: &exit.Shortfalls{}, From: from, At: backup.Latest}
		r.Scope, r.Replace, r.Confirmed, r.IgnoreFreeSpace, r.Zone = scope, replace, true, true, time.UTC
		_, err := r.Run(t.Context())
		return to, err
	}
	for _, from := range []backup.Location{whole, mixed} {
		to, err := restore(from, nil, Scope{}, false)
		check(t, err)
		expectShop(t, to, "shop", from == mixed)
		if all := to.Driver.Policy().Namespaces; len(all) != 2 || access.Find(all, "blog").Etcd || slices.Contains(keysOf(t, to), "shop") != (from == whole) {
			t.Errorf("the cluster has %v, and the keys of %v", all, keysOf(t, to))
		}
	}
	to, err := restore(whole, nil, Scope{Namespace: "shop", ToNamespace: "copy"}, false)
	check(t, err)
	expectShop(t, to, "copy", false)
	to, err = restore(whole, withEtcd(true), Scope{Namespace: "shop", ToNamespace: "shop"}, true)
	check(t, err)
	expectShop(t, to, "shop", false)

	_, err = restore(whole, withEtcd(false), Scope{Namespace: "shop", ToNamespace: "shop"}, true)
	admintest.ExpectExit(t, err, exit.CodeNo, "only an etcd can replace")
	_, err = restore(whole, nil, Scope{Prefix: "{__ns:shop", ToPrefix: "{__ns:shop"}, false)
	admintest.ExpectExit(t, err, exit.CodeNo, "the backup has no key")
}

// The killed restore may have been of another time.
func TestAResumedRestoreKeepsNoRecordOfAnEtcdThatItHasLeftUnfinished(t *testing.T) {
	from, ctx := unlistedBackup(t, true), t.Context()
	for _, scope := range []Scope{{}, {Namespace: "shop", ToNamespace: "shop"}} {
		to := admintest.New(t, nil)
		left := append(keyspace.EtcdPrefix("shop"), "kleft"...)
		for _, key := range [][]byte{shopHead, left} {
			_, err := to.Put(ctx, key, headAt(9))
			check(t, err)
		}
		for _, dryRun := range []bool{true, false} {
			r := &Restore{Cluster: to.Admin, Terminal: &admintest.Terminal{}, Shortfalls: &exit.Shortfalls{}, From: from, At: backup.Latest, Scope: scope}
			r.Options.Merge, r.Options.DryRun = true, dryRun
			_, err := r.Run(ctx)
			check(t, err)
			head, _, err := to.Get(ctx, shopHead)
			_, stays, err2 := to.Get(ctx, left)
			if check(t, errors.Join(err, err2)); stays != dryRun || bytes.Equal(head.Value, headAt(5)) == dryRun {
				t.Errorf("dry run %t: the former record stays: %t, and the head is %q", dryRun, stays, head.Value)
			}
		}
		expectShop(t, to, "shop", false)
	}
}
