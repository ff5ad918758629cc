package wal

import (
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestTrimSyncsTheNewestLogFirst(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		p := Prefix{cuts: []cut{{disk.Path("1.log"), 3}, {disk.Path("2.log"), 0}}}
		for _, c := range p.cuts {
			if err := os.WriteFile(c.path, []byte("records"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		disk.Settle()
		if err := p.Trim(); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("*.log")
		disk.WantSyncs("2.log", "1.log")
	})
}
