package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// meddled calls a function after each file that is stored in it or below it, one call at a time.
type meddled struct {
	Location
	mu    *sync.Mutex
	after func(ctx context.Context, path string) error
}

func meddle(at Location, after func(ctx context.Context, path string) error) meddled {
	return meddled{at, new(sync.Mutex), after}
}

func (m meddled) Sub(name string) Location { return meddled{m.Location.Sub(name), m.mu, m.after} }

func (m meddled) WriteFile(ctx context.Context, name string, data []byte) error {
	return errors.Join(m.Location.WriteFile(ctx, name, data), m.stored(ctx, name))
}

func (m meddled) Create(name string) (Writer, error) {
	file, err := m.Location.Create(name)
	return meddledFile{file, m, name}, err
}

func (m meddled) stored(ctx context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.after(ctx, pathOf(m.Location, name))
}

type meddledFile struct {
	Writer
	in   meddled
	name string
}

func (f meddledFile) Commit(ctx context.Context) error {
	return errors.Join(f.Writer.Commit(ctx), f.in.stored(ctx, f.name))
}

func verifyAt(ctx context.Context, at Location) (Manifest, error) {
	m, err := ReadManifest(ctx, at)
	if err != nil {
		return m, err
	}
	return m, m.Verify(ctx, at, new(bulk.Progress))
}

func TestABackupFailsUnlessAllItsFilesAreStored(t *testing.T) {
	truncate := func(path string) error { return os.Truncate(path, 1) }
	for _, name := range []string{partName(0), attachmentName(UsersAttachment), sumsName, manifestName} {
		for how, harm := range map[string]func(string) error{"is missing": os.Remove, "has the size 1": truncate} {
			dir := t.TempDir()
			to := meddle(Directory(dir), func(_ context.Context, path string) error {
				if filepath.Base(path) == name {
					return harm(path)
				}
				if filepath.Base(path) == manifestName {
					t.Errorf("the manifest was written although %s %s", name, how)
				}
				return nil
			})
			_, err := Create(t.Context(), &source{records: thousand()[:3]}, to, withUsers("{}"), new(bulk.Progress))
			if left, _ := os.ReadDir(dir); !strings.Contains(fmt.Sprint(err), name+" "+how) || len(left) > 0 {
				t.Errorf("%s %s: %v, and left %v", name, how, err, left)
			}
		}
	}
}

// atOnce is a directory in which, as in S3, a file appears at its commit and replaces any other.
type atOnce struct{ Location }

func (a atOnce) Create(name string) (Writer, error) {
	return &bufferedFile{to: a.Location, name: name}, nil
}

type bufferedFile struct {
	strings.Builder
	to   Location
	name string
}

func (f *bufferedFile) Commit(ctx context.Context) error {
	return f.to.WriteFile(ctx, f.name, []byte(f.String()))
}

func (*bufferedFile) Abandon() {}

func TestABackupThatHasLostItsClaimLeavesItsSuccessorWhole(t *testing.T) {
	const files = 3
	for kind, open := range map[string]func(string) Location{"a directory": Directory, "S3": func(dir string) Location { return atOnce{Directory(dir)} }} {
		for before := range files + 1 {
			dir := t.TempDir()
			_, err := createWith(t.Context(), open(dir), Options{PartBytes: 1}, new(bulk.Progress), func(c *creation) error {
				for i := range files + 1 {
					if i == before {
						err := errors.Join(c.uploads.wait(), os.RemoveAll(dir))
						if _, second := createFiles(t.Context(), open(dir), 2*files); err != nil || second != nil {
							t.Fatal(err, second)
						}
					}
					if i == files {
						break
					}
					if err := c.writeRecord(t.Context(), &kvpb.Record{Key: []byte{byte(i)}, Value: []byte("first")}); err != nil {
						return err
					}
				}
				return nil
			})
			if m, second := verifyAt(t.Context(), Directory(dir)); !errors.Is(err, errDisturbed) || second != nil || m.Keys != 2*files {
				t.Errorf("in %s before file %d: the first ends with %v, and the second has %d keys: %v", kind, before, err, m.Keys, second)
			}
		}
	}
}

func TestANameWithAnUnknownOutcomeGetsNoOtherContent(t *testing.T) {
	for name, outcome := range map[string]error{"the upload fails": errUpload, "its repetition succeeds": nil} {
		dir := t.TempDir()
		to := meddle(Directory(dir), func(ctx context.Context, path string) error {
			if filepath.Base(path) != partName(0) {
				return nil
			}
			NoteUnknownOutcome(ctx)
			return outcome
		})
		from := &cutSource{lose: 1, loss: refusalFor(kvpb.Reason_REASON_CUT_LOST)}
		o := from.options(true)
		o.PartBytes = 1
		if _, err := Create(t.Context(), from, to, o, new(bulk.Progress)); !errors.Is(err, errUnknownOutcome) || from.made != 1 {
			t.Errorf("%s: after %d cuts: %v", name, from.made, err)
		}
		_, err := Create(t.Context(), &source{}, Directory(dir), Options{}, new(bulk.Progress))
		if left, _ := os.ReadDir(dir); !strings.Contains(fmt.Sprint(err), "cut off") || len(left) != 1 {
			t.Errorf("%s: beside %v, the next backup ends with %v", name, left, err)
		}
	}
}

// One writer runs whole before each listing and write of the other.
func TestOfASingleAndAContinuousBackupOnlyOneBegins(t *testing.T) {
	x := newFollowed(t)
	writers := []func(Location) error{
		func(at Location) error {
			_, err := Create(t.Context(), x.Client, at, withUsers("{}"), new(bulk.Progress))
			return err
		},
		func(at Location) error {
			f := x.backupProcess(FollowOptions{})
			f.to = at
			return f.takeOver(t.Context())
		},
	}
	for i, write := range writers {
		for at, reached := 0, true; reached; at++ {
			x.at, reached = Directory(t.TempDir()), false
			var errs [2]error
			step := 0
			errs[i] = write(stepped{x.at, func() error {
				if step == at {
					errs[1-i], reached = writers[1-i](x.at), true
				}
				step++
				return nil
			}})
			kinds, err := KindsAt(t.Context(), x.at)
			if reached && (err != nil || kinds.Single == kinds.Continuous || kinds != Kinds{Single: errs[0] == nil, Continuous: errs[1] == nil}) {
				t.Errorf("at step %d of writer %d: %+v after %v: %v", at, i, kinds, errs, err)
			}
		}
	}
}

func TestADeltaFailsUnlessItsClaimAndItsFilesAreStored(t *testing.T) {
	x := newFollowed(t)
	f := x.backupProcess(FollowOptions{Users: true, Attach: someUsers})
	x.step(f)
	for _, c := range []struct{ after, removed string }{
		{after: partName(0)}, {after: "-users.json"}, {partName(0), claimSuffix}, {after: deltaName(5)},
	} {
		x.do(words("INCR", "counter"))
		f.attached = Attachments{}
		manifest := pathOf(f.head.at, deltaName(f.head.Number+1))
		f.to = meddle(x.at, func(_ context.Context, path string) error {
			switch {
			case !strings.HasSuffix(path, c.after):
				return nil
			case c.removed != "":
				return os.Remove(filepath.Dir(path) + c.removed)
			}
			return os.Remove(path)
		})
		err := f.step(t.Context())
		if _, gone := os.Stat(manifest); !errors.Is(err, errDisturbed) || !errors.Is(gone, fs.ErrNotExist) {
			t.Fatalf("%+v: %v, and its manifest gives %v", c, err, gone)
		}
		f.to = x.at
		x.mustRestore(x.step(f))
	}
}
