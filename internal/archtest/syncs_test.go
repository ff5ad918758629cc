package archtest

import "testing"

func TestANewOrRemovedSyncIsFound(t *testing.T) {
	for _, c := range []struct {
		file, source string
		violations   int
	}{
		{"pd/a.go", `package pd; var err = f.Sync()`, 1},
		{"kvnode/a.go", `package kvnode; var err = e.Commit(b, true)`, 1},
		{"kvnode/a.go", `package kvnode; var err = e.Commit(b, false)`, 0},
		{"pd/a_test.go", `package pd; var err = f.Sync()`, 0},
		{"kvnode/rocks/recycle.go", `package rocks; var o = e.options.sync`, 0},
		{"kvnode/rocks/recycle.go", `package rocks; var o = e.options.write`, 1},
		{"pd/protection_roles.go", `package pd; var err = durable.WriteFile()`, 0},
		{"pd/protection_roles.go", `package pd; var err = os.WriteFile()`, 1},
	} {
		if found := Syncs(plant(t, c.file, c.source)); len(found) != c.violations {
			t.Errorf("%s with %s: got %v, want %d violations", c.file, c.source, found, c.violations)
		}
	}
}
