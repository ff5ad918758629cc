package daemons

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/tools/internal/pairs"
)

// Router B sees changes that a return to snapshots then loses. It is cut off until router A has passed their revisions.
//
// A simulated machine cannot keep its memory. But one whose clock returns too skips no further than it did in the lost
// history. So it uses those revisions again, as it does with its memory, or below feature level 16.
func TestARouterThatSurvivesAReturnServesNothingOfTheLostHistory(t *testing.T) {
	for name, clockReturns := range map[string]bool{"the revisions skip": false, "the revisions repeat": true} {
		t.Run(name, func(t *testing.T) {
			withEtcd(t, 1, func(s *etcdScene) {
				s.put("kept", "")
				time.Sleep(10 * time.Second) // in virtual time, until that is synced
				revert := s.snapshotMachines()
				taken := time.Now()
				s.restart(0, s.driver, s.stores[0])
				time.Sleep(time.Until(taken.Add(time.Minute))) // in virtual time

				throughB := *s // Router A must not see the lost revisions, or it would cause the jump.
				throughB.a = s.b
				lost := throughB.put("kept", "")
				events := s.watch(s.b, "x/", lost+1)
				for i := range 5 {
					lost = throughB.put(fmt.Sprint("x/old", i), "lost")
					<-events
				}
				s.get("x/", clientv3.WithPrefix())

				reconnect := s.routers[1].Begin(pairs.CutOff)
				revert()
				returned := time.Now()
				if clockReturns {
					s.must(s.stores[0].SetClock(taken.Sub(returned) - 10*time.Millisecond))
				}
				s.restart(0, s.driver, s.stores[0])
				time.Sleep(time.Until(returned.Add(time.Minute))) // in virtual time
				first, keys := s.put("kept", ""), 0
				if repeats := first < lost-5; repeats != clockReturns || lost-first > 3000 {
					s.t.Fatalf("after the lost revision %d, the etcd goes on at %d", lost, first)
				}
				for revision := first; revision <= max(lost, first+7); keys++ {
					revision = s.put(fmt.Sprint("x/new", keys), "present")
				}
				reconnect()

				s.awaitServing()
				got := s.get("x/", clientv3.WithPrefix()).Kvs
				for _, kv := range got {
					if !strings.HasPrefix(string(kv.Key), "x/new") || string(kv.Value) != "present" {
						s.t.Errorf("the list has %s=%s", kv.Key, kv.Value)
					}
				}
				if len(got) != keys {
					s.t.Errorf("the list has %d of %d keys", len(got), keys)
				}
				s.put("x/last", "")
				if r := <-events; r.GetCompactRevision() <= lost {
					s.t.Errorf("the watch goes on with %d events", len(r.GetEvents()))
				}
			})
		})
	}
}

// snapshotMachines kills the placement driver and the only store, and copies their directories. The result kills them again,
// and puts the copies back.
func (s *etcdScene) snapshotMachines() (revert func()) {
	machines, log := []*machine{s.driver, s.stores[0]}, s.stores[0].logDir()
	s.kill(machines)
	for _, m := range machines {
		s.must(m.Snapshot(m.dir + "-snapshot"))
	}
	s.must(os.CopyFS(log+"-snapshot", os.DirFS(log)))
	// A restart removes segments of the log. Links keep their inodes, as a snapshot of the volume would.
	s.must(linkFiles(log, log+"-links"))
	return func() {
		s.kill(machines)
		for _, m := range machines {
			s.must(errors.Join(os.RemoveAll(m.dir), os.CopyFS(m.dir, os.DirFS(m.dir+"-snapshot"))))
		}
		s.must(errors.Join(linkFiles(log+"-links", log), revertInPlace(log, log+"-snapshot")))
	}
}

// linkFiles gives a directory the files of another one that it lacks.
func linkFiles(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o700)
		}
		if err := os.Link(filepath.Join(from, name), filepath.Join(to, name)); !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	})
}
