package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Verifier helps the placement driver to check that a shard's replicas have the same data (R49). When a replica
// applies a Verify log entry, the Verifier hashes one key range, and checks that range's files for corruption. The
// driver sets the pace and compares the hashes. It asks a store for one range at a time, so a new request replaces
// the previous request.
type Verifier struct {
	store  *Store
	signal signal
	// waiting is the next verification to run, or nil. A goroutine that takes it from this pointer must run or
	// release it.
	waiting atomic.Pointer[verifyJob]
	report  atomic.Pointer[pdpb.VerifyReport]

	bytes, seconds prometheus.Counter
}

type verifyJob struct {
	request *pdpb.Verify
	begun   *pdpb.VerifyReport
	view    engine.View
	export  engine.Iterator
}

// verifyProposal identifies the last Verify command that a shard's leader has proposed. The placement driver repeats
// its request until the command is applied. The leader uses this value to recognise the repeats, and proposes the
// command only once.
type verifyProposal struct{ id, term uint64 }

func newVerifier(s *Store) *Verifier {
	f := promauto.With(s.config.Metrics)
	return &Verifier{
		store: s, signal: newSignal(),
		bytes: f.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_store_verified_bytes_total", Help: "Size of the records that were hashed to compare replicas.",
		}),
		seconds: f.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_store_verify_seconds_total", Help: "Time spent hashing records and checking table files, with waits for the disk.",
		}),
	}
}

// Report returns the result of the last verification, or nil. The caller must not modify the report. The Verifier
// does not modify it either, but allocates a new report for each result.
func (v *Verifier) Report() *pdpb.VerifyReport { return v.report.Load() }

func proposeVerify(h *replicaHandle, request *pdpb.Verify) error {
	proposal := verifyProposal{request.Id, h.raft.Term()}
	if !h.raft.Leads() || h.raft.Ended() || h.lastVerify == proposal {
		return nil
	}
	value, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	h.lastVerify = proposal
	h.raft.Propose(&fsm.Proposal{Command: command.Command{Kind: command.Verify, Value: value}, Done: func(*fsm.Proposal) {}})
	return nil
}

// observe starts to hash each replica that has just applied a Verify entry. The applier calls it after each batch. A
// Verify is the last entry of its batch (L5), so the hash covers the data exactly as of that entry.
func (v *Verifier) observe(runs []job) {
	for i := range runs {
		if runs[i].run.Verify == nil {
			continue
		}
		if err := v.begin(runs[i].replica.machine, runs[i].run.Verify); err != nil {
			v.store.log.Warn("cannot verify a replica", "shard", runs[i].replica.shard, "cause", err)
		}
	}
}

func (v *Verifier) begin(m *fsm.Machine, value []byte) error {
	request := &pdpb.Verify{}
	if err := proto.Unmarshal(value, request); err != nil {
		return err
	}
	if !slices.Contains(request.Stores, uint64(v.store.config.Store)) || request.Id == v.Report().GetId() {
		return nil
	}
	export, err := m.View().Export()
	if err != nil {
		return err
	}
	begun := &pdpb.VerifyReport{Id: request.Id, Generation: m.State().Generation, Index: m.State().Applied.Index, Copy: uint32(m.Space())}
	for _, voter := range m.Configuration().Voters {
		begun.Voters = append(begun.Voters, uint64(ident.PeerID(voter).Store()))
	}
	m.View().Retain()
	v.report.Store(begun)
	v.replaceWaiting(&verifyJob{request: request, begun: begun, view: m.View(), export: export})
	v.signal.notify()
	return nil
}

func (v *Verifier) replaceWaiting(j *verifyJob) {
	if former := v.waiting.Swap(j); former != nil {
		former.export.Close()
		former.view.Release()
	}
}

func (v *Verifier) run(ctx context.Context) {
	for v.signal.wait(ctx) {
		v.runOnce()
	}
}

func (v *Verifier) runOnce() {
	j := v.waiting.Swap(nil)
	if j == nil {
		return
	}
	defer j.view.Release()
	beganMs := v.store.config.Raft.Elapsed()
	report := proto.CloneOf(j.begun)
	if err := j.read(report); err != nil {
		report.Error, report.Damaged = strings.ToValidUTF8(err.Error(), "?"), errors.Is(err, engine.ErrDamaged)
		v.store.noteDamagedSpace(j.view.Space(), err)
	}
	report.Done = true
	report.BusyMs = v.store.config.Raft.Elapsed() - beganMs
	v.bytes.Add(float64(report.Bytes))
	v.seconds.Add(float64(report.BusyMs) / 1000)
	v.report.CompareAndSwap(j.begun, report)
	v.store.changed()
}

// read hashes the requested key range, and closes j.export. It then checks the range's SST files for corruption.
// Hashing alone could miss a corrupt file, because cached values and overwritten values are not read from disk.
func (j *verifyJob) read(report *pdpb.VerifyReport) error {
	digest, err := fsm.ReadDigest(j.export, j.request.Start, int(j.request.Parts), int(j.request.PartBytes))
	j.export.Close()
	if err != nil {
		return err
	}
	report.Next, report.Bytes = digest.Next, digest.Bytes
	for _, part := range digest.Parts {
		report.Parts = append(report.Parts, &pdpb.DigestPart{FirstKey: part.FirstKey, Sum: part.Sum})
	}
	return j.view.CheckFiles(j.request.Start, digest.Next)
}

func (v *Verifier) close() { v.replaceWaiting(nil) }
