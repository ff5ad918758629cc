package backup

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// cutSource has 100 more records in each cut, and 1,000 without one. The scans of its first cuts fail.
type cutSource struct {
	bulk.Collections // nil: it has only strings

	refusal        error
	lose           int
	loss           error
	made, released int
	warnings       []string
	// renewed, if set, gets each renewal, and the backup's scan waits for one.
	renewed chan struct{}
}

func (s *cutSource) CreateCut(context.Context) (client.Cut, error) {
	if s.refusal != nil {
		return client.Cut{}, s.refusal
	}
	s.made++
	return client.Cut{Token: []byte{byte(s.made)}, Time: time.Unix(int64(s.made), 0)}, nil
}

func (s *cutSource) ReleaseCut(context.Context, []byte) error {
	s.released++
	return nil
}

func (s *cutSource) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error] {
	if r.Cut == nil {
		return (&source{records: thousand()}).Scan(ctx, r)
	}
	if r.Limit == 1 {
		select {
		case s.renewed <- struct{}{}:
		case <-ctx.Done():
		}
	} else if s.renewed != nil {
		<-s.renewed
	}
	number := int(r.Cut[0])
	if number > s.lose {
		return (&source{records: thousand()[:100*number]}).Scan(ctx, r)
	}
	if r.Start == nil {
		return (&source{records: thousand(), breaks: 50, failure: s.loss}).Scan(ctx, r)
	}
	return func(yield func(client.Record, error) bool) { yield(client.Record{}, s.loss) }
}

func (s *cutSource) options(required bool) Options {
	warn := func(message string) { s.warnings = append(s.warnings, message) }
	return Options{Patience: time.Millisecond, Attachments: Attachments{}, Cut: CutOptions{From: s, Required: required, Warn: warn}}
}

func refusalFor(reason kvpb.Reason) error {
	return &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: reason}
}

func TestABackupIsOfOneCutOrSaysThatItIsNot(t *testing.T) {
	gone, down := refusalFor(kvpb.Reason_REASON_CUT_LOST), refusalFor(kvpb.Reason_REASON_NO_QUORUM)
	const over, scan = "starts over", "will not be of one moment"
	for name, c := range map[string]struct {
		from     cutSource
		required bool
		keys     int64 // 0: it fails
		cut      int64 // whose time it records; 0: none
		warnings []string
	}{
		"a cut":                     {cutSource{}, true, 100, 1, nil},
		"no cut":                    {cutSource{refusal: down}, false, 1000, 0, []string{scan}},
		"no cut, required":          {cutSource{refusal: down}, true, 0, 0, nil},
		"a wrong password":          {cutSource{refusal: refusalFor(kvpb.Reason_REASON_UNAUTHENTICATED)}, false, 0, 0, nil},
		"two lost cuts":             {cutSource{lose: 2, loss: gone}, true, 300, 3, []string{over, over}},
		"a store that stays down":   {cutSource{lose: 1, loss: down}, true, 200, 2, []string{over}},
		"three lost cuts":           {cutSource{lose: 3, loss: gone}, false, 1000, 0, []string{over, over, scan}},
		"three lost cuts, required": {cutSource{lose: 3, loss: gone}, true, 0, 0, []string{over, over}},
	} {
		t.Run(name, func(t *testing.T) {
			to, from := Directory(t.TempDir()), &c.from
			var done bulk.Progress
			m, err := Create(t.Context(), from, to, from.options(c.required), &done)
			if m.Keys != c.keys || (err == nil) != (c.keys > 0) || from.released != from.made || len(from.warnings) != len(c.warnings) {
				t.Fatalf("%d keys, %d of %d cuts released, warnings %q: %v", m.Keys, from.released, from.made, from.warnings, err)
			}
			for i, text := range c.warnings {
				if !strings.Contains(from.warnings[i], text) {
					t.Errorf("warning %q lacks %q", from.warnings[i], text)
				}
			}
			if c.keys == 0 {
				if _, err := ReadManifest(t.Context(), to); !errors.Is(err, ErrNoBackup) {
					t.Errorf("after the failure: %v", err)
				}
				return
			}
			attached, err := m.Check(t.Context(), to)
			if cut := attached.Cut(); err != nil || done.Records.Load() != c.keys || (cut == nil) != (c.cut == 0) || (cut != nil && cut.Time.Unix() != c.cut) {
				t.Errorf("the cut is %v, the progress %d: %v", cut, done.Records.Load(), err)
			}
		})
	}
}

// keepsFiles is a location in which files can be overwritten, and not removed.
type keepsFiles struct{ Location }

func (keepsFiles) Remove(context.Context, string) error { return errors.New("access denied") }

func (k keepsFiles) Create(name string) (Writer, error) { return overwrite(k.Location, name) }

// overwrite makes a directory replace a file, as S3 does.
func overwrite(in Location, name string) (Writer, error) {
	_ = os.Remove(pathOf(in, name))
	return in.Create(name)
}

func TestABackupStartsOverWithoutTheRightToDelete(t *testing.T) {
	from := &cutSource{lose: 1, loss: refusalFor(kvpb.Reason_REASON_CUT_LOST)}
	to, done := keepsFiles{Directory(t.TempDir())}, new(bulk.Progress)
	m, err := Create(t.Context(), from, to, from.options(true), done)
	if err != nil || m.Keys != 200 || done.Restarts.Load() != 1 || done.Retries.Load() != 0 {
		t.Fatalf("%d keys after %d restarts and %d retries: %v", m.Keys, done.Restarts.Load(), done.Retries.Load(), err)
	}
	if err := m.Verify(t.Context(), to, done); err != nil {
		t.Error(err)
	}
}

// removesLate is a location that carries out removals only when the metadata is written, like an S3 server behind a
// gateway that has timed out.
type removesLate struct {
	Location
	pending []string
}

func (r *removesLate) Create(name string) (Writer, error) { return overwrite(r.Location, name) }

func (r *removesLate) Remove(_ context.Context, name string) error {
	r.pending = append(r.pending, name)
	return nil
}

func (r *removesLate) WriteFile(ctx context.Context, name string, data []byte) error {
	for _, late := range r.pending {
		if err := r.Location.Remove(ctx, late); err != nil {
			return err
		}
	}
	return r.Location.WriteFile(ctx, name, data)
}

// shrinks is a source that has fewer keys at the second attempt than the first has written.
type shrinks struct{ *cutSource }

func (s shrinks) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error] {
	if s.made > s.lose {
		return (&source{records: thousand()[:3]}).Scan(ctx, r)
	}
	return s.cutSource.Scan(ctx, r)
}

func TestALateRemovalHitsOnlyTheSurplusOfAnEarlierAttempt(t *testing.T) {
	from := &cutSource{lose: 1, loss: refusalFor(kvpb.Reason_REASON_CUT_LOST)}
	o := from.options(true)
	o.PartBytes = 1
	dir, done := t.TempDir(), new(bulk.Progress)
	m, err := Create(t.Context(), shrinks{from}, &removesLate{Location: Directory(dir)}, o, done)
	if err != nil || m.Keys != 3 {
		t.Fatalf("%d keys: %v", m.Keys, err)
	}
	if err := m.Verify(t.Context(), Directory(dir), done); err != nil {
		t.Error(err)
	}
	if parts, _ := filepath.Glob(filepath.Join(dir, "part-*")); len(parts) != len(m.Files) {
		t.Errorf("the backup needs %d files, and has %q", len(m.Files), parts)
	}
}

func TestABackupSaysOnceThatItWaitsForAStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		from := &cutSource{lose: 1, loss: refusalFor(kvpb.Reason_REASON_NO_QUORUM)}
		o := from.options(true)
		o.Warn, o.warnAfter, o.Patience = o.Cut.Warn, time.Nanosecond, 200*time.Millisecond
		_, err := Create(t.Context(), from, Directory(t.TempDir()), o, new(bulk.Progress))
		if w := from.warnings; err != nil || len(w) != 2 || !strings.Contains(w[0], "waits for the cluster") || !strings.Contains(w[0], "NO_QUORUM") {
			t.Errorf("warnings %q: %v", w, err)
		}
	})
}

func TestABackupRenewsItsCutWhileItsScanWaits(t *testing.T) {
	from := &cutSource{renewed: make(chan struct{})}
	o := from.options(true)
	o.Cut.renewEvery = time.Millisecond
	if m, err := Create(t.Context(), from, Directory(t.TempDir()), o, &bulk.Progress{}); err != nil || m.Keys != 100 {
		t.Errorf("%d keys: %v", m.Keys, err)
	}
}

func TestARefusedLocationPausesNoWrites(t *testing.T) {
	dir, _ := kept(t, thousand())
	from := &cutSource{}
	if _, err := Create(t.Context(), from, Directory(dir), from.options(true), &bulk.Progress{}); err == nil || from.made > 0 {
		t.Errorf("%d cuts were made: %v", from.made, err)
	}
}
