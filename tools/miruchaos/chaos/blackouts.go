package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/scrape"
)

// BlackoutsConfig configures RunBlackouts, the test that cuts the power of all machines at once.
type BlackoutsConfig struct {
	BinDir, ReportDir string
	Words             string // the path of a word list, whose words the test uses as keys
	Rounds            int
	DataBytes         uint64 // the amount of data in each store
	Out               io.Writer
}

const (
	blackoutShards = 16
	// blackoutDiskShare is how full the disks are at each power failure.
	blackoutDiskShare = 0.8
	// blackoutSlackBytes is the disk space that a store gets in addition to its data. It covers the store's emergency
	// reserve file, the write-ahead log, and the compactions while the test data is loaded.
	blackoutSlackBytes = 3 << 30
	// blackoutLoadTime is how long the load runs before each power failure.
	blackoutLoadTime = 3 * time.Second
	wordPrefix       = "word/"
	wordWriters      = 256
)

// blackouts reuses the data, the workload and the checks of the endurance test.
type blackouts struct {
	*endurance
	words []string
}

// RunBlackouts repeatedly cuts the power of all machines. It checks that no write is lost, and that each recovery
// finishes. It also checks that replicas catch up from the journals, without copying a whole shard as a snapshot. If
// a check fails, it returns an error of type Found.
func RunBlackouts(ctx context.Context, c BlackoutsConfig) error {
	text, err := os.ReadFile(c.Words)
	if err != nil {
		return fmt.Errorf("%w: install wamerican-huge, or name another list with --words", err)
	}
	scale := enduranceScale{
		keys: c.DataBytes / enduranceValueBytes, shards: blackoutShards, loopBytes: c.DataBytes/4*5 + blackoutSlackBytes,
		storeFlags: []string{"--memory=2GiB", "--workers=4"}, sampleEvery: time.Second,
	}
	if space, err := diskspace.Of(os.TempDir()); err == nil && space.Below(replicas*scale.loopBytes) {
		return fmt.Errorf("the disk is too small: set TMPDIR to one with %s free, or lower --data-bytes", humanize.Bytes(replicas*scale.loopBytes))
	}
	if err := os.MkdirAll(c.ReportDir, 0o755); err != nil {
		return err
	}
	config := EnduranceConfig{BinDir: c.BinDir, ReportDir: c.ReportDir, Out: c.Out}
	b := blackouts{endurance: newEndurance(config, scale)}
	for word := range strings.FieldsSeq(string(text)) {
		b.words = append(b.words, wordPrefix+word)
	}
	defer b.close()
	if err := b.open(ctx, config); err != nil {
		return err
	}
	return b.runRounds(ctx, c.Rounds)
}

func (b blackouts) runRounds(ctx context.Context, rounds int) (failures error) {
	stopProgress := every(ctx, 30*time.Second, func(context.Context) { b.report.progress("running") })
	defer stopProgress()
	if err := b.step(ctx, "write the words", b.writeWords); err != nil {
		return err
	}
	if err := b.step(ctx, "fill", b.fill); err != nil {
		return err
	}
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	for round := 1; round <= rounds; round++ {
		name := fmt.Sprint("power failure ", round)
		fault := audited(func(ctx context.Context, _ *cluster, _ *rand.Rand) (string, error) {
			return "", b.round(ctx, round == 2)
		})
		err := b.stepUnderLoad(ctx, name, func(ctx context.Context) error {
			_, err := fault(ctx, b.cluster, random)
			return err
		})
		if err != nil {
			return errors.Join(failures, err)
		}
		failures = errors.Join(failures, b.newWrongValues(name), in(name, b.cluster.checkNoSnapshot(ctx)))
	}
	b.report.figure("keys written once beside the failures", len(b.cluster.writtenOnce))
	return errors.Join(failures, b.step(ctx, "check the replicas", func(ctx context.Context) error {
		return errors.Join(b.checkData(ctx), b.cluster.audit(ctx, auditPrefix, b.cluster.writtenOnce), b.cluster.audit(ctx, wordPrefix, b.words))
	}))
}

func (b blackouts) writeWords(ctx context.Context) error {
	writers, ctx := errgroup.WithContext(ctx)
	writers.SetLimit(wordWriters)
	for _, word := range b.words {
		writers.Go(func() error { return b.cluster.put(ctx, word, []byte(word)) })
	}
	return writers.Wait()
}

func (b blackouts) round(ctx context.Context, twice bool) error {
	routes, err := b.cluster.routes(ctx)
	if err = errors.Join(err, b.fillDisks(), b.hold(ctx, blackoutLoadTime)); err != nil {
		return err
	}
	if err := b.cutAllPower(); err != nil {
		return err
	}
	if twice {
		if err := errors.Join(b.awaitRecoveryBegun(ctx, routes), b.cutAllPower()); err != nil {
			return err
		}
	}
	started := time.Now()
	err = b.expect(ctx, "not all shards serve", func(ctx context.Context) error {
		_, err := b.writeMarkers(ctx, routes)
		return err
	})
	if err != nil {
		return err
	}
	b.report.figure("from the stores' start until all shards serve", time.Since(started).Round(100*time.Millisecond))
	return b.awaitRepair(ctx)
}

// fillDisks writes a filler file to each store's disk, so that the used fraction of the disk reaches
// blackoutDiskShare.
func (b blackouts) fillDisks() error {
	for _, p := range b.cluster.stores {
		f, err := os.Create(filepath.Join(p.home, "filler"))
		if err != nil {
			return err
		}
		space, err := diskspace.Of(p.home)
		if excess := int64(space.FreeBytes) - int64((1-blackoutDiskShare)*float64(space.CapacityBytes)); excess > 0 {
			err = unix.Fallocate(int(f.Fd()), 0, 0, excess)
		}
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// cutAllPower cuts the power of all machines, and returns when all processes have been started again.
func (b blackouts) cutAllPower() error {
	c := b.cluster
	err := signalAll(syscall.SIGKILL, c.all())
	for _, p := range c.stateful() {
		err = errors.Join(err, p.loop.PowerOff())
	}
	for _, p := range c.all() {
		<-p.child.Done()
	}
	for _, p := range c.stateful() {
		err = errors.Join(err, p.loop.PowerOn(), p.loseLog())
	}
	if err != nil {
		return err
	}
	return startAll(c.all())
}

// awaitRecoveryBegun waits until the placement driver has chosen the replica from which some shard is recovered.
func (b blackouts) awaitRecoveryBegun(ctx context.Context, before []*pdpb.Route) error {
	generations := map[uint64]uint32{}
	for _, route := range before {
		generations[route.Shard] = route.GetEpoch().GetGeneration()
	}
	return launch.Await(ctx, b.stepTimeout, func(ctx context.Context) error {
		list, err := b.pd.ListShards(ctx)
		begun, finished := 0, 0
		for _, s := range list.GetShards() {
			if route := s.GetRoute(); route.GetEpoch().GetGeneration() > generations[route.GetShard()] {
				begun++
				if route.Leader != 0 {
					finished++
				}
			}
		}
		if begun == 0 {
			return errors.Join(err, errors.New("no shard is being recovered"))
		}
		b.report.printf("the power fails again: %d of %d shards have a new generation, and %d a leader", begun, len(before), finished)
		return nil
	})
}

// checkNoSnapshot fails if a store has sent a snapshot since its start.
func (c *cluster) checkNoSnapshot(ctx context.Context) error {
	for _, p := range c.stores {
		page, err := scrape.Read(ctx, p.metricsAddr)
		if err != nil {
			return err
		}
		bytes, err := page.Count("miruvor_store_snapshot_sent_bytes_total")
		if err != nil {
			return err
		}
		if bytes > 0 {
			return Found{fmt.Sprintf("%s has sent %s of snapshots", p.name, humanize.Bytes(uint64(bytes)))}
		}
	}
	return nil
}
