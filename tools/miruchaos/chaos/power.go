package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// powerCut cuts the power of as many machines as the settings promise to survive.
// They lose everything unsynced.
func powerCut(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	return c.cutPower(r, c.expendable(r), disk.LoseAll)
}

// tornWrites cuts the power of some machines, whose disks keep a random part of
// what was unsynced. It may do so again while they start.
func tornWrites(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victims := some(r, c.expendable(r))
	said, err := c.cutPower(r, victims, disk.LoseSome)
	if err != nil || r.IntN(2) == 0 {
		return said, err
	}
	length := sleepRandom(r, 0, 600)
	_, err = c.cutPower(r, victims, disk.LoseSome)
	return fmt.Sprintf("%s, and again after %v", said, length), err
}

// powerFailure cuts the power of all machines. With wal.sync=interval this loses the latest
// writes, but no part of a transaction.
func powerFailure(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	loss := disk.LoseAll
	if r.IntN(3) == 0 {
		loss = disk.LoseSome
	}
	// Some routers may survive, and so remember writes that the stores have lost.
	routers := c.routers[r.IntN(len(c.routers)+1):]
	// SIGSTOP halts all stores at the same moment.
	if err := errors.Join(signalAll(syscall.SIGSTOP, c.stores), killAll(routers)); err != nil {
		return "", err
	}
	said, err := c.cutPower(r, c.stateful(), loss)
	return said + ", and killed " + plural.Of(len(routers), "router"), errors.Join(err, startAll(routers))
}

// expendable draws machines that may lose power together without a loss of
// acknowledged writes.
func (c *cluster) expendable(r *rand.Rand) []*process {
	if c.config.survivesAnyPowerCut() {
		return c.stateful()
	}
	store, _ := oneOf(r, c.stores)
	return []*process{c.pd, store}
}

// logGap cuts the power of a store just after RocksDB has begun a new write-ahead log. The disk keeps the new log and
// loses the end of the previous log.
func logGap(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	const key = "filler"
	_, store, err := c.replicaOf(ctx, r, key)
	if err != nil {
		return "", err
	}
	victim := c.stores[store-1]
	if err := victim.disk.StallAtLogSwitch(); err != nil {
		return "", err
	}
	filling, stop := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		value := make([]byte, 512<<10) // 64 such values fill a memtable, which starts a new log
		for filling.Err() == nil {
			_ = c.put(filling, key, value) // the wait below fails if too few puts succeed
		}
	}()
	err = launch.Await(ctx, 3*mendTakes, func(context.Context) error {
		stalled, err := victim.disk.Stalled()
		if err == nil && !stalled {
			err = fmt.Errorf("%s has not had two unsynced write-ahead logs", victim.name)
		}
		return errors.Join(err, c.running())
	})
	stop()
	<-stopped
	if err != nil {
		return "", err
	}
	sleepRandom(r, 200, 100) // lets every shard write to the new log
	return c.cutPower(r, []*process{victim}, disk.LoseLogTail)
}

func (c *cluster) cutPower(r *rand.Rand, victims []*process, loss disk.Loss) (string, error) {
	said := fmt.Sprintf("cut the power of %s, losing %s", names(victims), loss)
	if err := signalAll(syscall.SIGKILL, victims); err != nil {
		return said, err
	}
	for _, p := range victims {
		err := errors.Join(p.powerOff(), p.disk.PowerOn(loss, r.Uint64()))
		if err == nil && p != c.pd && c.config.RaftLog == "memory" {
			err = p.loseLog()
		}
		if err == nil && c.config.showsReboots() {
			err = p.reboot(r.Uint64())
		}
		if err != nil {
			return said, err
		}
	}
	return said, startLater(r, victims)
}
