package capacity

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// restoreLoad is the one load that does not run for a given time: each cluster restores the same backup.
const restoreLoad = "restore"

// makeBackup fills a cluster of its own, so that all measured ones begin alike.
func (s *study) makeBackup(ctx context.Context) (err error) {
	if s.backup, err = os.MkdirTemp("", "miruload-backup-"); err != nil {
		return err
	}
	s.Defer(func() { _ = os.RemoveAll(s.backup) })
	s.Say("making a backup of %s keys", report.Count(float64(s.RestoreKeys)))
	source, err := s.StartDaemons(ctx, s.layout(minStores))
	if err != nil {
		return err
	}
	defer source.Stop()
	if err := s.fill(ctx, source); err != nil {
		return err
	}
	_, _, err = s.miructl(ctx, source, "backup", "create", s.backup)
	return err
}

func (s *study) fill(ctx context.Context, c *cluster.Cluster) error {
	const callers, batchKeys, batchBytes = 4, 1024, 1 << 20
	keys, err := workload.NewKeys(keyBytes, s.RestoreKeys)
	if err != nil {
		return err
	}
	kv, err := client.Open(ctx, c.Endpoints("miruvor")[0], client.Options{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer kv.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(callers)
	value := make([]byte, s.RestoreValueBytes)
	for i := uint64(0); i < s.RestoreKeys && ctx.Err() == nil; {
		var batch []client.Op
		for ; i < s.RestoreKeys && len(batch) < batchKeys && len(batch)*len(value) < batchBytes; i++ {
			workload.Filler(value, i)
			batch = append(batch, client.PutOp(keys.Key(i), value))
		}
		group.Go(func() error { return runner.WriteBatch(ctx, kv, batch) })
	}
	return group.Wait()
}

// restore needs a prefix and --full-speed, because the other loads have left their keys and their recent traffic.
func (s *study) restore(ctx context.Context, z *size, to *cluster.Cluster) error {
	l := z.samples[restoreLoad]
	l.Cluster = to
	return l.Record(func() (runner.Sample, error) {
		began := time.Now()
		out, cpu, err := s.miructl(ctx, to, "backup", "restore", s.backup, "--to-prefix=/", "--full-speed")
		if err != nil {
			return runner.Sample{}, err
		}
		sample := runner.Sample{Calls: int(s.RestoreKeys), Took: time.Since(began)}
		var restored struct{ Written uint64 }
		if json.Unmarshal(out, &restored) != nil || restored.Written != s.RestoreKeys {
			return sample, fmt.Errorf("the backup has %d keys, and the restore reports %s", s.RestoreKeys, out)
		}
		z.clientCores[restoreLoad] = max(z.clientCores[restoreLoad], cpu.Seconds()/sample.Took.Seconds())
		s.Say("  %s: %s keys per second", restoreLoad, report.Count(sample.PerSecond()))
		return sample, nil
	})
}

func (s *study) miructl(ctx context.Context, c *cluster.Cluster, args ...string) (out []byte, cpu time.Duration, err error) {
	args = append(args, "--output=json", "--timeout=1m", "--endpoints="+strings.Join(c.Endpoints("miruvor"), ","))
	cmd := exec.CommandContext(ctx, filepath.Join(s.BinDir, "miructl"), args...)
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	if out, err = cmd.Output(); err != nil {
		return nil, 0, fmt.Errorf("miructl %s: %w: %s", strings.Join(args, " "), err, &errOut)
	}
	return out, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

func (s *study) terabyteTable() result.Table {
	table := result.Table{Title: "Projected hours to restore a terabyte", Intro: fmt.Sprintf(
		"From a restore of %s keys with random values of %d bytes, including their verification. Divide core-hours by the cores that a process can use. "+
			"A terabyte needs more compactions, so these are lower bounds.", report.Count(float64(s.RestoreKeys)), s.RestoreValueBytes)}
	hours := func(title string, microsPerKey float64) runner.Cell {
		keys := 1e12 / float64(keyBytes+s.RestoreValueBytes)
		return runner.Text(title, report.Figure(keys*microsPerKey/float64(time.Hour.Microseconds())))
	}
	for _, z := range s.sizes {
		samples := z.samples[restoreLoad].Samples
		micros := 1e6 / runner.Rate.Median(samples)
		runner.AddRow(&table, runner.Text("stores", fmt.Sprint(z.stores)), hours("hours at this rate", micros),
			hours("core-hours: busiest store", busiestCPU("kvnode").Median(samples)), hours("busiest router", busiestCPU("router").Median(samples)),
			hours("miructl", micros*z.clientCores[restoreLoad]))
	}
	return table
}
