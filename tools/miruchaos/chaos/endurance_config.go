package chaos

import (
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// EnduranceConfig says how to run the endurance test.
type EnduranceConfig struct {
	BinDir    string // the directory with the binaries of the daemons and miructl
	ReportDir string
	Short     bool
	Out       io.Writer
}

const (
	// enduranceValueBytes is the size of each value. Large values fill the stores in minutes. They also keep the
	// number of keys low, so that the test needs only about 50 MB to remember its writes.
	enduranceValueBytes = 32 << 10
	// endurancePutRate is the number of puts per second, which amounts to 1.25 MiB/s. Gets run at the same rate.
	endurancePutRate = 40
	// enduranceShards is the initial number of shards. It is low so that the test gets to split a large shard, which
	// holds half of all data.
	enduranceShards = 2
	// enduranceDiskStop is the disk usage above which a store gets no new replicas (placement.disk-stop). The test
	// sets the highest allowed value, because all stores share one disk and may nearly fill it.
	enduranceDiskStop = 0.98
	// slowCallTimeout is long enough for an overloaded machine.
	slowCallTimeout = time.Minute
)

// enduranceScale holds the parameters that differ between the full and the short form of the endurance test.
type enduranceScale struct {
	keys uint64
	// These are the number of shards and the size of each ext4 disk image. Only RunBlackouts sets them.
	shards    int
	loopBytes uint64
	// storeFlags are the stores' command-line flags. They must keep the in-memory Raft log small. The test stops one
	// store for a while, and the entries that this store misses must not all fit into that log.
	storeFlags []string

	// These are the durations of the test's phases:
	//   - "total" is for all phases together.
	//   - "quiet" is for the early phase without faults.
	//   - "absence" is for the phase in which a store is kept down.
	//   - minSteady is the minimum for the last phase, which looks for leaks. That phase normally gets all the
	//     remaining time.
	total, quiet, absence, minSteady time.Duration
	ttl, deltaEvery, sampleEvery     time.Duration
}

func (c EnduranceConfig) scale() enduranceScale {
	if c.Short {
		return enduranceScale{
			keys: 2000, storeFlags: []string{"--memory=512MiB", "--workers=1", "--log-retain-bytes=8MiB"},
			total: 90 * time.Second, quiet: 5 * time.Second, absence: 15 * time.Second, minSteady: 20 * time.Second,
			ttl: 15 * time.Second, deltaEvery: 2 * time.Second, sampleEvery: time.Second,
		}
	}
	return enduranceScale{
		keys: 250_000, storeFlags: []string{"--memory=2GiB", "--workers=4"},
		total: time.Hour, quiet: 3 * time.Minute, absence: 10 * time.Minute, minSteady: 12 * time.Minute,
		ttl: 2 * time.Minute, deltaEvery: 10 * time.Second, sampleEvery: 5 * time.Second,
	}
}

// dataBytes is the size of one copy of all values.
func (s enduranceScale) dataBytes() uint64 { return s.keys * enduranceValueBytes }

// stepTimeout returns the timeout for a step of the test that may copy all data. It assumes at least 4 MiB/s. For
// comparison, a full backup reached 5 MiB/s on two cores with a load average of 25.
func (s enduranceScale) stepTimeout() time.Duration {
	return 3*time.Minute + time.Duration(s.dataBytes()/(4<<20))*time.Second
}

// peakCopies is the test's peak disk use, as a multiple of the data's size. The peak comes while a shard splits, and
// is the sum of:
//   - the replicas, with 25% extra for compactions
//   - the new shards from the split
//   - the full backup
//
// Moving replicas needs less space. So does the restore, which begins after the cluster is deleted.
const peakCopies = replicas*1.25 + replicas*1.0/enduranceShards + 1

// fit reduces the number of keys if the disk is too small for them.
func (s *enduranceScale) fit(disk diskspace.Space, out io.Writer) error {
	// Estimate the size of the deltas at the peak of disk use. The peak comes with the shard split, in the first half
	// of the run, so count only half of the run's writes.
	deltas := s.total.Seconds() / 2 * endurancePutRate * enduranceValueBytes
	fixed := deltas + (1-enduranceDiskStop)*float64(disk.CapacityBytes)
	needed := uint64(fixed + peakCopies*float64(s.dataBytes()))
	fmt.Fprintf(out, "%s in each store need up to %s of disk, and %s are free\n",
		humanize.Bytes(s.dataBytes()), humanize.Bytes(needed), humanize.Bytes(disk.FreeBytes))
	if !disk.Below(needed) {
		return nil
	}
	keys := (float64(disk.FreeBytes) - fixed) / peakCopies / enduranceValueBytes
	if keys < float64(s.keys)/4 {
		return fmt.Errorf("the disk is too small even for a quarter of the data: set TMPDIR to one with %s free", humanize.Bytes(needed))
	}
	s.keys = uint64(keys)
	fmt.Fprintf(out, "SCALED DOWN to %s in each store: set TMPDIR to a larger disk for the full size\n", humanize.Bytes(s.dataBytes()))
	return nil
}
