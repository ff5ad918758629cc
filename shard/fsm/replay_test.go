package fsm_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Nothing proposes entries below the floor, yet a replica may still have to apply them, and must then store the same
// bytes as one that applied them with an earlier release (L3). So testdata/logs has a log for each feature level. It
// begins in a new shard of that level, and goes on after a raise to the floor. If a log of a released level fails, mend
// the code: never record that log again.
func TestRecordedLogsApplyAsInTheirRelease(t *testing.T) {
	for l := level.First; l <= level.Newest; l++ {
		t.Run(fmt.Sprintf("level %d", l), func(t *testing.T) {
			r := newReplica(t, l)
			for i, e := range readLog(t, l) {
				if outcomes, digest := r.apply(e.data); digest != e.digest {
					t.Fatalf("entry %d has other outcomes, or stores other bytes, than when it was recorded:\n%.2000s", i+1, describe(e.data, outcomes))
				}
			}
			if got := r.machine.State().Level; got == l && l < level.Oldest {
				t.Errorf("the log has no raise, because it was recorded at the floor: continue it with -record-level=%d", l)
			}
		})
	}
}

func TestTheNewestLogHasEveryKindOfCommand(t *testing.T) {
	found := map[command.Kind]bool{}
	for _, e := range readLog(t, level.Newest) {
		for _, c := range commandsOf(e.data) {
			found[c.Kind] = true
			for i := range c.Writes {
				found[c.Writes[i].Kind] = true
			}
		}
	}
	for _, kind := range command.Kinds() {
		if !found[kind] {
			t.Errorf("no command has the kind %d: add one to replay_scenes_test.go, and record the log again", kind)
		}
	}
}

// recordedEntry is the data of a log entry, with the digest that [replica.apply] gave for it.
//
// A log is a gzip file of such entries. Each has its digest and the length of its data (both u32), and then the data.
type recordedEntry struct {
	data   []byte
	digest uint32
}

func logPath(l level.Level) string { return fmt.Sprintf("testdata/logs/level-%02d.gz", l) }

func readLog(t *testing.T, l level.Level) (log []recordedEntry) {
	t.Helper()
	file, err := os.ReadFile(logPath(l))
	if err != nil {
		t.Fatalf("%v: run `go test ./shard/fsm -run TestRecordALog -record-level=%d`", err, l)
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(file))
	check(t, err)
	rest, err := io.ReadAll(unzipped)
	check(t, err)
	for len(rest) > 0 {
		end := 8 + binary.LittleEndian.Uint32(rest[4:])
		log = append(log, recordedEntry{data: rest[8:end], digest: binary.LittleEndian.Uint32(rest)})
		rest = rest[end:]
	}
	return log
}

func writeLog(t *testing.T, l level.Level, log []recordedEntry) {
	t.Helper()
	var plain []byte
	for _, e := range log {
		plain = binary.LittleEndian.AppendUint32(plain, e.digest)
		plain = binary.LittleEndian.AppendUint32(plain, uint32(len(e.data)))
		plain = append(plain, e.data...)
	}
	var file bytes.Buffer
	zipped, err := gzip.NewWriterLevel(&file, gzip.BestCompression)
	check(t, err)
	_, err = zipped.Write(plain)
	check(t, err)
	check(t, zipped.Close())
	check(t, os.WriteFile(logPath(l), file.Bytes(), 0o644))
}

// replica applies each entry with a new machine, as after a restart, so that the digests cover loading too.
type replica struct {
	t       *testing.T
	engine  *mem.Engine
	view    engine.View
	machine *fsm.Machine
}

const createdMs = 1_790_000_000_000

func newReplica(t *testing.T, l level.Level) *replica {
	r := &replica{t: t, engine: mem.New(mem.Options{})}
	r.view = r.fillSpace(func(b engine.Batch, space engine.Space) error {
		return fsm.Bootstrap(b, space, fsm.NewState(1, l, createdMs), fsm.Configuration{})
	})
	r.restart()
	return r
}

// fillSpace returns a new space with what "fill" has put into the batch.
func (r *replica) fillSpace(fill func(engine.Batch, engine.Space) error) engine.View {
	space, err := r.engine.CreateSpace()
	check(r.t, err)
	r.commit(func(b engine.Batch) error { return fill(b, space) })
	view, err := r.engine.View(space)
	check(r.t, err)
	return view
}

func (r *replica) commit(fill func(engine.Batch) error) {
	b := r.engine.NewBatch()
	defer b.Release()
	check(r.t, fill(b))
	check(r.t, r.engine.Commit(b, true))
}

func (r *replica) restart() {
	state, conf, err := fsm.Load(r.view)
	check(r.t, err)
	r.machine = fsm.NewMachine(7, 1, r.view, state, conf)
}

// apply commits one entry. The digest covers the outcomes and the whole space. After a boundary it also covers what the
// child of a split would inherit.
func (r *replica) apply(data []byte) (outcomes []byte, digest uint32) {
	r.restart()
	index := r.machine.State().Applied.Index + 1
	var proposals []*fsm.Proposal
	for range commandsOf(data) {
		proposals = append(proposals, new(fsm.Proposal))
	}
	run := fsm.Run{Bound: []fsm.Bound{{Index: index, Proposals: proposals}}}
	run.Entries = raftmsg.Entries{{Index: index, Term: 1, Data: data}}.Raft()
	check(r.t, r.machine.Apply(&run))
	r.commit(r.machine.Flush)
	r.machine.Committed()

	for _, p := range proposals {
		outcomes = append(appendOutcome(outcomes, &p.Outcome), '\n')
	}
	outcomes = fmt.Appendf(outcomes, "fence %v, marked %q, verify %q", r.machine.Configuration().Fence, run.Marked, run.Verify)
	digest = r.sumSpace(crc32.ChecksumIEEE(outcomes), r.view)
	if command.IsBoundary(data) {
		digest = r.sumSpace(digest, r.fillSpace(func(b engine.Batch, child engine.Space) error {
			_, _, err := r.machine.Inherit(b, child, []ident.PeerID{1})
			return err
		}))
	}
	return outcomes, digest
}

// sumSpace leaves out the configuration, whose bytes depend on the Raft library, and which replicas do not compare.
func (r *replica) sumSpace(sum uint32, view engine.View) uint32 {
	it, err := view.Iterate(nil, nil)
	check(r.t, err)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if !bytes.Equal(it.Key(), keys.Configuration) {
			sum = crc32.Update(crc32.Update(sum, crc32.IEEETable, it.Key()), crc32.IEEETable, it.Value())
		}
	}
	check(r.t, it.Err())
	return sum
}

// appendOutcome lists the fields, so that a new or renamed one leaves the digests as they are.
func appendOutcome(b []byte, o *effect.Outcome) []byte {
	b = fmt.Appendf(b, "{%t %t %t %d %q", o.Applied, o.Existed, o.Else, []uint64{
		uint64(o.Refusal), uint64(o.OldBit), uint64(o.Type), uint64(o.OpRefused), uint64(o.FailedBecause), uint64(o.Length), uint64(o.Deleted),
		uint64(o.FailedOp), uint64(o.FailedHash), uint64(o.Sum), o.Time, o.Version, o.Expiry, uint64(o.Omitted),
	}, []string{o.FloatSum, o.Reply, o.ResumeKey})
	if p := o.Previous; p != nil {
		b = fmt.Appendf(b, " was %q %d %d", p.Value, p.Version, p.Expiry)
	}
	for i := range o.Writes {
		b = appendOutcome(b, &o.Writes[i])
	}
	if s := o.Step; s != nil {
		b = fmt.Appendf(b, " step %t %t %t %t %d %x", s.Lock != nil, s.Committed, s.Else, s.SessionExpired, s.Participants, s.Others)
		for _, branch := range []*effect.Branch{s.Then, s.Otherwise} {
			if branch != nil {
				b = appendOutcome(b, &branch.Outcome)
			}
		}
		if s.Result != nil {
			b = appendOutcome(b, s.Result)
		}
	}
	return append(b, '}')
}

func commandsOf(data []byte) (commands []command.Command) {
	var c command.Command
	for _, d, err := command.Decode(data); err == nil && d.Next(&c); {
		commands = append(commands, c)
	}
	return commands
}

func describe(data, outcomes []byte) (text []byte) {
	for _, c := range commandsOf(data) {
		text = fmt.Appendf(text, "kind %d, key %q, value %.40q, %d parts\n", c.Kind, c.Key, c.Value, len(c.Writes))
	}
	return append(text, outcomes...)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
