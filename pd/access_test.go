package pd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func setEnabled(enabled bool) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		p.Enabled = enabled
		return nil
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

// Transaction 1 is the candidacy, 2 creates the cluster, and one of the next stores the user.
func TestTheFirstPasswordAndAChangeSurviveALostWrite(t *testing.T) {
	for n := 2; n <= 5; n++ {
		for _, takesEffect := range []bool{false, true} {
			t.Run(fmt.Sprint(n, takesEffect), func(t *testing.T) {
				etcd, file := member.Client(t), filepath.Join(t.TempDir(), "new", "password")
				doom(etcd, n, takesEffect).once = true
				p := startOn(t, etcd, Config{AdminPasswordFile: file, iterations: 1})
				_, err := open(t, p.Addr()).ListStores(slowCall(t))
				wantError(t, err, "authentication required")
				if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
					t.Fatalf("the password file: %v, %v", info, err)
				}
				password, _ := access.ReadSecretFile(file)
				editAccess(t, openAs(t, p.Addr(), tlsconfig.Files{}, "admin", password), addUser("ann"))
				if _, err := openAs(t, p.Addr(), tlsconfig.Files{}, "ann", "ann-secret").WhoAmI(slowCall(t)); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func TestConcurrentChangesReachRoutersAndTheNextLeader(t *testing.T) {
	leader, follower, _ := pair(t, protected(t))
	var enforced atomic.Pointer[pdpb.AccessPolicy]
	go open(t, leader.Addr()).WatchRoutesAndAccess(t.Context(), func(*pdpb.RouteUpdate) {}, func(p *pdpb.AccessPolicy) {
		if p != nil {
			enforced.Store(p)
		}
	})
	admin := openAs(t, follower.Addr(), tlsconfig.Files{}, "admin", "admin-secret")
	var edits sync.WaitGroup
	for i := range 8 {
		edits.Go(func() { editAccess(t, admin, addUser(fmt.Sprint("user", i))) })
	}
	edits.Wait()
	waittest.Until(t, "the router has all users", func() bool { return len(enforced.Load().GetUsers()) == 9 })
	if err := access.Validate(enforced.Load()); err != nil {
		t.Error(err)
	}
	leader.stop(t)
	stored, err := admin.GetAccess(slowCall(t))
	if err != nil || len(stored.Users) != 9 || stored.Users[0].Passwords[0].Hash != nil {
		t.Errorf("the next leader shows %v, %v", stored, err)
	}
	exported, err := admin.ExportAccess(slowCall(t))
	if err != nil || len(exported.Users) != 9 || access.Validate(exported) != nil || exported.Nonces != nil {
		t.Errorf("the next leader exports %v, %v", exported, err)
	}
}

func TestAChangeOfOnesOwnPasswordHasANonce(t *testing.T) {
	p := startOn(t, member.Client(t), protected(t))
	password, _ := access.HashPassword("another-secret", 1)
	if _, err := openAs(t, p.Addr(), tlsconfig.Files{}, "admin", "admin-secret").SetPassword(slowCall(t), password); err != nil {
		t.Fatal(err)
	}
	if nonces := p.leading().policy.Load().Record().Nonces; len(nonces) != 1 {
		t.Errorf("the nonces are %v", nonces)
	}
}

// silentWatcher reports no change.
type silentWatcher struct{ clientv3.Watcher }

func (w silentWatcher) Watch(ctx context.Context, _ string, _ ...clientv3.OpOption) clientv3.WatchChan {
	return w.Watcher.Watch(ctx, "unused")
}

func TestADeposedDriverSendsNoOutdatedPolicy(t *testing.T) {
	etcd := member.Client(t)
	etcd.Watcher = silentWatcher{etcd.Watcher}
	deposed := startOn(t, etcd, protected(t))
	waitLeads(t, deposed)
	if _, err := etcd.Delete(t.Context(), "/miruvor/election/", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	successor := startOn(t, member.Client(t), Config{Name: "successor"})
	editAccess(t, openAs(t, successor.Addr(), tlsconfig.Files{}, "admin", "admin-secret"), addUser("ann"))

	ctx, cancel := context.WithCancel(slowCall(t))
	defer cancel()
	var first *pdpb.AccessPolicy
	open(t, deposed.Addr(), successor.Addr()).WatchRoutesAndAccess(ctx, func(*pdpb.RouteUpdate) {}, func(p *pdpb.AccessPolicy) {
		first = cmp.Or(first, p)
		cancel()
	})
	if len(first.GetUsers()) != 2 {
		t.Errorf("the router got revision %d, without the new user", first.GetRevision())
	}
}

func TestANewStoreMayViewAProtectedClusterButNotChangeIt(t *testing.T) {
	p := startOn(t, member.Client(t), protected(t))
	store, _ := client.Open([]string{p.Addr()}, client.Options{Member: "a new store"})
	defer store.Close()
	if _, err := store.ClusterStatus(slowCall(t)); err != nil {
		t.Error(err)
	}
	wantError(t, store.Placement().RaiseLevel(slowCall(t)), "authentication required")
}

func TestAnOpenClusterWarns(t *testing.T) {
	for insecure, warnings := range map[bool]int{false: 2, true: 0} {
		t.Run(fmt.Sprint(insecure), func(t *testing.T) {
			p := startOn(t, member.Client(t), Config{Insecure: insecure})
			waitReady(t, p)
			if _, page := get(t, "http://"+p.MetricsAddr()+"/metrics"); !strings.Contains(page, fmt.Sprint("\nmiruvor_pd_security_warnings ", warnings)) {
				t.Errorf("the metrics do not show %d warnings", warnings)
			}
		})
	}
}
