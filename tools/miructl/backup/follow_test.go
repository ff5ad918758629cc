package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestEachDeltaRestoresItsCutAndBringsAnotherClusterThere(t *testing.T) {
	x := newFollowed(t)
	x.fill(2500)
	f := x.backupProcess(FollowOptions{})
	first := x.step(f)
	standby, _, err := x.restore(first.Time)
	if err != nil {
		t.Fatal(err)
	}
	tail, applier := &Tail{At: x.at, After: first.Link()}, &Applier{To: To(standby.Client), From: x.at}
	for round := range 7 {
		x.churn(150)
		switch round {
		case 1:
			low, high := x.Stores.Split(x.Stores.ShardOf("list"))
			x.Stores.Lead(low, 1)
			x.Stores.Lead(high, 1)
			x.Stores.Publish()
			x.churn(20)
		case 2: // the set becomes too small for edits, and the sorted set is written again
			x.do(words("ZREMRANGEBYRANK", "zset", 0, 1500), words("SPOP", "set", 1600), words("COPY", "list", "copy"))
		case 3:
			f = x.backupProcess(FollowOptions{})
			x.do(words("LPOP", "copy", 7), words("DEL", "hash"), words("RENAME", "stream", "moved"), words("RENAME", "moved", "stream"))
		case 6:
			x.do(words("FLUSHALL"), words("SET", "after", 1))
		}
		d := x.step(f)
		if round%2 == 1 {
			x.mustRestore(d)
		}
		next, err := tail.Next(t.Context())
		for range 1 + round%3/2 { // one that is repeated edits nothing twice
			if err == nil {
				err = applier.Apply(t.Context(), next, new(bulk.Progress))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		tail.After = next.Link()
		x.states[d.Number].compare(t, fmt.Sprint("the standby after round ", round), standby.Client)
	}
	if _, err := tail.Next(t.Context()); !errors.Is(err, ErrNoDelta) || len(x.chains()) != 1 {
		t.Errorf("at the end of %d chains: %v", len(x.chains()), err)
	}
}

func TestTheSizeOfADeltaFollowsWhatHasChanged(t *testing.T) {
	x := newFollowed(t)
	x.fill(2500)
	f := x.backupProcess(FollowOptions{})
	x.step(f)
	for i := range 100 {
		x.do(words("RPUSH", "list", "passes"), words("RPOP", "list"), words("SET", "hot", i))
	}
	x.do(words("RPUSH", "list", "stays"), words("LPOP", "list", 1000), words("XADD", "stream", "MAXLEN", 2000, "*", "f", "v"),
		words("HSET", "hash", "element-7", "new"), words("ZINCRBY", "zset", 50, "element-7"), words("EXPIRE", "set", 3600))
	d := x.step(f)
	if size := d.Size(); size.Keys != 6 || size.Bytes > 250 {
		t.Errorf("the delta has %+v", size)
	}
	x.mustRestore(d)
	if idle := x.step(f); len(idle.Batches) > 0 {
		t.Errorf("a delta without a change has %+v", idle.Batches)
	}
}

func TestAnExpiredRecordDoesNotBringBackTheValueBeforeIt(t *testing.T) {
	x := newFollowed(t)
	x.do(words("SET", "string", "old"), words("RPUSH", "list", "old"))
	f := x.backupProcess(FollowOptions{})
	standby, _, err := x.restore(x.step(f).Time)
	if err != nil {
		t.Fatal(err)
	}
	x.do(words("SET", "string", "new", "PX", 300), words("PEXPIRE", "list", 300))
	d := x.step(f)
	waittest.Until(t, "the keys expire", func() bool { return len(stateOf(t, x.Client)) == 0 })
	x.states[d.Number] = state{}
	x.mustRestore(d)
	if err := (&Applier{To: To(standby.Client), From: x.at}).Apply(t.Context(), d, new(bulk.Progress)); err != nil {
		t.Fatal(err)
	}
	state{}.compare(t, "the standby", standby.Client)
}

func TestARestoreBesideLiveKeysWritesOnlyTheStateOfItsTime(t *testing.T) {
	x := newFollowed(t)
	x.do(words("MSET", "changed", "base", "deleted", "base", "live", "base"))
	f := x.backupProcess(FollowOptions{})
	x.step(f)
	x.do(words("MSET", "changed", "delta", "live", "delta"), words("DEL", "deleted"))
	d := x.step(f)
	x.do(words("DEL", "changed"), words("MSET", "deleted", "now", "live", "now"))
	p, err := PointAt(t.Context(), x.chains(), d.Time.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	got, err := Restore(t.Context(), To(x.Client), p, RestoreOptions{Merge: true}, new(bulk.Progress))
	values := fmt.Sprint(x.Redis.MGet(t.Context(), "changed", "deleted", "live").Val())
	if err != nil || got != (Restored{Written: 1, Existing: 1}) || values != "[delta now now]" {
		t.Errorf("restored %+v, and the keys are %s: %v", got, values, err)
	}
}

// hooked calls a function before each manifest of a delta is written.
type hooked struct {
	Location
	before func(write func() error) error
}

func (h hooked) Sub(name string) Location { return hooked{h.Location.Sub(name), h.before} }

func (h hooked) WriteFile(ctx context.Context, name string, data []byte) error {
	write := func() error { return h.Location.WriteFile(ctx, name, data) }
	if deltaManifest.MatchString(name) {
		return h.before(write)
	}
	return write()
}

func TestADeltaThatALaterFollowerHasMissedIsLeftOutOfTheChain(t *testing.T) {
	x := newFollowed(t)
	x.fill(300)
	old, successor := x.backupProcess(FollowOptions{}), x.backupProcess(FollowOptions{})
	tail := &Tail{At: x.at, After: x.step(old).Link()}
	old.to = hooked{x.at, func(write func() error) error { return errors.Join(successor.takeOver(t.Context()), write()) }}
	x.churn(50)
	if err := old.step(t.Context()); !errors.Is(err, errSuperseded) {
		t.Fatalf("the old follower ended its delta with %v", err)
	}
	if d, err := tail.Next(t.Context()); !errors.Is(err, ErrNoDelta) {
		t.Fatalf("a tail returned %+v before the successor has decided: %v", d, err)
	}
	x.churn(50)
	d := x.step(successor)
	if next, err := tail.Next(t.Context()); err != nil || next.link != d.link || d.Number != 2 {
		t.Fatalf("a tail returned %+v instead of %+v: %v", next, d.link, err)
	}
	x.mustRestore(d)
}

func TestAManifestWithAnUnknownOutcomeIsNotWrittenAgain(t *testing.T) {
	x := newFollowed(t)
	f := x.backupProcess(FollowOptions{})
	x.step(f)
	var late func() error
	f.to = hooked{x.at, func(write func() error) error {
		late = write
		return errors.New("timeout")
	}}
	x.do(words("SET", "key", 1))
	if err := f.step(t.Context()); err == nil {
		t.Fatal("the step has not failed")
	}
	f.to = x.at
	x.do(words("SET", "key", 2))
	x.step(f)
	d := x.step(f)
	if err := late(); err != nil {
		t.Fatal(err)
	}
	x.mustRestore(d)
}

func TestASecondFollowerWaitsUntilTheFirstHasStopped(t *testing.T) {
	slowtest.Skip(t)
	x := newFollowed(t)
	start := func() (deltas *atomic.Int64, stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ended, deltas := make(chan error), new(atomic.Int64)
		go func() {
			ended <- Follow(ctx, x.Client, x.at, FollowOptions{Every: minEvery, Report: func(context.Context, Status) { deltas.Add(1) }})
		}()
		return deltas, func() {
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	}
	first, stopFirst := start()
	waittest.Until(t, "the first writes", func() bool { return first.Load() > 0 })
	second, stopSecond := start()
	defer stopSecond()
	waittest.Until(t, "the first goes on for longer than the second waits", func() bool { return first.Load()+second.Load() > 15 })
	if stopFirst(); first.Load() <= second.Load() {
		t.Errorf("the first wrote %d deltas, and the second %d", first.Load(), second.Load())
	}
	waittest.Until(t, "the second takes over", func() bool { return second.Load() > 0 })
	if chains := x.chains(); len(chains) != 1 || len(chains[0].epochs) < 2 {
		t.Errorf("the chains are %+v", chains)
	}
}

func TestLostChangesEndTheChainAndBeginAnother(t *testing.T) {
	x := newFollowed(t)
	f := x.backupProcess(FollowOptions{})
	x.step(f)
	x.do(words("SET", "key", "before"))
	last := x.step(f)
	x.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "a shard lost writes")), r.GetPinPage().GetChangedAfter() != nil
	})
	x.do(words("SET", "key", "after"))
	begin := x.step(f)
	if chains := x.chains(); len(chains) != 2 || chains[0].Last.link != last.link || chains[1].First.BrokenBy != "a shard lost writes" {
		t.Fatalf("the chains are %+v", chains)
	}
	x.mustRestore(last)
	x.mustRestore(begin)
	if _, err := (&Tail{At: x.at, After: last.link}).Next(t.Context()); !errors.Is(err, ErrChainEnded) || !strings.Contains(err.Error(), "lost writes") {
		t.Errorf("a tail ends with %v", err)
	}
}

func TestPruningKeepsWhatTheOldestTimeNeeds(t *testing.T) {
	x := newFollowed(t)
	var deltas []*Delta
	var f *backupProcess
	for i := range 8 {
		if i%3 == 0 {
			f = x.backupProcess(FollowOptions{})
		}
		f.maintenance.stale = i == 4 || i == 7
		x.do(words("SET", i, i))
		deltas = append(deltas, x.step(f))
	}
	for _, c := range []struct{ oldest, first int }{{3, 0}, {6, 4}, {7, 7}} {
		if err := x.prune(deltas[c.oldest]); err != nil {
			t.Fatal(err)
		}
		if chain := x.chains()[0]; chain.First.link != deltas[c.first].link || len(chain.Damage) > 0 {
			t.Errorf("for the time of delta %d, the chain begins with %d: %v", c.oldest+1, chain.First.Number, chain.Damage)
		}
		x.mustRestore(deltas[c.oldest])
	}
	if _, _, err := x.restore(deltas[6].Time); !errors.Is(err, ErrNoBackup) || len(x.files()) != 9 {
		t.Errorf("a pruned time gives %v, and the files are %q", err, x.files())
	}
}

func (x *followed) files() (paths []string) {
	_ = filepath.WalkDir(x.at.String(), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			paths = append(paths, path)
		}
		return err
	})
	return paths
}

func TestEveryMissingOrDamagedFileIsNamedBeforeTheFirstWrite(t *testing.T) {
	for name, encrypts := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			x := newFollowed(t)
			o := FollowOptions{Users: true, Attach: func(context.Context) Attachments {
				return Attachments{UsersAttachment: fmt.Append(nil, "users ", len(x.states))}
			}}
			if encrypts {
				o.Recipients = x.newKey()
			}
			var f *backupProcess
			for i := range 5 {
				if i%3 == 0 {
					f = x.backupProcess(o)
				}
				x.do(words("SET", i, i))
				x.step(f)
			}
			to := clustertest.New(t)
			for _, path := range x.files() {
				// Nothing shows that a newer delta or a base was ever there, and the first attachment is the base's too.
				isOptional := strings.HasSuffix(path, claimSuffix) || strings.Contains(path, "delta-000000001-") || strings.HasSuffix(path, deltaName(5))
				if !isOptional && !retentionFile.MatchString(filepath.Base(path)) {
					x.breakFile(path, to, f.head.Time)
				}
			}
			state{}.compare(t, "after the failures", to.Client)
		})
	}
}

func (x *followed) breakFile(path string, to clustertest.Cluster, at time.Time) {
	ctx := x.t.Context()
	restore := func() error {
		p, err := PointAt(ctx, x.chains(), at)
		if err == nil {
			defer p.Close()
			_, err = p.Attachments(ctx)
		}
		if err == nil {
			_, err = Restore(ctx, To(to.Client), p, RestoreOptions{}, new(bulk.Progress))
		}
		return err
	}
	whole, _ := os.ReadFile(path)
	flipped := bytes.Clone(whole)
	flipped[len(flipped)-3] ^= 1
	_ = os.WriteFile(path, flipped, 0o600)
	if err := restore(); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), filepath.Base(path)) {
		x.t.Errorf("with a flipped bit in %s: %v", path, err)
	}
	_ = os.Remove(path)
	if err := restore(); err == nil || (!strings.Contains(err.Error(), filepath.Base(path)) && filepath.Base(path) != manifestName) {
		x.t.Errorf("without %s: %v", path, err)
	}
	_ = os.WriteFile(path, whole, 0o600)
}

func (x *followed) newKey() Recipients {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		x.t.Fatal(err)
	}
	x.ids = Identities{id}
	return Recipients{id.Recipient()}
}

func TestAnEncryptedChainIsWrittenAndVerifiedWithoutItsSecret(t *testing.T) {
	x := newFollowed(t)
	users := "base's users"
	o := FollowOptions{Options: Options{Recipients: x.newKey()}, Users: true}
	o.Attach = func(context.Context) Attachments { return Attachments{UsersAttachment: []byte(users)} }
	x.do(words("SET", "a", 1))
	x.step(x.backupProcess(o))
	x.do(words("SET", "b", 2))
	users = "later users"
	d := x.step(x.backupProcess(o))
	for _, path := range x.files() {
		if text, _ := os.ReadFile(path); bytes.Contains(text, []byte(magic)) || bytes.Contains(text, []byte("s users")) || bytes.Contains(text, []byte(users)) {
			t.Errorf("%s is not encrypted", path)
		}
	}
	x.mustRestore(d)
	p, _ := PointAt(t.Context(), x.chains(), d.Time)
	if attached, err := p.Attachments(t.Context()); string(attached[UsersAttachment]) != users {
		t.Errorf("the attachments are %q: %v", attached, err)
	}
	x.newKey()
	for _, x.ids = range []Identities{x.ids, nil} {
		if _, _, err := x.restore(d.Time); !errors.Is(err, ErrEncrypted) {
			t.Errorf("a restore with %d wrong keys: %v", len(x.ids), err)
		}
	}
	if err := x.chains()[0].Verify(t.Context(), new(bulk.Progress)); err != nil {
		t.Error(err)
	}
	o.Recipients = x.newKey()
	if x.step(x.backupProcess(o)); len(x.chains()[0].Bases) != 2 {
		t.Error("new keys have not led to a new base")
	}
}

func TestAFollowerRefusesALocationThatIsNotItsOwn(t *testing.T) {
	x := newFollowed(t)
	x.step(x.backupProcess(FollowOptions{Options: Options{Recipients: x.newKey()}}))
	single := Directory(t.TempDir())
	if _, err := Create(t.Context(), x.Client, single, Options{}, new(bulk.Progress)); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]struct {
		at      Location
		cluster string
	}{"single backup": {single, "c1"}, "this is cluster c2": {x.at, "c2"}, "add --recipient": {x.at, "c1"}} {
		before := len(x.files())
		err := Follow(t.Context(), x.Client, c.at, FollowOptions{Options: Options{Cluster: c.cluster}})
		if !strings.Contains(fmt.Sprint(err), want) || len(x.files()) != before {
			t.Errorf("got %v, want %q and no new file", err, want)
		}
	}
}

func TestTheSorterKeepsTheOrderOfAKeyOverItsRuns(t *testing.T) {
	s := &sorter{limit: 3 * recordBytes}
	defer s.close()
	for i := range 20 {
		r := recordOfPiece([]byte{byte('c' - i%3)}, client.Piece{Type: client.TypeList, Last: true, Version: uint64(i)})
		r.Edit = &kvpb.CollectionEdit{}
		if err := s.add(r); err != nil {
			t.Fatal(err)
		}
	}
	got := ""
	for r, err := range s.records(keyRange{}) {
		if err != nil {
			t.Fatal(err)
		}
		got += fmt.Sprintf("%s%d ", r.Key, r.Version)
	}
	if want := "a2 a5 a8 a11 a14 a17 b1 b4 b7 b10 b13 b16 b19 c0 c3 c6 c9 c12 c15 c18 "; got != want || len(s.batches) < 5 {
		t.Errorf("%d runs give %s", len(s.batches), got)
	}
}
