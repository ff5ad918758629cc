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

// powerCut cuts the power of as many machines as the cluster's durability settings can tolerate without losing an
// acknowledged write. Those machines lose all unsynced data.
func powerCut(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	return c.cutPower(r, c.expendable(r), disk.LoseAll)
}

// tornWrites cuts the power of some machines, whose disks keep a random part of their unsynced data. Half of the
// time, it cuts the power again while the machines are restarting.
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

// powerFailure cuts the power of all machines. With wal.sync=interval this loses the latest writes, but each
// transaction must survive or be lost as a whole.
func powerFailure(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	said, off, err := c.failPower(r)
	if err != nil {
		return said, err
	}
	return said, startLater(r, off)
}

// failPower cuts the power of all machines, and returns the processes that the caller must start again.
func (c *cluster) failPower(r *rand.Rand) (said string, off []*process, err error) {
	loss := disk.LoseAll
	if r.IntN(3) == 0 {
		loss = disk.LoseSome
	}
	// Kill only a random number of the routers. The survivors test a special case: a router may still remember a
	// write that the stores have lost.
	routers := c.routers[r.IntN(len(c.routers)+1):]
	// Freeze the stores with SIGSTOP before their power is cut, so that they all stop working at the same moment.
	if err := errors.Join(signalAll(syscall.SIGSTOP, c.stores), killAll(routers)); err != nil {
		return "", nil, err
	}
	said, err = c.switchOff(r, c.stateful(), loss)
	return said + ", and killed " + plural.Of(len(routers), "router"), append(c.stateful(), routers...), err
}

// expendable picks machines that can lose power together without losing acknowledged writes. Unless the settings make
// every power cut safe, these are the placement driver and one random store.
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
	_, victim, err := c.replicaOf(ctx, r, key)
	if err != nil {
		return "", err
	}
	if err := victim.disk.StallAtLogSwitch(); err != nil {
		return "", err
	}
	filling, stop := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		value := make([]byte, 512<<10) // 64 of these fill a memtable, and RocksDB then starts a new write-ahead log
		for filling.Err() == nil {
			// Ignore errors. If too few puts succeed, RocksDB starts no new log, and launch.Await below times out.
			_ = c.put(filling, key, value)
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
	sleepRandom(r, 200, 100) // lets every shard write to RocksDB's new write-ahead log
	return c.cutPower(r, []*process{victim}, disk.LoseLogTail)
}

func (c *cluster) cutPower(r *rand.Rand, victims []*process, loss disk.Loss) (string, error) {
	said, err := c.switchOff(r, victims, loss)
	if err != nil {
		return said, err
	}
	return said, startLater(r, victims)
}

// switchOff leaves the machines as a power cut does: without processes, logs in memory and unsynced data.
func (c *cluster) switchOff(r *rand.Rand, victims []*process, loss disk.Loss) (string, error) {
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
	return said, nil
}
