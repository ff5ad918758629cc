package daemons

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

// etcdOf returns the scene of one region's etcd.
func etcdOf(c *cluster) *etcdScene {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Hour)
	c.t.Cleanup(cancel)
	s := &etcdScene{cluster: c, ctx: ctx}
	s.a = s.newClient(c.router)
	s.b = s.a
	return s
}

// expectJump checks that a watch from before it must list again, and returns the new revision.
func (s *etcdScene) expectJump(after int64, value string) int64 {
	s.t.Helper()
	got := s.get("k")
	if got.Header.Revision <= after+1000 || string(got.Kvs[0].Value) != value {
		s.t.Fatalf("after revision %d, the etcd has %v; want a jump and %q", after, got, value)
	}
	if r := <-s.watch(s.a, "k", after+1); r.GetCompactRevision() <= after {
		s.t.Fatalf("a watch from before the jump gets %+v", r)
	}
	return got.Header.Revision
}

// awaitServing waits until the etcd answers reads, and returns its revision.
func (s *etcdScene) awaitServing() (revision int64) {
	s.t.Helper()
	s.await(time.Second, func() error {
		got, err := s.b.Get(s.ctx, "k")
		if err == nil {
			revision = got.Header.Revision
		}
		return err
	})
	return revision
}

func (s *etcdScene) expectStandby() {
	s.t.Helper()
	_, read := s.a.Get(s.ctx, "k")
	_, write := s.a.Put(s.ctx, "k", "standby")
	_, lease := s.a.Leases(s.ctx)
	for _, err := range []error{read, write, lease} {
		if !strings.Contains(fmt.Sprint(err), "standby") {
			s.t.Errorf("a standby answers %v", err)
		}
	}
}

func TestAnEtcdIsRestoredToATimeFailsOverAndComesBack(t *testing.T) {
	slowtest.Skip(t)
	withRegions(t, layout{stores: 1, shards: 1, raftLog: "disk"}, func(r *twoRegions) {
		first, second, ctx := etcdOf(r.primary), etcdOf(r.standby), r.primary.t.Context()
		first.must(first.miructl(ctx, "namespace create etcd --etcd"))
		first.must(first.miructl(ctx, "namespace create other --etcd"))
		first.put("leased", "1", clientv3.WithLease(first.grant(100)))
		first.put("k", "good")
		r.follow()
		time.Sleep(10 * time.Second) // in virtual time, for some deltas
		good := time.Now()
		time.Sleep(10 * time.Second) // in virtual time
		revision := first.put("k", "bad")

		first.must(first.miructl(ctx, "backup restore --namespace etcd --replace --yes --at "+good.Format(time.RFC3339), r.chain))
		revision = first.expectJump(revision, "good")
		time.Sleep(time.Second) // in virtual time
		first.must(first.miructl(ctx, "namespace jump etcd"))
		first.expectJump(revision, "good")
		var other strings.Builder
		first.must(first.site.Miructl(ctx, []string{"namespace", "show", "other", "--endpoints", first.router.Addr()}, strings.NewReader(""), &other))
		if !strings.Contains(other.String(), "revision 1,") {
			t.Errorf("the other etcd has jumped:\n%s", &other)
		}
		first.put("k", "copied")
		time.Sleep(10 * time.Second) // in virtual time
		second.expectStandby()

		revision = first.get("k").Header.Revision
		first.must(first.miructl(ctx, "cluster mode read-only"))
		second.must(second.miructl(ctx, "standby promote", r.chain))
		second.expectJump(revision, "copied")
		revision = second.put("k", "promoted")

		back := t.TempDir()
		second.begin("backup follow --every 2s", back)
		time.Sleep(10 * time.Second) // in virtual time
		first.must(first.miructl(ctx, "standby reload --yes", back))
		first.expectStandby()
		first.must(first.miructl(ctx, "standby promote --force", t.TempDir())) // The backup is lost with its region.
		first.expectJump(revision, "promoted")
		leased := first.get("leased").Count
		time.Sleep(101 * time.Second) // in virtual time
		if left := first.get("leased").Count; leased != 1 || left != 0 {
			t.Errorf("the lease has %d keys after the promotion, and %d after its TTL", leased, left)
		}
	})
}

// All namespaces begin in one shard, whose versions the gates of a restore and of a spreading raise.
func TestAnEtcdJumpsAtAForcedRecoveryAndNotForItsNeighbours(t *testing.T) {
	slowtest.Skip(t)
	withEtcd(t, 3, func(s *etcdScene) {
		dir, lease := t.TempDir(), s.grant(3000)
		s.put("leased", "", clientv3.WithLease(lease))
		revision := s.put("k", "0")
		events := s.watch(s.b, "k", revision+1)
		time.Sleep(100 * time.Second) // in virtual time, so that a restart of the timer shows
		for _, command := range []string{
			"namespace create other --etcd", "namespace create shop", "backup create " + dir,
			"backup restore --namespace other --replace --yes " + dir, "backup restore --namespace shop --replace --yes " + dir,
			"backup restore --namespace etcd --to-namespace copy " + dir, "namespace jump other copy",
			"namespace spread shop --yes", "namespace rm other --yes", "cluster mode read-only", "cluster mode read-write",
		} {
			s.must(s.miructl(s.ctx, command))
			if command == "cluster mode read-only" {
				continue
			}
			revision++
			if got := s.put("k", command); got != revision {
				t.Fatalf("%s: the next revision is %d, and not %d", command, got, revision)
			}
			if r := <-events; len(r.GetEvents()) != 1 || r.Events[0].Kv.ModRevision != revision {
				t.Fatalf("%s: the watch gets %+v", command, r)
			}
		}
		s.expectTTL(lease, 1, 2900)

		// In the default mode, the other two stores would recover by themselves.
		s.await(time.Second, func() error { return s.miructl(s.ctx, "cluster durability fast --yes") })
		revision = s.put("k", "synced")
		<-events
		time.Sleep(10 * time.Second) // in virtual time
		at := s.locate()
		s.kill(s.stores)
		for _, m := range s.stores {
			if m != at.leader {
				s.must(errors.Join(m.Reboot(), m.Start(false)))
			}
		}
		s.await(5*time.Second, func() error {
			sentence := fmt.Sprint("lose writes of shard ", at.shard, " and ban stores ", at.leaderID)
			return s.miructl(s.ctx, fmt.Sprint("shard recover ", at.shard, " --dead ", at.leaderID, " --commit --confirm"), sentence)
		})
		s.awaitServing()
		s.expectJump(revision, "synced")
		if r := <-events; r.GetCompactRevision() <= revision {
			t.Errorf("the running watch gets %+v", r)
		}
		s.expectTTL(lease, 2950, 3000)
	})
}

func (s *etcdScene) expectTTL(lease clientv3.LeaseID, least, most int64) {
	s.t.Helper()
	got, err := s.a.TimeToLive(s.ctx, lease, clientv3.WithAttachedKeys())
	if s.must(err); got.TTL < least || got.TTL > most || len(got.Keys) != 1 {
		s.t.Errorf("the lease has %d s and the keys %q, want %d to %d s and one key", got.TTL, got.Keys, least, most)
	}
}

// The stores cannot tell that from a restart, so they only skip revisions.
func TestAnEtcdJumpsAfterAllMachinesReturnToTheirSnapshots(t *testing.T) {
	slowtest.Skip(t)
	for _, witness := range []string{"a router", "the backup process", "the operator"} {
		t.Run(witness, func(t *testing.T) {
			withRegions(t, layout{stores: 1, shards: 2, raftLog: "disk"}, func(r *twoRegions) {
				s := etcdOf(r.primary)
				s.must(s.miructl(s.ctx, "namespace create etcd --etcd"))
				s.put("k", "kept")
				time.Sleep(10 * time.Second) // in virtual time, until that is synced
				reverted := []*machine{s.driver, s.stores[0]}
				log := s.stores[0].logDir()
				s.must(errors.Join(s.driver.Snapshot(s.driver.dir+"-snapshot"), s.stores[0].Snapshot(s.stores[0].dir+"-snapshot")))
				s.must(os.CopyFS(log+"-snapshot", os.DirFS(log)))
				lost := s.put("k", "lost")
				follow := func() {
					ctx, stop := context.WithTimeout(s.ctx, 30*time.Second)
					defer stop()
					_ = s.miructl(ctx, "backup follow --every 2s", r.chain) // It ends with the context.
				}
				if witness == "the backup process" {
					follow()
				}
				s.kill(reverted)
				for _, dir := range []string{s.driver.dir, s.stores[0].dir} {
					s.must(errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(dir+"-snapshot"))))
				}
				s.must(revertInPlace(log, log+"-snapshot"))
				s.restart(0, reverted...)
				if witness != "a router" {
					s.restart(0, s.router)
					s.awaitServing()
					skipped := s.put("other", "")
					if skipped <= lost+1000 {
						s.t.Fatalf("without a witness, the revision is %d after %d", skipped, lost)
					}
					lost = skipped
				}
				switch witness {
				case "the backup process":
					follow()
				case "the operator":
					s.must(s.miructl(s.ctx, "namespace jump --all"))
				}
				s.awaitServing()
				s.expectJump(lost, "kept")
			})
		})
	}
}

func TestARestoreThatIsKilledAtAnyMessageLeavesAnEtcdWholeOrClosed(t *testing.T) {
	slowtest.Skip(t)
	withEtcd(t, 1, func(s *etcdScene) {
		s.split()
		dir, lease := t.TempDir(), s.grant(100_000)
		s.put("leased", "", clientv3.WithLease(lease))
		s.commit(clientv3.OpPut("k", "saved"), clientv3.OpPut("saved", ""))
		s.must(s.miructl(s.ctx, "backup create", dir))
		restore, outcomes := "backup restore --namespace etcd --replace --yes "+dir, map[string]int{}
		for message, finished := int64(1), false; !finished; message++ {
			revision := s.commit(clientv3.OpPut("k", "newer"), clientv3.OpDelete("saved"), clientv3.OpPut("newer", "")).Header.Revision
			finished = s.killMiructlAt(message, restore)
			time.Sleep(time.Second) // in virtual time, until its last messages have arrived
			state := s.contents()
			outcomes[state]++
			if state != "k=saved leased= saved=" {
				if finished || (state != "k=newer leased= newer=" && state != "closed") {
					t.Fatalf("message %d: the etcd has %q", message, state)
				}
				s.must(s.miructl(s.ctx, restore))
			}
			s.expectJump(revision, "saved")
			s.expectTTL(lease, 99_990, 100_000)
		}
		if t.Log(outcomes); len(outcomes) != 3 {
			t.Error("the kills have missed a phase")
		}
	})
}

// killMiructlAt kills a command before its nth message, and reports whether it has finished without sending that.
func (s *etcdScene) killMiructlAt(n int64, command string) (finished bool) {
	var sent atomic.Int64
	life, kill := context.WithCancel(s.ctx)
	defer kill()
	network := tapped(s.site.network.attach(life, nil).dial, func() {
		if sent.Add(1) == n {
			kill()
		}
	})
	code := cli.RunOver(life, network, strings.Fields(command+" --endpoints "+s.router.Addr()), strings.NewReader(""), io.Discard, io.Discard)
	if code != 0 && sent.Load() < n {
		s.t.Fatalf("miructl %s: exit code %d", command, code)
	}
	return sent.Load() < n
}

// contents lists the keys and values, or returns "closed" if a restore has marked the namespace.
func (s *etcdScene) contents() string {
	got, err := s.b.Get(s.ctx, "", clientv3.WithPrefix())
	if strings.Contains(fmt.Sprint(err), "being restored") {
		return "closed"
	}
	s.must(err)
	var pairs []string
	for _, kv := range got.Kvs {
		pairs = append(pairs, fmt.Sprintf("%s=%s", kv.Key, kv.Value))
	}
	return strings.Join(pairs, " ")
}

// revertInPlace gives files the contents of their copies, and removes those that have none. Like a volume snapshot, it
// keeps their inodes, by which a store would otherwise recognize its Raft log as a copy.
func revertInPlace(dir, copies string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(copies, name))
		if errors.Is(err, fs.ErrNotExist) {
			return os.Remove(filepath.Join(dir, name))
		}
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, name), data, 0o600)
	})
}
