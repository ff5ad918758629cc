package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

func (r *run) restoreTable(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: fmt.Sprintf("Backup and restore of %s keys", report.Count(float64(r.ManyKeys))), Numbers: 1,
		Intro: fmt.Sprintf("The base is written right after the keys, from %d shards. The restore verifies it, and writes it to a new cluster. "+
			"CPU per key includes that of miructl.", r.Shards[0]),
		Header: []string{"work", "time", "keys/s", "CPU per key", "peak memory of the follower"},
	}
	location, base, err := r.baseRow(ctx)
	if err != nil {
		return table, fmt.Errorf("write a base: %w", err)
	}
	restore, err := r.restoreRow(ctx, location)
	if err != nil {
		return table, fmt.Errorf("restore: %w", err)
	}
	table.Rows = [][]string{base, restore}
	return table, nil
}

func (r *run) baseRow(ctx context.Context) (location string, row []string, _ error) {
	r.Say("writing %s keys", report.Count(float64(r.ManyKeys)))
	running, err := r.start(ctx, r.Shards[0], r.ManyKeys)
	if err != nil {
		return "", nil, err
	}
	defer running.Stop()
	r.Say("writing a base")
	var f follower
	began := time.Now()
	servers, err := runner.Charge(running.Processes, func() (err error) {
		f, err = r.follow(ctx, running)
		return err
	})
	if err != nil {
		return "", nil, err
	}
	took := time.Since(began)
	own, err := usage.Take([]usage.Process{f.Process})
	if err != nil {
		return "", nil, err
	}
	peak, err := usage.PeakRSSBytes(f.Process)
	return f.location, append(r.rateCells("base", took, servers.CPU+own[0].CPU), report.Bytes(peak)), err
}

func (r *run) restoreRow(ctx context.Context, location string) ([]string, error) {
	running, err := r.start(ctx, r.Shards[0], 0)
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	r.Say("restoring it")
	var out, errOut bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(r.BinDir, "miructl"),
		"--endpoints="+running.Endpoints("miruvor")[0], "backup", "restore", location, "-o", "json")
	cmd.Stdout, cmd.Stderr = &out, &errOut
	began := time.Now()
	servers, err := runner.Charge(running.Processes, cmd.Run)
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, &errOut)
	}
	took := time.Since(began)
	var restored struct{ Written uint64 }
	if err := json.Unmarshal(out.Bytes(), &restored); err != nil {
		return nil, err
	}
	if restored.Written != r.ManyKeys {
		return nil, fmt.Errorf("%d keys were written, and the cluster had %d", restored.Written, r.ManyKeys)
	}
	return append(r.rateCells("restore", took, servers.CPU+cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()), "-"), nil
}

func (r *run) rateCells(work string, took, cpu time.Duration) []string {
	keys := float64(r.ManyKeys)
	cells := []string{work, report.Micros(took.Microseconds()), report.Count(keys / took.Seconds()), report.Figure(float64(cpu.Microseconds())/keys) + " us"}
	r.Say("  %s, %s keys per second", cells[1], cells[2])
	return cells
}
