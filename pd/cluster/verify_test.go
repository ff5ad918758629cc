package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

// verifyRig has three stores that answer for both shards with the digests of 100 records.
type verifyRig struct {
	*world
	verifier *Verifier
	etcd     map[ident.ShardID]*pdpb.VerifyRecord
	data     [4]map[string]string // by store
	// tamper may change an answer.
	tamper func(store int, r *pdpb.VerifyReport)
	rounds int
}

func newVerifyRig(t *testing.T) *verifyRig {
	x := &verifyRig{world: newWorld(t), etcd: map[ident.ShardID]*pdpb.VerifyRecord{}, tamper: func(int, *pdpb.VerifyReport) {}}
	x.form()
	for store := 1; store <= 3; store++ {
		x.data[store] = map[string]string{}
		for i := range 100 {
			x.data[store][fmt.Sprintf("dk%02d", i)] = "value"
		}
		for _, r := range x.stores[ident.StoreID(store)].replicas {
			r.Copy = 7
		}
	}
	x.failOver()
	return x
}

func (x *verifyRig) failOver() {
	x.verifier = NewVerifier(x.View, x.etcd)
	x.verifier.Parts, x.verifier.PartBytes = 8, 256
}

// step lets a second pass, and answers the round that begins.
func (x *verifyRig) step() {
	x.pass(time.Second)
	for store := 1; store <= 3; store++ {
		x.report(store, false)
	}
	began := x.verifier.Step(x.now)
	unsaved := x.verifier.Unsaved(10)
	maps.Copy(x.etcd, unsaved)
	x.verifier.Saved(unsaved)
	if !began {
		return
	}
	x.rounds++
	for _, instr := range slices.Concat(x.verifier.Instructions(x.sessions[1], x.now), x.verifier.Instructions(x.sessions[2], x.now)) {
		for _, store := range instr.GetVerify().GetStores() {
			x.verifier.ApplyReport(x.sessions[int(store)], x.answer(int(store), instr.GetVerify()), x.now)
		}
	}
}

func (x *verifyRig) answer(store int, req *pdpb.Verify) *pdpb.VerifyReport {
	d, err := fsmtest.Digest(x.data[store], req.Start, int(req.Parts), int(req.PartBytes))
	x.wants(err, nil)
	r := &pdpb.VerifyReport{Id: req.Id, Index: uint64(x.rounds), Voters: []uint64{1, 2, 3}, Copy: 7, Done: true, Next: d.Next, BusyMs: 200}
	for _, p := range d.Parts {
		r.Parts = append(r.Parts, &pdpb.DigestPart{FirstKey: p.FirstKey, Sum: p.Sum})
	}
	x.tamper(store, r)
	return r
}

// verify returns the verdicts of a requested pass over shard 1.
func (x *verifyRig) verify() (verdicts []string) {
	x.pass(time.Second)
	req := &pdpb.VerifyShardsRequest{Shards: []uint64{1}, SinceMs: x.now.UnixMilli()}
	for i := 0; i < 200 && verdicts == nil; i++ {
		resp, err := x.verifier.Request(req, x.now)
		x.wants(err, nil)
		for _, r := range resp.Shards[0].Replicas {
			verdicts = append(verdicts, r.Verdict.Word()+strings.Join(r.Keys, ""))
		}
		x.step()
	}
	return verdicts
}

func (x *verifyRig) suspensions() (all []string) {
	for store := 1; store <= 3; store++ {
		for _, instr := range x.verifier.Instructions(x.sessions[store], x.now) {
			if s := instr.GetSuspend(); s != nil {
				all = append(all, fmt.Sprintf("store %d, rebuild %v", store, s.Rebuild))
			}
		}
	}
	return all
}

func (x *verifyRig) silence(silent int) {
	x.tamper = func(store int, r *pdpb.VerifyReport) {
		if store == silent {
			r.Id = 0
		}
	}
}

func (x *verifyRig) acceptsRebuild(store uint64, force bool) bool {
	_, err := x.verifier.Rebuild(&pdpb.RebuildReplicaRequest{Shard: 1, Store: store, Force: force}, x.now)
	return err == nil
}

func TestVerificationNamesAWrongRecordWhereverItIs(t *testing.T) {
	for _, i := range []int{0, 3, 4, 31, 32, 33, 95, 96, 99} {
		key := fmt.Sprintf("k%02d", i)
		changed, lost, added := newVerifyRig(t), newVerifyRig(t), newVerifyRig(t)
		changed.data[1]["d"+key] = "VALUE"
		changed.wants(changed.verify(), fmt.Sprintf("[differs%q good good]", key))
		delete(lost.data[2], "d"+key)
		lost.wants(lost.verify(), fmt.Sprintf("[good differs%q good]", key))
		added.data[3]["d"+key+"\x1b\xff"] = ""
		added.wants(added.verify(), `[good good differs"`+key+`\x1b\xff"]`)
	}
}

func TestVerificationSuspendsTheMinorityUntilItIsRebuilt(t *testing.T) {
	x := newVerifyRig(t)
	x.data[3]["dk50"] = "wrong"
	x.verify()
	x.failOver()
	x.wants(x.suspensions(), "[store 3, rebuild false]")
	replica := x.stores[3].replicas[1]
	replica.Differs, replica.Suspended = true, "it differs"
	x.wants(x.verify(), `[good good differs"k50"]`)
	x.wants(x.verifier.Differences(), []Difference{{Shard: 1, Store: 3, Keys: []string{`"k50"`}}})

	x.wants(x.acceptsRebuild(1, false), false)
	x.wants(x.acceptsRebuild(3, false), true)
	x.wants(x.suspensions(), "[store 3, rebuild true]")
	replica.Differs, replica.Suspended, replica.Copy = false, "", 8
	x.wants(x.suspensions(), "[]")
	x.wants(x.verifier.Differences(), "[]")
}

func TestVerificationSuspendsNothingWithoutAMajority(t *testing.T) {
	x := newVerifyRig(t)
	x.data[1]["dk50"] = "wrong"
	x.silence(3)
	x.wants(x.verify(), `[disputed"k50" disputed"k50" unchecked]`)
	x.wants(x.suspensions(), "[]")
	x.wants(x.acceptsRebuild(2, false), false)
	x.tamper = func(_ int, r *pdpb.VerifyReport) { r.Id = 0 }
	x.verify()
	x.wants(x.verifier.Differences()[0].Disputed, "[1 2]")

	x.silence(0)
	x.wants(x.verify(), `[differs"k50" good good]`)
	x.wants(x.acceptsRebuild(2, true), true)
	x.wants(x.acceptsRebuild(3, true), false) // it is the last source
}

func TestVerificationCountsOnlyComparableAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*pdpb.VerifyReport)
		want   string
	}{
		"no answer":          {func(r *pdpb.VerifyReport) { r.Id = 0 }, "unchecked"},
		"another index":      {func(r *pdpb.VerifyReport) { r.Index, r.Parts = 999, nil }, "unchecked"},
		"another generation": {func(r *pdpb.VerifyReport) { r.Generation, r.Parts = 9, nil }, "unchecked"},
		"another copy":       {func(r *pdpb.VerifyReport) { r.Copy++ }, "unchecked"},
		"an error":           {func(r *pdpb.VerifyReport) { r.Error = "too many open files" }, "unchecked"},
		"damage":             {func(r *pdpb.VerifyReport) { r.Error, r.Damaged = "bad checksum", true }, "damaged"},
		"one wrong digest":   {func(r *pdpb.VerifyReport) { r.Parts[0].Sum += 1 / r.Index }, "good"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newVerifyRig(t)
			x.tamper = func(store int, r *pdpb.VerifyReport) {
				if store == 1 {
					c.change(r)
				}
			}
			x.wants(x.verify(), "["+c.want+" good good]")
			x.wants(x.suspensions(), "[]")
		})
	}
}

func TestVerificationIgnoresSessionsHistoryAndMembers(t *testing.T) {
	x := newVerifyRig(t)
	maps.Copy(x.data[1], map[string]string{"c1": "", "mc": "", "mf": "", "mh": "", "s1": ""})
	x.wants(x.verify(), "[good good good]")
	x.data[1]["ms"] = ""
	x.wants(x.verify(), "[differsthe applied state good good]")
}

func TestVerificationInTheBackgroundIsPacedAndOutlastsFailovers(t *testing.T) {
	x := newVerifyRig(t)
	x.step()
	x.wants(x.rounds, 0)
	x.pass(DefaultVerifyInterval)
	for range 20 {
		x.failOver()
		before := x.rounds
		for range 10 { // a round of 200 ms is followed by a rest of 10 s
			x.step()
		}
		x.wants(x.rounds-before <= 1, true)
	}
	verdicts, _ := x.verifier.Overview(x.now)
	x.wants(verdicts[verdictGood], 6)
	x.wants(x.rounds, 2*4) // no range was read twice
}
