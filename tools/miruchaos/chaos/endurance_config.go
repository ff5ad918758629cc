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
	// Large values fill the stores in minutes. They also need few keys, which keeps the load's ledger of writes at
	// about 50 MB.
	enduranceValueBytes = 32 << 10
	// endurancePutRate is the number of puts per second, which amounts to 1.25 MiB/s. Gets run at the same rate.
	endurancePutRate = 40
	// enduranceShards is so small that the one shard that the test splits holds half of the data.
	enduranceShards = 2
	// enduranceDiskStop is the largest allowed value of the setting placement.disk-stop. The test uses it because all
	// stores share one disk.
	enduranceDiskStop = 0.98
	// slowCallTimeout bounds one call on a starved machine.
	slowCallTimeout = time.Minute
)

// enduranceScale holds the parameters that differ between the full and the short form of the endurance test.
type enduranceScale struct {
	keys uint64
	// Only the test of blackouts sets the fields shards and loopBytes.
	shards    int
	loopBytes uint64
	// storeFlags must make the log in memory too small for the writes that a stopped store misses.
	storeFlags []string

	// total is how long the load runs in all phases together. The steady phase fills the remaining time. The field
	// minSteady is the shortest duration of that phase.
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

// stepTimeout bounds a step that may copy all data. It allows 4 MiB/s: on two cores with a load
// average of 25, a base backup reached 5 MiB/s.
func (s enduranceScale) stepTimeout() time.Duration {
	return 3*time.Minute + time.Duration(s.dataBytes()/(4<<20))*time.Second
}

// peakCopies counts the copies of the data on disk during the split: the replicas with a quarter more for
// compactions, the children of one shard, and the base backup. The moves need less. So does the restore,
// which begins after the cluster is deleted.
const peakCopies = replicas*1.25 + replicas*1.0/enduranceShards + 1

// fit reduces the number of keys if the disk is too small for them.
func (s *enduranceScale) fit(disk diskspace.Space, out io.Writer) error {
	// the split happens in the first half of the run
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
