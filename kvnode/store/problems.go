package store

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// logStep is an operation on a worker's log files that can fail.
type logStep int

const (
	checkFiles logStep = iota
	writeFrames
	admitEntries
	addFile
	removeFiles
	rewriteFiles
	logSteps
)

// logErrors holds the latest error of each kind of operation on the Raft log files, so that the success of one kind
// never hides the failure of another. Only the worker writes it, and any goroutine may read it.
type logErrors [logSteps]atomic.Pointer[error]

func (l *logErrors) set(step logStep, err error) {
	if err != nil {
		l[step].Store(new(err))
	} else if l[step].Load() != nil {
		l[step].Store(nil)
	}
}

// checkLogs runs at each tick. It detects a Raft log that stays at its size limit, and log files that were deleted
// while the store was running.
func (w *worker) checkLogs() {
	l := &w.logs
	if l.writer.Room() >= minRoomBytes {
		l.lowRoomTicks = 0
		l.errors.set(admitEntries, nil)
	} else {
		l.lowRoomTicks++
	}
	if l.lowRoomTicks >= backpressureTicks {
		// Switch to a new segment file if the current one is full, so that the old file can be freed. Normally the
		// next write makes that switch. But that write might never come, because writes are being refused for lack of
		// room.
		l.writer.RotateIfDue()
		l.errors.set(admitEntries, fmt.Errorf("%w: its files have reached their size limit", segment.ErrFull))
	}
	if w.ticks%checkTicks == 0 {
		l.errors.set(checkFiles, l.writer.Check())
	}
	w.noteMissingFiles()
	if l.rewriting {
		l.rewritingTicks++
	}
	if l.rewritingTicks == backpressureTicks {
		l.errors.set(rewriteFiles, fmt.Errorf("%w in time", segment.ErrVanished))
	}
}

// If segment files disappear, the worker rewrites the Raft logs to new files (R29b). noteMissingFiles logs a message
// at the start and at the end of that rewrite. The store reports a health problem only if the rewrite fails or is
// slow.
func (w *worker) noteMissingFiles() {
	l := &w.logs
	if l.rewriting == l.writer.Missing() {
		return
	}
	l.rewriting = !l.rewriting
	l.rewritingTicks = 0
	l.errors.set(rewriteFiles, nil)
	if l.rewriting {
		w.store.log.Warn("files of the Raft log were removed or replaced; writing them again",
			"dir", w.store.config.LogDir, "worker", w.index, "todo", stopCleaning)
	} else {
		w.store.log.Info("the Raft log is complete again", "dir", w.store.config.LogDir, "worker", w.index)
	}
}

const stopCleaning = "stop what cleans that directory (systemd: RemoveIPC=no)"

// logStuck reports whether any worker is unable to write to its Raft log files.
func (s *Store) logStuck() bool {
	return slices.ContainsFunc(s.workers, func(w *worker) bool { return w.logs.errors[writeFrames].Load() != nil })
}

// Problems lists what the store knows to be wrong with itself. The list has at most one problem of each kind.
func (s *Store) Problems() []*pdpb.StoreProblem {
	all := s.logProblems()
	all = append(all, s.tableProblems()...)
	if s.stalledTicks.Load() >= backpressureTicks {
		all = append(all, &pdpb.StoreProblem{
			Kind: pdpb.ProblemWritesStalled,
			What: "its database has stopped writes because flushes and compactions do not keep up",
			Todo: "check its disk, write less, or add a store",
		})
	}
	if p := s.DiskProblem(); p != nil {
		all = append(all, p)
	}
	all = append(all, s.upkeepProblems()...)
	if t := s.clocks.Load(); t != nil {
		all = slices.Concat(all, t.clockProblems(s.config.MaxClockSkew), t.linkProblems())
	}
	return all
}

// tableFiles is an engine that keeps its data in files and compacts them.
type tableFiles interface {
	DamagedFiles() []string
	DamagedSpaces() map[engine.Space]error
	CompactionsOff() bool
}

func (s *Store) tableProblems() (all []*pdpb.StoreProblem) {
	e, ok := s.config.Engine.(tableFiles)
	if !ok {
		return nil
	}
	if files := e.DamagedFiles(); len(files) > 0 {
		all = append(all, &pdpb.StoreProblem{
			Kind: pdpb.ProblemDataDamaged,
			What: fmt.Sprintf("its database is damaged: it cannot read all of %s (damaged files: %d)", files[0], len(files)),
			Todo: "check its disk; the replica is rebuilt if another store has a good copy, and otherwise save its data (docs/operations/disasters.md)",
		})
	}
	if e.CompactionsOff() {
		all = append(all, &pdpb.StoreProblem{
			Kind: pdpb.ProblemNoCompactions,
			What: "it runs with --no-compactions, so writes make its reads slower and free no space",
			Todo: "save its data and replace it, or restart it without the flag",
		})
	}
	return all
}

// LogState says what is wrong with the files of the log, "" if nothing is.
func (s *Store) LogState() string {
	if all := s.logProblems(); len(all) > 0 {
		return all[0].What
	}
	return ""
}

func (s *Store) logProblems() (all []*pdpb.StoreProblem) {
	for step := range logSteps {
		for _, w := range s.workers {
			err := w.logs.errors[step].Load()
			if err == nil {
				continue
			}
			p := logProblem(s.config.LogDir, *err)
			if !slices.ContainsFunc(all, func(q *pdpb.StoreProblem) bool { return q.Kind == p.Kind }) {
				all = append(all, p)
			}
		}
	}
	return all
}

func logProblem(dir string, err error) *pdpb.StoreProblem {
	switch {
	case errors.Is(err, segment.ErrVanished):
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemLogMissing,
			What: "its Raft log is gone: files in " + dir + " were removed or replaced, and " + err.Error(),
			Todo: stopCleaning + " and check its file system; if the problem stays, restart the store with SIGTERM",
		}
	case errors.Is(err, segment.ErrFull):
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemLogFull,
			What: fmt.Sprintf("its replicas accept no writes: %v", err),
			Todo: "make room on the file system of " + dir + "; if it has room, restart the store",
		}
	}
	return &pdpb.StoreProblem{
		Kind: pdpb.ProblemLogError,
		What: fmt.Sprintf("its Raft log cannot be maintained: %v", err),
		Todo: "check the permissions and the file system of " + dir,
	}
}

// Fail stops the store in the same way as a failed disk write does. It is for faults that are detected outside the
// store.
func (s *Store) Fail(err error) { s.fault("go on", err) }

// Failed reports whether the store has stopped because of a fault.
func (s *Store) Failed() bool { return s.faulted.Load() }
