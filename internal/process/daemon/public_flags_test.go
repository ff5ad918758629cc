package daemon

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestFlagsPageHidesAllTextThatIsNotListed(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range []string{"addr", "new", "tls-key"} {
		flags.String(name, "", "")
	}
	flags.String("from-environment", "hush", "")
	flags.StringSlice("join", nil, "")
	flags.StringToString("label", nil, "")
	flags.Int("shards", 16, "")
	if err := flags.Parse(strings.Fields("--addr=[::1]:1 --new=hush --tls-key=hush --join=a:1,https://ann:hush@b:1 --label=hush=hush")); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(publicFlags(flags)), "")
	want := `{"default":{"from-environment":"(hidden)","shards":"16"},` +
		`"set":{"addr":"[::1]:1","join":"(hidden)","label":"(hidden)","new":"(hidden)","tls-key":"(hidden)"}}`
	if got != want {
		t.Errorf("got %s", got)
	}
}
