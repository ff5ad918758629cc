package backup

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/client"
)

func loadBitmap(t *testing.T, into *client.Client) {
	t.Helper()
	empty := client.Piece{Type: client.TypeBitmap, Last: true, Elements: []client.Element{{[]byte("5000000"), nil}}}
	if _, err := into.Load(t.Context(), []byte("bitmap"), empty); err != nil {
		t.Fatal(err)
	}
}

func TestAStandbyChangesABitmapInPlace(t *testing.T) {
	x := newIdlePair(t)
	loadBitmap(t, x.Client)
	x.do(words("SETRANGE", "bitmap", 3_000_000, strings.Repeat("dense", 20_000)))
	x.step(x.source)
	s := x.process()
	x.must(x.catchUp(s))
	for _, commands := range [][][]any{
		{{"SETBIT", "bitmap", 7, 1}, {"SETBIT", "bitmap", 9000, 1}, {"SETRANGE", "bitmap", 3_050_000, "x"}},
		{{"SETBIT", "bitmap", 7, 0}, {"SETBIT", "bitmap", 9000, 0}, {"SETBIT", "bitmap", 9100, 1}, {"APPEND", "bitmap", "end"}},
		{{"APPEND", "bitmap", "\x00"}, {"EXPIRE", "bitmap", 3600}},
	} {
		x.do(commands...)
		d, traffic := x.step(x.source), x.countTraffic()
		x.must(s.advance(t.Context()))
		if traffic.Load() > 5000 || d.Format != deltaFormat {
			t.Errorf("%v took %d bytes, in a delta of format %d", commands, traffic.Load(), d.Format)
		}
		x.mustHold(d)
	}
}

func TestABackupWithABitmapNeedsItsFormat(t *testing.T) {
	from, to := newTroubled(t), newTroubled(t)
	loadBitmap(t, from.cluster.Client)
	b := from.backUp(Options{})
	if b.Format != formatWithBitmaps {
		t.Errorf("the backup has format %d", b.Format)
	}
	to.expectRestored(b, RestoreOptions{}, Restored{Written: 1})
}
