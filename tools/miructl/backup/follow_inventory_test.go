package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func flipBit(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	data[len(data)-3] ^= 1
	return os.WriteFile(path, data, 0o600)
}

// harm changes the files that match a pattern.
func (x *followed) harm(pattern string, change func(path string) error) {
	x.t.Helper()
	paths, _ := filepath.Glob(filepath.Join(x.at.String(), pattern))
	if len(paths) == 0 {
		x.t.Fatalf("no file matches %s", pattern)
	}
	for _, path := range paths {
		if err := change(path); err != nil {
			x.t.Fatal(err)
		}
	}
}

// stepAndCheck is step with a check that begins a round of checksums, and has the time for all of it.
func (x *followed) stepAndCheck(f *backupProcess) {
	x.t.Helper()
	f.maintenance.checkAfter = time.Time{}
	if in := f.maintenance.inventory; in != nil {
		in.readUntil, in.unread = time.Time{}, nil
	}
	x.do(words("INCR", "counter"))
	x.step(f)
}

func TestAFollowerReportsALostFileAndWritesABase(t *testing.T) {
	const part = "*/delta-000000002-*.part-000001"
	for name, c := range map[string]struct {
		pattern  string
		change   func(string) error
		restarts bool
	}{
		"the only base":               {"*/base-*", os.RemoveAll, false},
		"a bit of the base":           {"*/base-*/part-000001", flipBit, false},
		"a manifest":                  {"*/" + deltaName(2), os.Remove, false},
		"a bit of a manifest":         {"*/" + deltaName(2), flipBit, false},
		"a part":                      {part, os.Remove, false},
		"a bit of a part":             {part, flipBit, false},
		"a part, before a restart":    {part, os.Remove, true},
		"the users, before a restart": {"*/delta-000000002-*-users.json", os.Remove, true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newFollowed(t)
			o := FollowOptions{Users: true, Attach: func(context.Context) Attachments {
				return Attachments{UsersAttachment: fmt.Append(nil, len(x.states))}
			}}
			f := x.backupProcess(o)
			for range 3 {
				x.stepAndCheck(f)
			}
			if s := f.status(nil); !s.HasBase || s.Err != nil || s.Gap != (Gap{}) {
				t.Fatalf("with all files: %+v", s)
			}
			x.harm(c.pattern, c.change)
			if c.restarts {
				f = x.backupProcess(o)
			}
			x.stepAndCheck(f)
			if s := f.status(nil); s.HasBase || !errors.Is(s.Err, ErrDamaged) {
				t.Fatalf("after the check: %+v", s)
			}
			x.step(f)
			x.stepAndCheck(f)
			if s := f.status(nil); !s.HasBase || s.Err != nil || !strings.Contains(s.Gap.Cause, "damaged") {
				t.Fatalf("after the new base: %+v", s)
			}
			x.mustRestore(f.head)
		})
	}
}

func TestAFollowerBeginsAgainIfItsDirectoryIsRemoved(t *testing.T) {
	for _, removed := range []string{".", "*", "term-*/delta-*"} {
		x := newFollowed(t)
		f := x.backupProcess(FollowOptions{})
		x.step(f)
		x.harm(removed, os.RemoveAll)
		_ = os.Remove(pathOf(x.at, f.epoch+claimSuffix))
		x.do(words("SET", "key", 1))
		if err := f.step(t.Context()); err == nil {
			t.Fatalf("a delta was written without %s", removed)
		}
		x.mustRestore(x.step(f))
		if s := f.status(nil); !strings.Contains(s.Gap.Cause, "all its files are missing") {
			t.Errorf("without %s: %+v", removed, s)
		}
	}
}

// crowded is a location in which each listing passes over many other files.
type crowded struct {
	Location
	listings *int
}

func (c crowded) Sub(name string) Location { return crowded{c.Location.Sub(name), c.listings} }

func (c crowded) List(ctx context.Context, match func(string) bool) (map[string]int64, error) {
	*c.listings++
	for range 140_000 {
		match("other")
	}
	return c.Location.List(ctx, match)
}

func TestALargeLocationIsCheckedRarely(t *testing.T) {
	x := newFollowed(t)
	f, listings := x.backupProcess(FollowOptions{Every: minEvery}), 0
	began := x.step(f).Time
	f.maintenance.inventory.root = crowded{x.at, &listings}
	for range 5 {
		x.step(f)
	}
	if pause := f.maintenance.checkAfter.Sub(began); listings != 1 || pause < 10*time.Minute {
		t.Errorf("five deltas took %d listings, and the next is after %v", listings, pause)
	}
}
