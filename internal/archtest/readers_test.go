package archtest

import "testing"

func TestInputIsReadInOnePlace(t *testing.T) {
	packages, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range Readers(packages) {
		t.Error(v)
	}
	for source, want := range map[string]int{
		`func f() { humanize.ParseBytes("") }`:                              1,
		`import "github.com/spf13/cobra"`:                                   1,
		`import "github.com/spf13/cobra"; func f() { input.Command(root) }`: 0,
	} {
		if found := Readers(plant(t, "tools/a/a.go", "package a; "+source)); len(found) != want {
			t.Errorf("planted %s: want %d violations, got %v", source, want, found)
		}
	}
}
