package flagconfig_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
)

func TestSettingsLeaveOutDefaultsIndividualFlagsAndSecrets(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	loader := flagconfig.New("router", flags)
	for name := range strings.FieldsSeq("addr memory redis-addr http-addr sentinel-addr otlp-endpoint") {
		flags.String(name, "", "")
	}
	flags.StringSlice("http-hosts", nil, "")
	flags.Duration("max-access-age", 0, "")
	flags.Duration("slow-request", time.Second, "")
	err := flags.Parse(strings.Fields(`--addr=a:1 --memory=1GiB --redis-addr=a:2 --http-addr=127.0.0.1:3 --http-hosts=y,x
		--slow-request=1000ms --otlp-endpoint=https://ann:hush@b:1`))
	if err != nil {
		t.Fatal(err)
	}
	if err := loader.Load([]string{"MIRUVOR_ROUTER_MAX_ACCESS_AGE=60s"}); err != nil {
		t.Fatal(err)
	}

	got := loader.Settings()
	if url := got["otlp-endpoint"]; !strings.HasPrefix(url, "(hidden ") || flagconfig.CanCopy("otlp-endpoint", url) {
		t.Errorf("a URL with a password is reported as %q, want it hidden and never copied", url)
	}
	delete(got, "otlp-endpoint")
	want := flagconfig.Settings{"redis-addr": ":2", "http-addr": "127.0.0.1:3", "sentinel-addr": "off", "http-hosts": "x,y", "max-access-age": "1m0s"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
