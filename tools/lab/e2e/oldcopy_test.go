package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	pdclient "github.com/miruvor/miruvor/pd/client"
)

// Stores 1 and 3 acknowledge writes, and store 3 then returns without them. If it voted, store 2
// would lead and erase them.
func TestEndToEndAnOldCopyOfAStoreNeverVotes(t *testing.T) {
	t.Parallel()
	const keys = 100
	c := startCluster(t, 3, 2, fewReplicas)
	holder, lagging, victim := c.stores[0], c.stores[1], c.stores[2]
	victim.stop()
	restore := victim.copyDataDir()
	victim.start()
	c.awaitHealthy()
	lagging.stop()
	c.loadNumbered(keys)
	victim.stop()
	holder.stop()

	restore()
	expectText(t, victim.refuses(time.Minute), "the placement driver refuses store 3", "old copy", "--copied-raft-log=discard")
	c.healthNames("its data directory is an old copy")
	lagging.start()
	expectText(t, victim.refuses(time.Minute), "refused at an earlier start", "old copy")

	holder.start()
	c.expectNumbered(keys)
	victim.spec.Args = append(victim.spec.Args, "--copied-raft-log=discard")
	victim.start()
	c.awaitHealthy()
	c.expectNumbered(keys)
}

// A snapshot of a running store has the right boot. Only its sequence number shows its age.
func TestEndToEndASnapshotOfARunningStoreIsRefused(t *testing.T) {
	t.Parallel()
	const keys = 100
	c := startCluster(t, 3, 2, fewReplicas)
	victim := c.stores[2]
	c.awaitSyncedBeyond(3, 0)
	signal(victim, syscall.SIGSTOP)
	restore := victim.copyDataDir()
	signal(victim, syscall.SIGCONT)
	c.awaitHealthy()
	before := c.awaitSyncedBeyond(3, 0)
	c.loadNumbered(keys)
	c.awaitSyncedBeyond(3, before+keys)
	victim.kill()

	restore()
	expectText(t, victim.refuses(time.Minute), "old copy", "but that boot has synced")
	c.awaitReplacement(victim)
	c.expectNumbered(keys)
}

// copyDataDir returns a function that replaces the data directory by its present content.
func (p *process) copyDataDir() (restore func()) {
	p.t.Helper()
	saved := p.dataDir + "-copy"
	if err := os.CopyFS(saved, os.DirFS(p.dataDir)); err != nil {
		p.t.Fatal(err)
	}
	return func() {
		if err := errors.Join(os.RemoveAll(p.dataDir), os.RemoveAll(p.logDir), os.Rename(saved, p.dataDir)); err != nil {
			p.t.Fatal(err)
		}
	}
}

// awaitSyncedBeyond waits until a store has reported a higher synced sequence number, and returns it.
func (c *cluster) awaitSyncedBeyond(store int, sequence uint64) (synced uint64) {
	c.t.Helper()
	pd, err := pdclient.Open([]string{c.pd.addr}, pdclient.Options{Credentials: insecure.NewCredentials()})
	if err != nil {
		c.t.Fatal(err)
	}
	defer pd.Close()
	eventually(c.t, time.Minute, "a report of a sync", func() error {
		list, err := pd.ListStores(c.t.Context())
		if err != nil {
			return err
		}
		synced = list.Stores[store-1].GetStats().GetSyncedSequence()
		if synced <= sequence {
			return fmt.Errorf("store %d has synced %d, want more than %d", store, synced, sequence)
		}
		return nil
	})
	return synced
}

// expectNumbered checks the keys that loadNumbered has written.
func (c *cluster) expectNumbered(keys int) {
	c.t.Helper()
	c.awaitReadable("k00000")
	if found := strings.Count(c.ctl("kv", "scan"), "\tv\n"); found != keys {
		c.t.Errorf("%d of %d acknowledged writes are left", found, keys)
	}
}
