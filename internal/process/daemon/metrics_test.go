package daemon

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestMetricsFollowTheHostOfAddr(t *testing.T) {
	const store, driver = "127.0.0.1:7611", ""
	for _, c := range []struct {
		preset, args, want string
		alsoLoopback       bool
	}{
		{store, "", store, true},
		{store, "--addr=10.0.0.1:9000", "10.0.0.1:7611", true},
		{store, "--addr=[fd00::1]:7610", "[fd00::1]:7611", true},
		{store, "--addr=:7610", ":7611", true},
		{store, "--addr=10.0.0.1:7611", store, false},
		{store, "--addr=10.0.0.1:7610 --metrics-addr=" + store, store, false},
		{driver, "--addr=10.0.0.1:7510", "", true},
		{driver, "--addr=127.0.0.2:7510", "", false},
	} {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.String("addr", "", "")
		got := flags.String("metrics-addr", c.preset, "")
		if err := flags.Parse(strings.Fields(c.args)); err != nil {
			t.Fatal(err)
		}
		also := Addresses{Listen: []string{"addr", "metrics-addr"}}.placeMetrics(flags)
		if *got != c.want || also != c.alsoLoopback {
			t.Errorf("%+v: got %q, %t", c, *got, also)
		}
	}
}
