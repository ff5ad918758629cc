package segment

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// modelLog is what a replica's frames add up to, by the plainest means. It
// forgets no entry that was not overwritten or reset.
type modelLog struct {
	raftlog.Persisted
	needed uint64 // entries up to it may be missing from a recovery
}

func (m *modelLog) last() raftlog.Position { return m.Last() }

func (m *modelLog) take(f raftlog.Frame) {
	switch f.Kind {
	case raftlog.Image:
		m.Base, m.Entries, m.HardState = f.Base, nil, f.HardState
		m.needed = f.Base.Index
	case raftlog.Reset:
		m.Base, m.Entries = f.Base, nil
		m.needed = f.Base.Index
	}
	if hasHard(&f) {
		m.HardState = f.HardState
	}
	if len(f.Entries) > 0 {
		keep := f.Entries[0].GetIndex() - m.Base.Index - 1
		m.Entries = append(m.Entries[:keep:keep], f.Entries...)
	}
}

func (m *modelLog) termAt(index uint64) uint64 {
	if index == m.Base.Index {
		return m.Base.Term
	}
	return m.Entries[index-m.Base.Index-1].GetTerm()
}

// missing says how a recovery falls short of the model; "" if it does not.
func (m *modelLog) missing(got raftlog.Persisted) string {
	if got.Base.Index > m.needed || got.Base.Index < m.Base.Index {
		return fmt.Sprintf("the log begins behind %d, and is needed from %d", got.Base.Index, m.needed)
	}
	want := m.Persisted
	want.Base = raftlog.Position{Index: got.Base.Index, Term: m.termAt(got.Base.Index)}
	want.Entries = m.Entries[got.Base.Index-m.Base.Index:]
	return differs(got, want)
}

// machine is a store of several workers under random work, and the model.
type machine struct {
	t         *rapid.T
	options   Options
	dir       *Dir
	writers   []*Writer
	requested []Span // asked for by PrepareRotation and not in the record
	written   []bool // in the record, and ConfirmSpan not yet called
	record    Manifest
	logs      []map[ident.PeerID]*modelLog // by worker
	minted    uint64

	full, restarts, images, sheds, removals int // how often, to see that it happens
}

func newMachine(t *rapid.T, path string) *machine {
	workers := rapid.IntRange(1, 3).Draw(t, "workers")
	m := &machine{t: t, options: Options{
		Path: path, Owner: testOwner, Workers: workers,
		FileBytes: 4 << 10, BudgetBytes: int64(workers) * 24 << 10,
	}}
	m.logs = make([]map[ident.PeerID]*modelLog, workers)
	for i := range m.logs {
		m.logs[i] = map[ident.PeerID]*modelLog{}
	}
	m.start()
	m.begin()
	return m
}

func (m *machine) start() {
	m.options.Boot++
	dir, err := Open(m.options)
	m.ok(err)
	m.dir = dir
}

// begin writes what the model has into files of this life.
func (m *machine) begin() {
	m.writers = m.beginWriters()
	m.requested, m.written = make([]Span, len(m.writers)), make([]bool, len(m.writers))
	m.record = Manifest{Boot: m.options.Boot}
	for _, w := range m.writers {
		m.record.Sequences = append(m.record.Sequences, w.Span())
		m.ok(w.ConfirmSpan(w.Span()))
	}
	m.ok(m.dir.Sweep())
}

func (m *machine) beginWriters() []*Writer {
	var writers []*Writer
	for i, logs := range m.logs {
		var images []raftlog.Frame
		for _, p := range sorted(logs) {
			images = append(images, imageFrom(logs[p], logs[p].needed))
		}
		w, err := m.dir.Begin(i, images)
		m.ok(err)
		writers = append(writers, w)
	}
	return writers
}

func sorted(logs map[ident.PeerID]*modelLog) []ident.PeerID {
	var ids []ident.PeerID
	for p := range logs {
		ids = append(ids, p)
	}
	slices.Sort(ids)
	return ids
}

func (m *machine) ok(err error) {
	if err != nil {
		m.t.Fatalf("%v", err)
	}
}

// turn writes frames of some replicas of a worker, with the images that were
// asked for, and does a random part of what it leaves to be done.
func (m *machine) turn() {
	worker := rapid.IntRange(0, len(m.writers)-1).Draw(m.t, "worker")
	w, logs := m.writers[worker], m.logs[worker]
	var frames []raftlog.Frame
	draft := map[ident.PeerID]*modelLog{}
	for p, log := range logs {
		c := *log
		draft[p] = &c
	}
	for _, hold := range w.Holders() {
		shed, log := m.shed(w, logs[hold.Peer], hold), draft[hold.Peer]
		log.needed = logs[hold.Peer].needed
		if shed {
			m.sheds++
			continue
		}
		f := imageFrom(log, log.needed)
		log.take(f)
		frames = append(frames, f)
		m.images++
	}
	for range rapid.IntRange(0, 5).Draw(m.t, "frames") {
		if f, ok := m.frame(worker, draft); ok {
			frames = append(frames, f)
		}
	}
	switch err := w.Write(frames); {
	case errors.Is(err, ErrFull):
		m.full++
	default:
		m.ok(err)
		m.logs[worker] = draft
	}
	m.compact(worker)
	m.tend(worker, func(step string) bool { return rapid.Bool().Draw(m.t, step) })
}

// shed lets a log forget what holds a file, if all of that is committed. It reports
// whether the log holds the file no more.
func (m *machine) shed(w *Writer, log *modelLog, hold Holder) bool {
	if hold.Last > log.HardState.Commit || rapid.Bool().Draw(m.t, "copy") {
		return false
	}
	log.needed = max(log.needed, hold.Last)
	w.Compacted(hold.Peer, log.needed)
	return !w.Holds(hold.Peer)
}

// imageFrom is an image of the log from a base on.
func imageFrom(log *modelLog, base uint64) raftlog.Frame {
	k := log.Persisted
	k.Entries = slices.Clone(log.Entries[base-log.Base.Index:])
	k.Base = raftlog.Position{Index: base, Term: log.termAt(base)}
	return imageOf(k)
}

// frame draws a change of one replica's log, as raft could make it.
func (m *machine) frame(worker int, logs map[ident.PeerID]*modelLog) (raftlog.Frame, bool) {
	ids := sorted(logs)
	if len(ids) == 0 || (len(ids) < 6 && rapid.IntRange(0, 9).Draw(m.t, "new") == 0) {
		return m.newReplica(worker, logs), true
	}
	p := rapid.SampledFrom(ids).Draw(m.t, "peer")
	log := logs[p]
	f := raftlog.Frame{Kind: raftlog.Append, Shard: log.Shard, Generation: log.Generation, Peer: p}
	hs := log.HardState
	switch rapid.SampledFrom([]string{"extend", "extend", "extend", "overwrite", "commit", "vote", "reset", "forget", "nothing"}).Draw(m.t, "what") {
	case "extend":
		f.Entries = m.entries(log.last().Index+1, max(hs.Term, log.last().Term))
		if rapid.Bool().Draw(m.t, "with hard state") || hs.Term < f.Entries[0].GetTerm() {
			hs.Term = f.Entries[0].GetTerm()
			hs.Commit = log.last().Index
			f.HardState = hs
		}
	case "overwrite":
		first := rapid.Uint64Range(hs.Commit+1, max(hs.Commit, log.last().Index)+1).Draw(m.t, "first")
		hs.Term++
		f.Entries, f.HardState = m.entries(first, hs.Term), hs
	case "commit":
		hs.Commit = rapid.Uint64Range(hs.Commit, log.last().Index).Draw(m.t, "commit")
		f.HardState = hs
	case "vote":
		hs.Term, hs.Vote = hs.Term+1, uint64(peer(9))
		f.HardState = hs
	case "reset":
		index := log.last().Index + rapid.Uint64Range(0, 20).Draw(m.t, "ahead")
		f.Kind, f.Base = raftlog.Reset, raftlog.Position{Index: index, Term: hs.Term}
		hs.Commit = index
		f.HardState = hs
	case "forget":
		f.Kind = raftlog.Forget
		delete(logs, p)
		return f, true
	}
	log.take(f)
	return f, true
}

func (m *machine) newReplica(worker int, logs map[ident.PeerID]*modelLog) raftlog.Frame {
	m.minted++
	base := raftlog.Position{Index: rapid.Uint64Range(0, 5).Draw(m.t, "base")}
	base.Term = min(base.Index, 1)
	f := raftlog.Frame{
		Kind: raftlog.Image, Shard: ident.ShardID(m.minted), Generation: 1, Base: base,
		Peer:      ident.NewPeerID(testOwner.Store, m.options.Boot, m.minted),
		HardState: raftmsg.HardState{Term: base.Term, Commit: base.Index},
	}
	log := &modelLog{Persisted: raftlog.Persisted{Shard: f.Shard, Generation: 1, Peer: f.Peer}}
	log.take(f)
	logs[f.Peer] = log
	return f
}

func (m *machine) entries(first, term uint64) []*raftpb.Entry {
	n := rapid.IntRange(1, 4).Draw(m.t, "entries")
	return entries(first, n, max(term, 1), rapid.SampledFrom([]int{0, 1, 60, 700}).Draw(m.t, "size"))
}

// compact lets some logs forget what is committed.
func (m *machine) compact(worker int) {
	for _, p := range sorted(m.logs[worker]) {
		log := m.logs[worker][p]
		if log.HardState.Commit > log.needed && rapid.IntRange(0, 2).Draw(m.t, "compact") == 0 {
			log.needed = rapid.Uint64Range(log.needed, log.HardState.Commit).Draw(m.t, "to")
			m.writers[worker].Compacted(p, log.needed)
		}
	}
}

// tend lets the record follow a writer at its own pace: asked for, written,
// confirmed for are three moments, and a crash may come between them.
func (m *machine) tend(worker int, takes func(step string) bool) {
	w := m.writers[worker]
	if span, changed, err := w.PrepareRotation(); err != nil {
		m.ok(err)
	} else if changed {
		m.requested[worker] = span
	}
	if m.requested[worker] != (Span{}) && takes("write the record") {
		m.record.Sequences[worker], m.written[worker] = m.requested[worker], true
		m.requested[worker] = Span{}
	}
	if m.written[worker] && takes("manifest") {
		m.ok(w.ConfirmSpan(m.record.Sequences[worker]))
		m.written[worker] = false
	}
}

// removeFiles removes one file or the directory, and works on until the writers have replaced what
// they need. A crash before that would lose the logs.
func (m *machine) removeFiles() {
	m.removals++
	paths, err := filepath.Glob(filepath.Join(m.options.Path, "*.segment"))
	m.ok(err)
	m.ok(os.RemoveAll(rapid.SampledFrom(append(paths, m.options.Path)).Draw(m.t, "removed")))
	for _, w := range m.writers {
		m.ok(w.Check())
	}
	for range rapid.IntRange(0, 10).Draw(m.t, "turns at their own pace") {
		m.turn()
	}
	for worker, w := range m.writers {
		for turns := 0; w.Missing(); turns++ {
			if turns == 100 {
				m.t.Fatalf("worker %d has not replaced its files: %+v", worker, w.files)
			}
			m.quietTurn(worker)
		}
	}
}

// quietTurn writes only the images that were asked for, and lets the record follow at once. It lifts
// the budget, which the headers of the model's tiny files can use up.
func (m *machine) quietTurn(worker int) {
	w := m.writers[worker]
	w.limit = maxBudgetBytes
	for _, hold := range w.Holders() {
		log := m.logs[worker][hold.Peer]
		f := imageFrom(log, log.needed)
		m.ok(w.Write([]raftlog.Frame{f}))
		log.take(f)
	}
	m.tend(worker, func(string) bool { return true })
}

// restart kills the process, perhaps within a write, and perhaps again within
// its next start.
func (m *machine) restart() {
	m.restarts++
	for _, w := range m.writers {
		if rapid.Bool().Draw(m.t, "torn") {
			m.tear(w)
		}
		w.Close()
	}
	m.ok(m.dir.Close())
	m.start()
	m.check()
	if rapid.Bool().Draw(m.t, "again") {
		for _, w := range m.beginWriters() {
			w.Close()
		}
		m.ok(m.dir.Close())
		m.start()
		m.check()
	}
	m.begin()
}

// tear writes what a process leaves that dies before it publishes.
func (m *machine) tear(w *Writer) {
	f, err := os.OpenFile(w.path(w.current.name.number), os.O_WRONLY, 0)
	m.ok(err)
	defer f.Close()
	_, err = f.WriteAt(rapid.SliceOfN(rapid.Byte(), 1, 40).Draw(m.t, "torn bytes"), w.current.size())
	m.ok(err)
}

// check compares what is recovered with the model, and takes it over: what a
// recovery did not need to find is forgotten.
func (m *machine) check() {
	encoded, err := DecodeManifest(m.record.Append(nil))
	m.ok(err)
	found, err := m.dir.Recover(encoded)
	m.ok(err)
	if len(found.Void) > 0 || len(found.Lost) > 0 {
		m.t.Fatalf("void %v, lost %v", found.Void, found.Lost)
	}
	n := 0
	for _, logs := range m.logs {
		for p, log := range logs {
			n++
			got, ok := found.Persisted[p]
			if !ok {
				m.t.Fatalf("%v was not kept", p)
			}
			if d := log.missing(got); d != "" {
				m.t.Fatalf("%v: %s", p, d)
			}
			log.Persisted, log.needed = got, max(log.needed, got.Base.Index)
		}
	}
	if n != len(found.Persisted) {
		m.t.Fatalf("%d replicas were kept, %d are there", len(found.Persisted), n)
	}
}

func TestRecoveryMatchesTheModel(t *testing.T) {
	turns, restarts, full, images, sheds, removals := 0, 0, 0, 0, 0, 0
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "segment")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		m := newMachine(t, filepath.Join(dir, "log"))
		defer func() {
			for _, w := range m.writers {
				w.Close()
			}
			m.dir.Close()
		}()
		for range rapid.IntRange(1, 150).Draw(t, "steps") {
			switch rapid.IntRange(0, 24).Draw(t, "fault") {
			case 0:
				m.restart()
			case 24:
				m.removeFiles()
			default:
				m.turn()
				turns++
			}
		}
		m.restart()
		restarts, full, images, sheds = restarts+m.restarts, full+m.full, images+m.images, sheds+m.sheds
		removals += m.removals
	})
	t.Logf("%d turns, %d restarts, %d turns refused, %d images, and %d logs that forgot instead", turns, restarts, full, images, sheds)
	if restarts == 0 || images == 0 || sheds == 0 || removals == 0 {
		t.Fatal("the property did not reach restarts, images, logs that forget and removed files")
	}
}
