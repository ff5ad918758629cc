package pdcopy_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var (
	silent = slog.New(slog.DiscardHandler)
	whole  = &pdpb.RecordsCopy{Term: 1, Version: 5, Records: map[string][]byte{"a": {1}, "b": {1}}}
	update = &pdpb.RecordsCopy{Term: 1, Version: 6, Since: 5, Records: map[string][]byte{"b": {2}}}
)

func open(dir string) *pdcopy.Copy { return pdcopy.Open(dir, "own", silent) }

// saved returns a running copy that has saved whole.
func saved(t *testing.T) (_ *pdcopy.Copy, dir string) {
	dir = t.TempDir()
	c := open(dir)
	var running sync.WaitGroup
	running.Go(func() { c.Run(t.Context(), func() {}) })
	t.Cleanup(running.Wait)
	apply(t, c, whole)
	return c, dir
}

func apply(t *testing.T, c *pdcopy.Copy, update *pdpb.RecordsCopy) {
	t.Helper()
	if !c.Apply(update, time.Minute) {
		t.Fatal("the store may not follow instructions")
	}
}

func TestInstructionsWaitUntilTheirRecordsAreSaved(t *testing.T) {
	hung := open(t.TempDir())
	if hung.Apply(whole, 0) || hung.Apply(&pdpb.RecordsCopy{}, 0) || hung.Saved().Version != 0 {
		t.Error("an unsaved copy counts as saved")
	}
	c, dir := saved(t)
	apply(t, c, update)
	want := &pdpb.RecordsCopy{Term: 1, Version: 6, Records: map[string][]byte{"a": {1}, "b": {2}}}
	if got := open(dir).Latest(); !proto.Equal(got, want) {
		t.Errorf("the file has %v", got)
	}
}

func TestACopyThatCannotBeReplacedIsRemoved(t *testing.T) {
	c, dir := saved(t)
	os.Mkdir(filepath.Join(dir, pdcopy.FileName+".tmp"), 0o700)
	apply(t, c, &pdpb.RecordsCopy{Term: 2, Version: 7, Records: whole.Records})
	if got := open(dir).Saved(); got.Version != 0 {
		t.Errorf("the file has %v", got)
	}
}

func TestADamagedOrForeignFileYieldsNoWrongCopy(t *testing.T) {
	_, dir := saved(t)
	if got := pdcopy.Open(dir, "other", silent).Saved(); got.Version != 0 {
		t.Errorf("another directory ID reads %v", got)
	}
	path := filepath.Join(dir, pdcopy.FileName)
	intact, _ := os.ReadFile(path)
	for i := range intact {
		flipped := append([]byte{}, intact...)
		flipped[i] ^= 4
		for _, damaged := range [][]byte{flipped, intact[:i]} {
			os.WriteFile(path, damaged, 0o600)
			if got := open(dir).Latest(); got.Version != 0 && !proto.Equal(got, whole) {
				t.Errorf("damage at byte %d yields %v", i, got)
			}
		}
	}
}

func TestAHungDiskDelaysOnlyOneResponse(t *testing.T) {
	c := open(t.TempDir())
	waittest.InVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		for _, sent := range []*pdpb.RecordsCopy{whole, {}, update} {
			if c.Apply(sent, time.Second) {
				t.Error("an unsaved copy counts as saved")
			}
		}
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("three responses have waited %v", waited)
		}
	})
}

func TestInstructionsWaitAgainOnceTheDiskAnswers(t *testing.T) {
	c, written := open(t.TempDir()), make(chan struct{}, 2)
	c.Apply(whole, time.Nanosecond)
	var running sync.WaitGroup
	running.Go(func() { c.Run(t.Context(), func() { written <- struct{}{} }) })
	t.Cleanup(running.Wait)
	<-written
	apply(t, c, update)
}

// A store ignores a file that it cannot read, so the stored clusters would not show this.
func TestAStoredFileOfFormat1Opens(t *testing.T) {
	if got := open("testdata/format-1").Latest(); !proto.Equal(got, whole) {
		t.Errorf("the file has %v", got)
	}
}

func change(version uint64) *pdpb.RecordsCopy {
	return &pdpb.RecordsCopy{Term: 1, Version: version, Since: version - 1, Records: map[string][]byte{fmt.Sprint(version % 7): fmt.Append(nil, version)}}
}

// savedMany is like saved, with enough records that some changes are small beside them.
func savedMany(t *testing.T) (_ *pdcopy.Copy, dir string) {
	c, dir := saved(t)
	many := &pdpb.RecordsCopy{Term: 1, Version: 9, Records: map[string][]byte{}}
	for i := range 20 {
		many.Records[fmt.Sprint(i)] = []byte("first")
	}
	apply(t, c, many)
	return c, dir
}

func content(dir string) []byte {
	stored, _ := os.ReadFile(filepath.Join(dir, pdcopy.FileName))
	return stored
}

func TestChangesAreAppendedUntilTheyAreAsLargeAsTheRecords(t *testing.T) {
	c, dir := savedMany(t)
	replaced := 0
	for version := uint64(10); version < 60; version++ {
		before := content(dir)
		apply(t, c, change(version))
		if !bytes.HasPrefix(content(dir), before) {
			replaced++
		}
		// Earlier releases read the file as one stream.
		packed, _ := gzip.NewReader(bytes.NewReader(content(dir)))
		plain, err := io.ReadAll(packed)
		asOne := &pdpb.RecordsCopy{}
		if err != nil || proto.Unmarshal(plain, asOne) != nil || !proto.Equal(asOne, c.Latest()) || !proto.Equal(open(dir).Latest(), c.Latest()) {
			t.Fatalf("version %d reads as %v, and in one stream as %v: %v", version, open(dir).Latest(), asOne, err)
		}
	}
	if replaced == 0 || replaced > 4 {
		t.Errorf("50 changes have replaced the file %d times", replaced)
	}
}

func TestACrashWhileAChangeIsAppendedLeavesTheCopyBefore(t *testing.T) {
	c, dir := savedMany(t)
	apply(t, c, change(10))
	want, before := c.Latest(), content(dir)
	apply(t, c, change(11))
	after := content(dir)
	for size := len(before); size < len(after); size++ {
		os.WriteFile(filepath.Join(dir, pdcopy.FileName), after[:size], 0o600)
		if got := open(dir).Latest(); !proto.Equal(got, want) {
			t.Fatalf("%d of %d bytes yield %v", size, len(after), got)
		}
	}
}

func TestNoChangeIsAppendedToAnOlderFile(t *testing.T) {
	c, dir := savedMany(t)
	older := content(dir)
	apply(t, c, change(10))
	os.WriteFile(filepath.Join(dir, pdcopy.FileName), older, 0o600)
	apply(t, c, change(11))
	if got := open(dir).Latest(); !proto.Equal(got, c.Latest()) {
		t.Errorf("the file has %v", got)
	}
}
